"""Pausing and the delivery rate in a cluster."""

import bisect
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.backups import as_single_broker
from cluster.members import start, together
from cluster.replicas import are_current, leader_first, leader_of
from support.delays import bodies, send
from support.steps import is_empty
from support.waiting import until

QUORUM = {"x-queue-type": "quorum"}


@pytest.fixture
def nodes(members):
    """Three nodes whose classic queues are local."""
    nodes = members.planned(3, replicate="quorum")
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    return nodes


def test_a_pause_survives_a_move_a_backup_and_the_leader(members, nodes):
    channel = nodes[0].channel()
    channel.queue_declare("q", durable=True)
    send(channel, "q", "job")
    nodes[1].api.put("queues/%2F/q/pause")
    assert is_empty(channel, "q")
    nodes[0].ctl("replicate", "q")
    assert is_empty(channel, "q")
    nodes[0].ctl("backup", members.folder / "backup")
    assert is_empty(as_single_broker(members, members.folder / "backup").channel(), "q")
    leader, first, second = leader_first(nodes)
    leader.kill()
    until(lambda: leader_of(first, "q") not in (None, leader.name), pause=0.05)
    assert is_empty(first.channel(), "q") and first.queue("q")["state"] == "paused"
    second.api.put("queues/%2F/q/resume")
    assert bodies(first.channel(), "q", 1) == ["job"]


def test_a_queue_is_paused_and_resumed_while_its_owner_is_down(nodes):
    owner, other, _ = nodes
    channel = owner.channel()
    channel.queue_declare("q", durable=True)
    send(channel, "q", "job")
    for action in ("pause", "resume"):
        owner.kill()
        other.api.put(f"queues/%2F/q/{action}")
        start(owner)
        together(*nodes)
        assert is_empty(owner.channel(), "q") == (action == "pause")


@pytest.mark.long
def test_the_rate_holds_for_consumers_on_three_nodes_and_through_a_failover(nodes):
    channel, times = nodes[0].channel(), []
    channel.queue_declare("q", durable=True, arguments=QUORUM | {"x-max-delivery-rate": 100})
    for number in range(7000):
        send(channel, "q", number)
    leader, *others = leader_first(nodes)

    def consume(node, end):
        channel = node.channel()
        for method, _, _ in channel.consume("q", inactivity_timeout=0.1):
            if method:
                times.append(time.monotonic())
                channel.basic_ack(method.delivery_tag)
            if time.monotonic() > end:
                break
        channel.connection.close()

    begun = time.monotonic()
    with ThreadPoolExecutor() as pool:
        survivors = [pool.submit(consume, node, begun + 68) for node in others]
        consume(leader, begun + 62)
        leader.kill()
        killed = time.monotonic()
        for survivor in survivors:
            survivor.result()
    times.sort()

    def count(since, seconds):
        return bisect.bisect(times, since + seconds) - bisect.bisect(times, since)

    busiest = max(count(at, 1) for at in times if at > killed - 1)
    print(f"{count(begun + 1, 60)} deliveries in a minute, and at most {busiest} in a second around the failover")
    assert count(begun + 1, 60) == pytest.approx(6000, rel=0.02)
    assert count(killed, 6) > 0 and busiest <= 100 + 10
