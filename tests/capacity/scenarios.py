"""The AMQP 0-9-1 scenarios that several test files run, with different volumes."""

import shutil
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager

from capacity.connection import Closed, Connection
from capacity.consumer import Consumer
from capacity.deployment import Deployment
from capacity.ledger import CONFIRMED, Ledger, Receipts
from capacity.publisher import Message, Publisher
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.memory import MIB
from support.waiting import TIMEOUT

PUBLISHERS = 12


def hold_deliveries(deployment: Deployment, ledger: Ledger, queues: Sequence[str], workers: int, prefetch: int) -> None:
    """Workers take as many messages as they get, acknowledge none, and disconnect."""
    receipts = Receipts(ledger, is_ordered=False)
    with ExitStack() as connected:
        for number in range(workers):
            worker = connected.enter_context(Consumer(deployment.pod(number), receipts, queues, prefetch))
            deployment.start(worker.hold, lambda: receipts.count > 0)
        deployment.finish()


@contextmanager
def twelve_publishers(deployment: Deployment, size: int, pace: float) -> Iterator[Callable[[int], None]]:
    """Publishes to twelve queues through the first two nodes until the block ends, and then drains through the third.

    Yields a function that lets this many more bytes through at full speed, and waits for their confirms. At other times,
    the publishers together send `pace` bytes per second, so that a slow recovery does not fill the disk.
    """
    queues, ledger, has_ended = declare_queues(deployment, PUBLISHERS), Ledger(), threading.Event()
    is_paced = True

    def load(queue: str) -> Iterator[Message]:
        due = time.monotonic()
        while not has_ended.is_set():
            if is_paced and time.monotonic() < due:
                has_ended.wait(0.02)
            else:
                due = time.monotonic() + PUBLISHERS * size / pace
                yield queue, size, True

    def publish(volume: int) -> None:
        nonlocal is_paced
        confirmed = ledger.count() + volume // size
        is_paced = False
        deployment.until(lambda: ledger.count() >= confirmed, f"{confirmed} messages are confirmed")
        is_paced = True

    publishers = [Publisher(deployment.pods[number % 2], ledger, window=4) for number in range(PUBLISHERS)]
    for publisher, queue in zip(publishers, queues):
        deployment.start(publisher.publish, load(queue))
    try:
        yield publish
    finally:
        has_ended.set()
    deployment.finish()
    assert all(book.outcomes[-1] == CONFIRMED for book in ledger.books), "a publisher did not recover"
    drain(deployment, ledger, queues)


def restart_under_load(deployment: Deployment, size: int, volumes: Sequence[int], pace: float) -> None:
    """Restarts the third node. `volumes` are the bytes that are published before, during and after its absence."""
    before, during, after = volumes
    with twelve_publishers(deployment, size, pace) as publish:
        publish(before)
        deployment.pods[2].terminate()
        publish(during)
        deployment.pods[2].start()
        publish(after)
        deployment.await_replicas()


def erase_third_node(deployment: Deployment) -> None:
    """Kills the node, deletes its data, and removes it from the cluster, so that its next start rebuilds it."""
    first, _, third = deployment.pods
    third.kill()
    shutil.rmtree(third.folder / "data")
    deployment.until(lambda: first.states()[third.name] == "down", "the node is declared down", TIMEOUT)
    first.ctl("forget", third.name)


def publish_without_confirms_during_a_stall(deployment: Deployment, seconds: float) -> None:
    """Two of three nodes stall for this time. All publishes must arrive, unless the broker closes their channel."""
    queues, ledger, (first, *others) = declare_queues(deployment, 1), Ledger(), deployment.pods
    with Publisher(first, ledger, window=None) as publisher:
        for pod in others:
            pod.pause()
        publisher.send(uniform(queues, 1000, 100))
        time.sleep(seconds)
        for pod in others:
            pod.process.send_signal(signal.SIGCONT)
        deployment.await_replicas()
        with Connection(first) as observer:

            def have_arrived() -> bool:
                publisher.try_read(0)
                return observer.depth(queues) >= len(publisher.book)

            try:
                deployment.until(have_arrived, "all publishes have arrived, or their channel is closed", TIMEOUT)
                publisher.book.settle(0, len(publisher.book), CONFIRMED)
            except Closed as closed:
                assert closed.code >= 300 and closed.text, "the client must learn why its messages are lost"
                assert any(count for name, count in first.metrics().items() if name.startswith("fairlead_messages_discarded_total"))
    drain(deployment, ledger, queues)


def pause_consumers_of_large_messages(deployment: Deployment) -> None:
    """Together they are sent more than all deliveries may take. Another consumer is served meanwhile, and they then get everything."""
    queues, others = declare_queues(deployment, 24), declare_queues(deployment, 1, "other")
    receipts = Receipts(publish_loads(deployment, uniform(queues, len(queues), 6 * MIB)), is_ordered=False)
    paused = [Consumer(deployment.pod(0), receipts, [queue], prefetch=0) for queue in queues]
    with Connection(deployment.pod(0)) as observer:
        deployment.until(lambda: observer.depth(queues) == 0, "each paused consumer has been sent its message", TIMEOUT)
    drain(deployment, publish_loads(deployment, uniform(others, 3, 6 * MIB)), others)
    for count, consumer in enumerate(paused, 1):
        consumer.consume(count)
    receipts.check_complete()
