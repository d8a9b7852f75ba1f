"""The data directory keeps to the size that docs/operating/sizing.md promises, whatever the sizes of the messages."""

import contextlib
import random
import threading
import time
from collections import deque
from pathlib import Path

import pika
import pytest

from capacity.connection import Connection
from cluster.members import start, together
from cluster.replicas import are_current
from cluster.small_volumes import MIB, declare_subscribers, on_small_volume, publish_until_stopped, purge_and_resume
from shop.deployments import SingleNode
from support.publishing import PERSISTENT
from support.steps import get_one
from support.streams import STREAM
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
COPIES_FIT_MEMORY = pytest.mark.memory_limit(None, reason="a node of the default size refuses 30 MiB for four groups")

SIZES = [0, 10, 100, 1000, 5000, 100_000, MIB, 16 * MIB]
WEIGHTS = [20, 20, 20, 20, 10, 10, 4, 0.3]
STREAM_LIMIT = 40 * MIB
# The bytes of a message's record besides its body.
OVERHEAD = 110


def directory_size(node):
    def size(path):
        try:
            return path.stat().st_blocks * 512
        except FileNotFoundError:
            return 0

    return sum(map(size, Path(f"/proc/{node.process.pid}/root{node.folder}/data").rglob("*")))


class Traffic:
    """Publishes and consumes, and keeps the ledger of the sizes that are queued."""

    def __init__(self, node):
        self.node, self.channel = node, node.channel()
        self.waiting = {queue: deque() for queue in ("slow", "left", "right")}
        self.delayed = 0
        for queue in *self.waiting, "fast", "later":
            self.channel.queue_declare(queue, durable=True)
        for queue in "left", "right":
            self.channel.queue_bind(queue, "amq.fanout")
        self.shares_bodies = node.queue("left").get("group") == node.queue("right").get("group")
        self.channel.queue_declare("events", durable=True, arguments=STREAM | {"x-max-length-bytes": STREAM_LIMIT})

    def publish(self, target, size):
        body = random.randbytes(min(size, 16)).ljust(size, b".")
        if target == "fanout":
            self.channel.basic_publish("amq.fanout", "", body, PERSISTENT)
        else:
            headers = {"x-opt-delivery-delay": 3_600_000} if target == "later" else None
            self.channel.basic_publish("", target, body, pika.BasicProperties(delivery_mode=2, headers=headers))
        if target == "fast":
            assert len(get_one(self.channel, "fast").body) == size
        for queue in {"fanout": ["left", "right"], "slow": ["slow"]}.get(target, []):
            self.waiting[queue].append(size)
        self.delayed += (size + OVERHEAD) * (target == "later")

    def mix(self, mebibytes, targets):
        left = mebibytes * MIB
        while left > 0:
            size = random.choices(SIZES, WEIGHTS)[0]
            self.publish(targets(size), size)
            left -= size

    def consume(self, queue, share):
        for _ in range(int(len(self.waiting[queue]) * share)):
            assert len(get_one(self.channel, queue).body) == self.waiting[queue].popleft()

    def queued_bytes(self):
        """The queues of the fanout share each body of 4 KiB or more, if they are in one group."""
        shorter, longer = sorted((self.waiting["left"], self.waiting["right"]), key=len)
        sizes = [*self.waiting["slow"], *longer, *(size * (size < 4096 or not self.shares_bodies) for size in shorter)]
        stream = self.node.queue("events")["message_bytes"]
        assert stream < STREAM_LIMIT + 20 * MIB
        return sum(sizes) + OVERHEAD * len(sizes) + self.delayed + stream


def check_space(nodes, traffic, phase):
    def figures():
        return traffic.queued_bytes(), [(directory_size(node), int(node.metrics()["fairlead_journal_live_bytes"])) for node in nodes]

    def is_as_promised():
        queued, measured = figures()
        return all(size <= 256 * MIB + 2 * queued and abs(live - queued) <= queued / 20 for size, live in measured)

    started = time.monotonic()
    try:
        until(is_as_promised, "the promised size", deadline=60, pause=0.5)
    finally:
        print(f"{phase}: after {time.monotonic() - started:.0f} s, queued and (directory, live) bytes: {figures()}")


