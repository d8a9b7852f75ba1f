"""Delayed messages and retries in a cluster: none is lost, and none is early."""

import pytest

from cluster.backups import as_single_broker
from cluster.members import start, together
from cluster.replicas import are_current, leader_of
from support.delays import DELAY, HOUR, TIME, bodies, burst_into_limited_queues, now, send
from support.messages import transfer
from support.steps import get_one, is_empty
from support.waiting import until

RETRY = {"x-delayed-retry-min": HOUR}
NUMBERS = [str(number) for number in range(300)]


@pytest.fixture
def nodes(members):
    """Three nodes whose classic queues are local. They page a queue out early."""
    nodes = members.planned(3, replicate="quorum")
    for node in nodes:
        node.settings["memory"] = {"queue": "64 KiB"}
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    return nodes


def add_delayed_messages(node):
    """Adds a retry, and the numbers. Every other number is due within seconds, and a message that waits follows each."""
    channel = node.channel()
    send(channel, "q", "retried")
    channel.basic_nack(get_one(channel, "q", auto_ack=False).method.delivery_tag)
    channel = node.channel(confirms=False)
    channel.tx_select()
    for number in range(len(NUMBERS)):
        send(channel, "q", number, {TIME: now() + number * 10} if number % 2 else None)
        send(channel, "q", "waiting", {DELAY: HOUR})
        if number % 20 == 19:
            channel.tx_commit()


def check(node):
    channel = node.channel()
    assert sorted(bodies(channel, "q", len(NUMBERS)), key=int) == NUMBERS
    assert is_empty(channel, "q")
    until(lambda: node.queue("q")["messages_delayed"] == len(NUMBERS) + 1, pause=0.05)
    assert channel.queue_purge("q").method.message_count == len(NUMBERS) + 1


def test_delays_survive_the_leader(nodes):
    nodes[0].channel().queue_declare("q", durable=True, arguments=RETRY | {"x-queue-type": "quorum"})
    name = until(lambda: leader_of(nodes[0], "q"))
    leader, publisher, consumer = sorted(nodes, key=lambda node: node.name != name)
    add_delayed_messages(publisher)
    leader.kill()
    check(consumer)


def test_delays_survive_a_move_and_a_backup(members, nodes):
    nodes[0].channel().queue_declare("q", durable=True, arguments=RETRY)
    add_delayed_messages(nodes[1])
    nodes[0].ctl("replicate", "q")
    assert "group" in nodes[0].queue("q")
    nodes[0].ctl("backup", members.folder / "backup")
    check(nodes[2])
    check(as_single_broker(members, members.folder / "backup"))


@pytest.mark.long
def test_delays_reach_a_replica_by_a_snapshot(nodes):
    c1, c2, c3 = nodes
    channel = c1.channel()
    channel.queue_declare("q", durable=True, arguments=RETRY | {"x-queue-type": "quorum"})
    add_delayed_messages(c1)
    c3.kill()
    for _ in range(100):
        send(channel, "q", "x" * 200_000, {DELAY: HOUR})
    start(c3)
    c3.logs("caught up from a snapshot")
    # Only the new replica can lead afterwards, because the other survivor lacks this message.
    c2.kill()
    send(channel, "q", "", {DELAY: HOUR})
    c1.kill()
    c3.kill()
    together(*start(c2, c3))
    assert sorted(bodies(c3.channel(), "q", len(NUMBERS)), key=int) == NUMBERS
    assert c3.channel().queue_purge("q").method.message_count == len(NUMBERS) + 102


def test_a_message_that_is_cancelled_as_it_becomes_due_is_delivered_or_cancelled_but_not_both(nodes):
    nodes[0].channel().queue_declare("q", durable=True, arguments=RETRY | {"x-queue-type": "quorum"})
    path, other = "queues/%2F/q", nodes[1]
    add_delayed_messages(other)
    cancelled = transfer(other.api, f"{path}/discard", state="delayed", due_before=now() + 60_000)
    assert transfer(nodes[2].api, f"{path}/deliver", body_contains="retried") == 1
    assert transfer(nodes[0].api, f"{path}/discard", state="delayed", body_contains="waiting") == len(NUMBERS)
    nodes[0].kill()
    channel, expected = other.channel(), len(NUMBERS) - cancelled + 1
    received = set(bodies(channel, "q", expected))
    assert len(received) == expected and {"retried", *NUMBERS[::2]} <= received <= {"retried", *NUMBERS}
    assert channel.queue_purge("q").method.message_count == 0


def test_limits_do_not_drop_due_messages_that_a_consumer_waits_for(nodes):
    burst_into_limited_queues(nodes[0].channel(), **{"x-queue-type": "quorum"})
