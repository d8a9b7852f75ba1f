"""Loads from thousands of connections, which one thread serves."""

import resource
import select
import signal
import socket
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from pika import spec

from capacity.connection import STALL_SECONDS, Connection
from capacity.consumer import DELIVER
from capacity.deployment import Deployment
from capacity.ledger import Ledger
from capacity.pod import Pod
from capacity.publisher import Message, Publisher
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.node import Node
from support.raw import METHOD
from support.waiting import TIMEOUT

SIZE, QUEUES = 64 << 10, 10
# Average numbers of messages per publisher: the confirms that end the warm-up, and the most that a load may send.
WARM_UP, MOST_SENT = 8, 40
# The messages per stalled consumer. Half of them exceed what the limit and the consumers' own sockets can hold together.
BACKLOG = 12
# Queues send more once consumers have stalled for a second, and only silence shows that they have stopped.
QUIET_SECONDS = 6
# From linux/tcp.h. Some builds of Python lack the constant.
TCP_NOTSENT_LOWAT = 25


def raise_file_limit() -> None:
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))


class FastPublisher(Publisher):
    """Sends whenever its socket accepts data, however many confirms are outstanding."""

    def __init__(self, node: Pod, ledger: Ledger, message: Message) -> None:
        super().__init__(node, ledger)
        self.node, self.message, self.unsent = node, message, memoryview(b"")
        # Megabytes in each client's socket would exceed the machine's `tcp_mem`, and the kernel would then restrain the broker's too.
        self.socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, SIZE)

    def describe(self) -> str:
        # These fields of `tcp_info` tell lost packets from a broker that does not read.
        retransmits, probes, backoff = self.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 5)[2:]
        kind = "persistent" if self.message[2] else "transient"
        return f"{self.node.label}, {kind}, blocked: {self.blocked}, retransmits: {retransmits}, probes: {probes}, backoff: {backoff}"

    def send_some(self) -> None:
        """Continues the current message, or begins the next one. The socket must be writable."""
        self.unsent = self.unsent or memoryview(b"".join(self.encode(*self.message)))
        self.unsent = self.unsent[self.socket.send(self.unsent) :]


class Flood:
    """Runs fast publishers together."""

    def __init__(self, publishers: Sequence[FastPublisher], epoll: select.epoll) -> None:
        self.publishers, self.epoll = {publisher.socket.fileno(): publisher for publisher in publishers}, epoll
        self.is_ending = False
        for descriptor in self.publishers:
            epoll.register(descriptor, select.EPOLLIN | select.EPOLLOUT)

    def settled(self) -> int:
        return sum(publisher.settled for publisher in self.publishers.values())

    def may_send(self) -> bool:
        return sum(len(publisher.book) for publisher in self.publishers.values()) < MOST_SENT * len(self.publishers)

    def run_until(self, is_done: Callable[[FastPublisher], bool], what: str) -> None:
        """Serves all publishers, including those that are done, until every one of them is done."""
        waiting, settled, begun = list(self.publishers.values()), self.settled(), time.monotonic()
        while waiting := [publisher for publisher in waiting if not is_done(publisher)]:
            if not ((self.is_ending or self.may_send()) and self.serve()):
                kinds = Counter(publisher.describe() for publisher in waiting)
                raise AssertionError(
                    f"{len(waiting)} publishers waited {time.monotonic() - begun:.0f} s for {what}, "
                    f"while the others got {self.settled() - settled} confirms: {dict(kinds)}"
                )

    def serve(self) -> bool:
        """Serves each ready socket once. Returns False if none became ready in time."""
        ready = self.epoll.poll(STALL_SECONDS, len(self.publishers))
        for descriptor, events in ready:
            publisher = self.publishers[descriptor]
            if events & ~select.EPOLLOUT:
                publisher.read()
            if events & select.EPOLLOUT:
                if self.is_ending and not publisher.unsent:
                    self.epoll.modify(descriptor, select.EPOLLIN)
                else:
                    publisher.send_some()
        return bool(ready)

    def warm_up(self) -> None:
        """Gives the buffers time to grow."""
        while (settled := self.settled()) < WARM_UP * len(self.publishers):
            assert self.serve(), f"nothing moved for {STALL_SECONDS} s after {settled} confirms"

    def fill_sockets(self, node: Pod) -> None:
        """Pauses a broker until its sockets are full. One thread is slower than a broker, but that many real clients are faster."""
        descriptors = [descriptor for descriptor, publisher in self.publishers.items() if publisher.node is node]
        node.pause()
        try:
            with select.epoll() as epoll:
                for descriptor in descriptors:
                    epoll.register(descriptor, select.EPOLLOUT)
                while ready := epoll.poll(0, len(self.publishers)):
                    assert self.may_send(), f"the sockets were not full after {MOST_SENT} messages per publisher"
                    for descriptor, _ in ready:
                        self.publishers[descriptor].send_some()
        finally:
            node.process.send_signal(signal.SIGCONT)

    def await_progress(self) -> None:
        before = {publisher: publisher.settled for publisher in self.publishers.values()}
        self.run_until(lambda publisher: publisher.settled > before[publisher], "another confirm")

    def end(self) -> None:
        self.is_ending = True
        self.run_until(lambda publisher: publisher.settled == len(publisher.book), "their last confirms")


