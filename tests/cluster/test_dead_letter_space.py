"""Dead letters wait for disk space, and do not keep consumers from freeing it."""

from collections import Counter
from pathlib import Path

import pytest

from cluster.members import start, together
from cluster.replicas import are_current
from cluster.small_volumes import MIB, declare_subscribers, on_small_volume, publish_until_stopped, purge_and_resume
from shop.deployments import SingleNode
from support.disks import fill_disk
from support.publishing import PERSISTENT
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def start_nodes(members, count):
    nodes = members.planned(count) if count > 1 else [members.make(kind=SingleNode)]
    start(*(on_small_volume(node, 256) for node in nodes))
    if count > 1:
        until(lambda: are_current(together(*nodes)), "the groups are founded")
    return nodes


def fill_until_nearly_blocked(nodes, size, queue_of):
    """Publishes numbered messages. Returns their number."""
    channel, count = nodes[0].channel(), 0
    while all(it.metrics()["fairlead_disk_free_bytes"] > 40 * MIB for it in nodes):
        for number in range(count, count + MIB // size):
            channel.basic_publish("", queue_of(number), number.to_bytes(4).ljust(size, b"."), PERSISTENT)
        count += MIB // size
    return count


@pytest.mark.parametrize(("members_count", "size"), [(1, 100_000), (1, 4000), (3, 100_000)])
def test_dead_letters_with_one_target_need_no_free_space(members, members_count, size):
    """The two queues share their segments, so only compaction regains the space of the originals."""
    nodes = start_nodes(members, members_count)
    node, channel = nodes[0], nodes[0].channel()
    channel.queue_declare("expiring", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    for queue in "other", "dead":
        channel.queue_declare(queue, durable=True)
    count = fill_until_nearly_blocked(nodes, size, lambda number: "expiring" if number % 5 < 2 else "other")
    node.api.put("policies/%2F/expire", pattern="^expiring$", definition={"message-ttl": 1})
    letters = sum(number % 5 < 2 for number in range(count))
    until(lambda: node.queue("dead")["messages"] == letters, "all dead letters", deadline=180, pause=0.2)

    received, channel = [], node.channel()
    channel.basic_qos(prefetch_count=100)
    for queue in "other", "dead":
        channel.basic_consume(queue, lambda own, it, *_: (own.basic_ack(it.delivery_tag), received.append(it)))
    until(lambda: len(received) == count, "all messages", deadline=120, idle=channel.connection.sleep)
    until(node.is_ready, "the end of the alarm", deadline=60, idle=channel.connection.sleep)
    node.channel().basic_publish("", "other", b"confirmed", PERSISTENT)


def test_a_dead_letter_that_is_larger_than_the_free_space_shares_the_body_of_its_original(members):
    start(node := on_small_volume(members.make(kind=SingleNode), 256))
    channel = node.channel()
    channel.queue_declare("expiring", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    for queue in "other", "dead":
        channel.queue_declare(queue, durable=True)
    channel.basic_publish("", "expiring", bytes(65 * MIB), PERSISTENT)
    confirmed = publish_until_stopped(node, "other", bytes(65 * MIB))
    node.api.put("policies/%2F/expire", pattern="^expiring$", definition={"message-ttl": 1})
    until(lambda: node.queue("dead")["messages"] == 1, "the dead letter", deadline=60, pause=0.2)

    assert purge_and_resume(node, ["other"]) == confirmed
    assert node.channel().basic_get("dead")[2] == bytes(65 * MIB)


@pytest.mark.parametrize(("count", "subscribers", "messages", "size"), [(1, 100, 1200, 3000), (3, 12, 120, MIB)])
def test_dead_letters_that_fan_out_wait_for_room(members, count, subscribers, messages, size):
    nodes = start_nodes(members, count)
    node, channel, quorum = nodes[0], nodes[0].channel(), {"x-queue-type": "quorum"}
    queues = declare_subscribers(channel, subscribers, arguments=quorum)
    channel.queue_declare("expiring", durable=True, arguments=quorum | {"x-dead-letter-exchange": "amq.fanout"})
    for _ in range(messages):
        channel.basic_publish("", "expiring", bytes(size), PERSISTENT)
    node.api.put("policies/%2F/expire", pattern="^expiring$", definition={"message-ttl": 1})
    # Dead letters stop when some nodes are full, so the others may stay a segment short of it.
    until(lambda: any("the disk is full" in it.log() for it in nodes), "a full disk", deadline=120, pause=0.2)

    purged, channel = [], node.channel()

    def have_all_arrived():
        purged.extend(channel.queue_purge(queue).method.message_count for queue in queues)
        return sum(purged) >= subscribers * messages

    until(have_all_arrived, "all dead letters", deadline=300, pause=3)
    purge_and_resume(node, queues)


@pytest.mark.parametrize("size", [100_000, 4_000_000])
def test_consumers_drain_a_full_disk_while_rejected_messages_wait(members, size):
    """The waiting letters exceed the share for deliveries, and compaction competes with them for the reserve."""
    node = on_small_volume(members.make(kind=SingleNode), 1024)
    node.settings["memory"] = {"limit": "512MiB"}
    start(node)
    channel, bodies, count = node.channel(), Counter(), 820 * MIB // size
    channel.queue_declare("failing", durable=True, arguments={"x-dead-letter-exchange": "amq.fanout"})
    channel.queue_declare("other", durable=True)
    dead = declare_subscribers(channel, 2, arguments={})
    for number in range(count):
        bodies[number] = 1 if number % 3 else len(dead)
        channel.basic_publish("", "other" if number % 3 else "failing", number.to_bytes(4).ljust(size, b"."), PERSISTENT)
    fill_disk(Path(f"/proc/{node.process.pid}/root{node.folder}/data/ballast"))
    node.logs("the disk is full")
    rejected = []

    def accept(own, delivery, _, body):
        assert len(body) == size
        bodies[int.from_bytes(body[:4])] -= 1
        own.basic_ack(delivery.delivery_tag)

    channel.basic_qos(prefetch_count=10)
    channel.basic_consume("failing", lambda own, it, *_: (own.basic_reject(it.delivery_tag, requeue=False), rejected.append(it)))
    until(lambda: len(rejected) == (count + 2) // 3, "all rejections", deadline=120, idle=channel.connection.sleep)
    until(lambda: node.queue("failing")["messages_dlx"] == len(rejected), "the letters wait", idle=channel.connection.sleep)
    for queue in "other", *dead:
        channel.basic_consume(queue, accept)
    until(lambda: not any(bodies.values()), "all messages", deadline=300, idle=channel.connection.sleep)
    purge_and_resume(node, ["other"])


@pytest.mark.parametrize(("count", "size"), [(1, 100_000), (1, 3000), (3, 100_000)])
def test_a_retry_loop_continues_at_a_full_disk(members, count, size):
    """Every message is rejected twice, so for a long time the worker has nothing to acknowledge."""
    nodes = start_nodes(members, count)
    node, channel = nodes[0], nodes[0].channel()
    for queue, target, more in ("work", "retry", {}), ("retry", "work", {"x-message-ttl": 2000}):
        channel.queue_declare(queue, durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target} | more)
    outstanding, rejections = set(range(fill_until_nearly_blocked(nodes, size, lambda _: "work"))), Counter()

    def work(own, delivery, properties, body):
        number = int.from_bytes(body[:4])
        assert len(body) == size
        assert rejections[number] == (properties.headers["x-death"][0]["count"] if properties.headers else 0)
        if rejections[number] == 2:
            outstanding.remove(number)
            own.basic_ack(delivery.delivery_tag)
        else:
            rejections[number] += 1
            own.basic_reject(delivery.delivery_tag, requeue=False)

    channel.basic_qos(prefetch_count=100)
    channel.basic_consume("work", work)
    until(lambda: not outstanding, "all messages", deadline=300, idle=channel.connection.sleep)
    until(lambda: all(it.is_ready() for it in nodes), "the end of the alarm", deadline=120, idle=channel.connection.sleep)
    assert purge_and_resume(node, ["retry", "work"]) == 0


@pytest.mark.parametrize(("messages", "size"), [(30, 8 * MIB), (10_000, 8000)])
def test_dead_letters_wait_for_a_leader_whose_disk_is_fuller_than_their_source(members, messages, size):
    nodes = start(*map(on_small_volume, members.planned(3), [1024, 1024, 512], strict=True))
    until(lambda: are_current(together(*nodes)), "the groups are founded")
    channel, small = nodes[0].channel(), nodes[2]
    queues = declare_subscribers(small.channel(), 4, arguments={"x-queue-type": "quorum"})
    channel.queue_declare("expiring", durable=True, arguments={"x-queue-type": "quorum", "x-dead-letter-exchange": "amq.fanout"})
    assert [small.queue(queue)["leader"] for queue in (queues[0], "expiring")] == ["fairlead@c3", "fairlead@c1"]
    channel.queue_declare("other", durable=True, arguments={"x-queue-type": "quorum"})
    for _ in range(350 - messages * size // MIB):
        channel.basic_publish("", "other", bytes(MIB), PERSISTENT)
    for _ in range(messages):
        channel.basic_publish("", "expiring", bytes(size), PERSISTENT)
    nodes[0].api.put("policies/%2F/expire", pattern="^expiring$", definition={"message-ttl": 1})
    until(lambda: "the disk is full" in small.log(), "the full disk", deadline=120, pause=0.2)

    purged, channel = dict.fromkeys(queues, 0), nodes[0].channel()

    def have_all_arrived():
        for queue in queues:
            purged[queue] += channel.queue_purge(queue).method.message_count
        return min(purged.values()) >= messages

    until(have_all_arrived, "all dead letters", deadline=400, pause=3)
    until(lambda: small.metrics()["fairlead_disk_alarm"] == 0, "the end of the alarm", deadline=120, pause=0.2)
    small.channel().basic_publish("", queues[0], b"confirmed", PERSISTENT)
    assert "a sync of this node's journal takes longer" not in small.log()


@pytest.mark.parametrize("count", [1, 3])
def test_due_retries_reach_their_worker_although_the_disk_is_full(members, count):
    """No rejected message waits, and other dead letters have filled the disk."""
    nodes = start_nodes(members, count)
    node, channel, outstanding = nodes[0], nodes[0].channel(), set(range(1500))
    for queue, target in ("work", "retry"), ("retry", "work"):
        channel.queue_declare(queue, durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target})
    # The letters for one group wait in one line, so these queues join the groups of another node.
    declare_subscribers(nodes[-1].channel(), 20, arguments={})
    channel.queue_declare("expiring", durable=True, arguments={"x-dead-letter-exchange": "amq.fanout"})
    for number in outstanding:
        channel.basic_publish("", "retry", number.to_bytes(4).ljust(100_000, b"."), PERSISTENT)
    for _ in range(1500 * count):
        channel.basic_publish("", "expiring", bytes(3000), PERSISTENT)
    node.api.put("policies/%2F/expire", pattern="^expiring$", definition={"message-ttl": 1})
    # The letters stop at the first full disk.
    until(lambda: any("the disk is full" in it.log() for it in nodes), "a full disk", deadline=120, pause=0.2)

    node.api.put("policies/%2F/due", pattern="^retry$", definition={"message-ttl": 1})
    channel = node.channel()
    channel.basic_qos(prefetch_count=100)
    channel.basic_consume("work", lambda own, it, _, body: (own.basic_ack(it.delivery_tag), outstanding.remove(int.from_bytes(body[:4]))))
    until(lambda: not outstanding, "all retries", deadline=180, idle=channel.connection.sleep)