@pytest.mark.parametrize("count", [1, 3])
def test_the_directory_shrinks_to_the_promised_size_after_each_phase(members, count):
    nodes = members.planned(3, replicate="durable") if count == 3 else [members.make(kind=SingleNode)]
    start(*(on_small_volume(node, 1024) for node in nodes))
    if count == 3:
        until(lambda: are_current(together(*nodes)), "the groups are founded")
    traffic = Traffic(nodes[0])
    traffic.mix(60, lambda _: "events")
    traffic.mix(1200, lambda size: "fast" if size > 5000 else random.choice(["slow", "later", "fanout"]))
    check_space(nodes, traffic, "small messages wait among large ones")
    traffic.mix(500, lambda _: random.choices(["fast", "slow", "later", "fanout", "events"], [8, 2, 1, 2, 3])[0])
    check_space(nodes, traffic, "all sizes wait")
    traffic.consume("left", 1)
    traffic.consume("slow", 0.7)
    traffic.mix(600, lambda size: "fast" if size > 100_000 else random.choice(["slow", "events"]))
    check_space(nodes, traffic, "one subscriber and most of the slow queue are consumed")
    traffic.consume("right", 1)
    traffic.consume("slow", 1)
    check_space(nodes, traffic, "only the stream and the delayed messages are left")
    assert not any("disk alarm" in node.log() for node in nodes)


def test_the_disk_alarm_ends_although_checkpoints_are_large(members):
    start(node := on_small_volume(members.make(kind=SingleNode), 160))
    channel, publisher = node.channel(), node.connect(blocked_connection_timeout=2).channel()
    channel.queue_declare("jobs", durable=True, arguments={"x-deduplication-window": 3_600_000})
    with pytest.raises(pika.exceptions.ConnectionBlockedTimeout):
        for number in range(2_000_000):
            body = bytes(0 if number < 800_000 else 1000)
            publisher.basic_publish("", "jobs", body, pika.BasicProperties(delivery_mode=2, message_id=str(number)))
            if not body and number % 50_000 == 0:
                publisher.queue_purge("jobs")
            elif number % 1000 == 0:
                # pika raises its timeout only while it waits for an answer.
                publisher.queue_declare("jobs", passive=True)
    assert number > 800_000

    def is_drained():
        # What the blocked publisher has sent may still arrive.
        channel.queue_purge("jobs")
        return node.metrics()["fairlead_disk_alarm"] == 0

    until(is_drained, "the alarm ends", pause=0.5)
    channel.basic_publish("", "jobs", b"later", PERSISTENT)


def test_a_message_that_the_disk_has_no_room_for_is_refused(members):
    start(node := on_small_volume(members.make(kind=SingleNode), 256))
    channel, body = node.channel(), bytes(90 * MIB)
    channel.queue_declare("large", durable=True)
    assert publish_until_stopped(node, "large", body) == 2
    assert "the disk has no room for them" in node.log()

    silent, transacted = channel.connection.channel(), channel.connection.channel()
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="the disk has room for only"):
        silent.basic_publish("", "large", body, PERSISTENT)
        silent.queue_declare("large", passive=True)
    transacted.tx_select()
    for _ in range(4):
        transacted.basic_publish("", "large", bytes(20 * MIB), PERSISTENT)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="the disk has room for only"):
        transacted.tx_commit()
    channel.basic_publish("", "large", b"small", PERSISTENT)
    assert purge_and_resume(node, ["large"]) == 3


def test_a_wide_fan_out_is_blocked_before_it_fills_the_disk(members):
    start(node := on_small_volume(members.make(kind=SingleNode), 256))
    queues = declare_subscribers(channel := node.channel(), 300, arguments={})
    silent = node.channel().connection.channel()
    stop = threading.Event()

    def publish():
        with contextlib.suppress(pika.exceptions.AMQPError):
            while not stop.is_set():
                silent.basic_publish("amq.fanout", "", bytes(3000), PERSISTENT)

    (publisher := threading.Thread(target=publish, daemon=True)).start()
    until(lambda: node.metrics()["fairlead_disk_alarm"] == 1, "the alarm", deadline=120, pause=0.1)
    stop.set()
    assert silent.is_open
    for queue in queues:
        channel.queue_unbind(queue, "amq.fanout")
    assert purge_and_resume(node, queues) > 0
    publisher.join()