def publish_fast(deployment: Deployment, count: int) -> None:
    """Half of the publishers send persistent messages. Each must progress while all others keep sending, so none may starve."""

    def flood() -> Ledger:
        ledger = Ledger()
        with ExitStack() as connections, select.epoll() as epoll:
            messages = ((queues[number // 2 % QUEUES], SIZE, number % 2 == 0) for number in range(count))
            publishers = (FastPublisher(deployment.pod(number), ledger, message) for number, message in enumerate(messages))
            load = Flood([connections.enter_context(publisher) for publisher in publishers], epoll)
            load.warm_up()
            for pod in deployment.pods:
                load.fill_sockets(pod)
            load.await_progress()
            load.await_progress()
            load.end()
        return ledger

    raise_file_limit()
    queues = declare_queues(deployment, QUEUES)
    ledger = deployment.run(flood)
    ledger.check_all_confirmed()
    drain(deployment, ledger, queues)


class StalledConsumer(Connection):
    """Subscribes without a prefetch limit, and reads nothing after the reply."""

    def __init__(self, node: Node, queue: str, no_ack: bool) -> None:
        super().__init__(node)
        self.call(spec.Basic.Consume(queue=queue, no_ack=no_ack))

    def handle(self, kind: int, payload: memoryview) -> None:
        if kind == METHOD and payload[:4] != DELIVER:
            super().handle(kind, payload)


def await_end_of_deliveries(deployment: Deployment, queues: Sequence[str], backlog: int) -> None:
    """Waits until the queues have become shorter than `backlog`, and have then stopped shrinking."""
    with Connection(deployment.pod(0)) as observer:
        deployment.until(lambda: observer.depth(queues) < backlog, "the first delivery", TIMEOUT)
        lowest, since = backlog, time.monotonic()

        def is_quiet() -> bool:
            nonlocal lowest, since
            if (depth := observer.depth(queues)) < lowest:
                lowest, since = depth, time.monotonic()
            return time.monotonic() - since > QUIET_SECONDS

        deployment.until(is_quiet, "the deliveries have stopped")


def stall_consumers(deployment: Deployment, count: int) -> None:
    """Each consumer must connect while the earlier ones are stalled. Other clients must then still publish and consume.

    Half of the consumers use automatic acknowledgement, so that only their sockets limit their deliveries. Their messages
    are lost when they disconnect, and are therefore not checked.
    """

    def subscribe() -> None:
        for number in range(count):
            queue = queues[number % len(queues)]
            connections.enter_context(StalledConsumer(deployment.pod(number), queue, no_ack=queue in automatic))

    raise_file_limit()
    manual, automatic = (declare_queues(deployment, QUEUES // 2, prefix) for prefix in ("manual", "automatic"))
    queues, others = manual + automatic, declare_queues(deployment, 1, "other")
    ledger, unchecked = (publish_loads(deployment, uniform(half, BACKLOG * count // 2, SIZE)) for half in (manual, automatic))
    with ExitStack() as connections:
        deployment.run(subscribe)
        await_end_of_deliveries(deployment, queues, ledger.count() + unchecked.count())
        drain(deployment, publish_loads(deployment, uniform(others, 100, SIZE)), others)
    drain(deployment, ledger, manual, is_ordered=False)