@COPIES_FIT_MEMORY
def test_a_cluster_refuses_a_message_whose_copies_in_several_groups_do_not_fit(members):
    """The volume has the size that the manual recommends for one such message, so the first one must be accepted."""
    nodes = start(*(on_small_volume(node, 256 + 2 * 6 * 30) for node in members.planned(3)))
    until(lambda: are_current(together(*nodes)), "the groups are founded")
    queues = declare_subscribers(nodes[0].channel(), 6, arguments={"x-queue-type": "quorum"})
    assert len({nodes[0].queue(queue)["group"] for queue in queues}) >= 3
    confirmed = publish_until_stopped(nodes[0], "", bytes(30 * MIB), "amq.fanout")
    assert confirmed > 0
    until(lambda: any("the disk has no room for them" in node.log() for node in nodes), "the refusal in a log")
    depths = [nodes[0].channel().queue_declare(queue, passive=True).method.message_count for queue in queues]
    assert depths == [confirmed] * len(queues)
    assert purge_and_resume(nodes[0], queues) == sum(depths)


@COPIES_FIT_MEMORY
def test_a_follower_refuses_entries_that_its_disk_has_no_room_for(members):
    nodes = list(map(on_small_volume, members.planned(3), [1024, 1024, 256], strict=True))
    # As a leader, the node would refuse the publish.
    nodes[2].section["leads"] = False
    start(*nodes)
    until(lambda: are_current(together(*nodes)), "the groups are founded")
    channel, small = nodes[0].channel(), nodes[2]
    queues = declare_subscribers(channel, 6, arguments={"x-queue-type": "quorum"})
    for _ in range(150):
        channel.basic_publish("", queues[0], bytes(MIB), PERSISTENT)
    channel.basic_publish("amq.fanout", "", bytes(30 * MIB), PERSISTENT)
    until(lambda: small.metrics()["fairlead_disk_alarm"] == 1, "the alarm", deadline=60, pause=0.2)

    channel = nodes[0].channel()
    assert sum(channel.queue_purge(queue).method.message_count for queue in queues) == 156
    until(lambda: small.metrics()["fairlead_disk_alarm"] == 0, "the end of the alarm", deadline=120, pause=0.2)
    until(lambda: are_current(together(*nodes)), "the follower has caught up", deadline=120, pause=0.2)
    small.channel().basic_publish("", queues[0], b"confirmed", PERSISTENT)


def test_leaders_that_receive_large_messages_at_once_leave_room_for_each_other(members):
    nodes = start(*(on_small_volume(node, 256) for node in members.planned(3)))
    until(lambda: are_current(together(*nodes)), "the groups are founded")
    queues = declare_subscribers(channel := nodes[0].channel(), 4, arguments={"x-queue-type": "quorum"})
    for _ in range(110):
        channel.basic_publish("", queues[0], bytes(MIB), PERSISTENT)
    frames = [pika.frame.Method(1, pika.spec.Basic.Publish(exchange="amq.fanout")), pika.frame.Header(1, 20 * MIB, PERSISTENT)]
    message = b"".join(frame.marshal() for frame in frames) + pika.frame.Body(1, bytes(MIB // 16)).marshal() * (20 * 16)
    with contextlib.ExitStack() as stack:
        publishers = [stack.enter_context(Connection(node)) for node in nodes]
        # The last byte completes the three messages at the same time.
        for part in message[:-1], message[-1:]:
            for publisher in publishers:
                publisher.write(part)

        def has_stopped(node):
            return node.metrics()["fairlead_disk_alarm"] == 1 or "the disk has no room for them" in node.log()

        until(lambda: any(map(has_stopped, nodes)), "a refusal or the alarm", deadline=60, pause=0.2)
        assert purge_and_resume(nodes[0], queues) >= 110
