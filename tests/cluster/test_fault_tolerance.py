"""The table "Fault tolerance" in docs/operating/cluster-guarantees.md, for three and five nodes. test_failures.py covers two nodes."""

import shutil
import signal

import pika
import pytest

from cluster.members import start, together
from cluster.replicas import are_current
from support.publishing import PERSISTENT
from support.steps import Inbox, get_bodies, is_empty
from support.waiting import pump_until, until

pytestmark = pytest.mark.long

SIZES = pytest.mark.parametrize("size", [3, 5])


def with_messages(members, size):
    """Starts the nodes, and fills one queue in each group. Returns the nodes, and the replicas' nodes by queue."""
    nodes = members.started(size, replicate="durable")
    until(lambda: len(nodes[0].status()["groups"]) == 4 * size and are_current(nodes), "the groups are founded", pause=0.1)
    # The first groups may be founded before all nodes have joined, and their replicas then move.
    nodes[0].ctl("rebalance")
    for node in nodes:
        with node.connect() as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for queue in (f"{node.name}.{number}" for number in range(4)):
                channel.queue_declare(queue, durable=True)
                channel.basic_publish("", queue, "before", PERSISTENT)
    holders = {queue["name"]: {name.removeprefix("fairlead@") for name in queue["members"]} for queue in nodes[0].api.get("queues")}
    return nodes, holders


def check_queues(node, queues):
    """These queues have kept their message, and accept another one."""
    assert queues
    channel = node.channel()
    for queue in queues:
        channel.basic_publish("", queue, "after", PERSISTENT)
        assert get_bodies(channel, queue, 2) == [b"before", b"after"] and is_empty(channel, queue), queue


def wait_down(observer, *nodes):
    until(lambda: all(observer.states()[node.name] == "down" for node in nodes), "the nodes are declared down", pause=0.1)


@SIZES
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL, signal.SIGSTOP], ids=["stops", "crashes", "hangs"])
def test_all_queues_work_without_one_node(members, size, how):
    (first, second, *_), queues = with_messages(members, size)
    first.pause() if how == signal.SIGSTOP else first.end(how)
    check_queues(second, queues)


@SIZES
def test_a_lost_disk_is_replaced(members, size):
    nodes, queues = with_messages(members, size)
    first, second, *_ = nodes
    first.kill()
    shutil.rmtree(first.folder / "data")
    wait_down(second, first)
    assert second.ctl("forget", first.name, "--redeclare").startswith('removed node "c1"\n')
    first.start()
    together(*nodes)
    until(lambda: are_current(nodes), "every group has three replicas again", pause=0.1)
    second.kill()
    check_queues(first, queues)


def test_two_of_three_nodes_stop_all_queues_until_one_returns(members):
    (first, second, third), queues = with_messages(members, 3)
    inbox = Inbox(third.channel(), "c3.0")
    inbox.wait(1)
    publisher, notices = third.channel(confirms=False), []
    publisher.connection.add_on_connection_blocked_callback(lambda _, frame: notices.append(frame.method.reason))
    first.kill()
    second.kill()
    until(lambda: "cut_off" in third.reasons(), "the node is partitioned")
    publisher.basic_publish("", "c3.0", "blocked", PERSISTENT)
    assert pump_until(publisher.connection, lambda: notices) == ["cut off from the cluster"]
    until(lambda: {queue["state"] for queue in third.api.get("queues")} == {"down"}, "the queues are down", pause=0.1)
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        third.channel().basic_get("c3.1")
    third.logs("connection error", "the queue has no leader")
    together(first.start(), third)
    assert inbox.wait(2) == [b"before", b"blocked"]
    check_queues(third, queues.keys() - {"c3.0"})


def test_two_of_five_nodes_stop_only_the_queues_with_replicas_on_both(members):
    (first, second, third, *others), queues = with_messages(members, 5)
    waited_for, refused, *rest = stopped = [queue for queue, holders in queues.items() if {"c1", "c2"} <= holders]
    first.kill()
    second.kill()
    check_queues(third, queues.keys() - stopped)
    with pytest.raises(pika.exceptions.NackError):
        third.channel().basic_publish("", refused, "nacked", PERSISTENT)
    for node in [third, *others]:
        channel = node.channel()
        for queue in (f"new.{node.name}.{number}" for number in range(6)):
            channel.queue_declare(queue, durable=True)
            channel.basic_publish("", queue, "confirmed", PERSISTENT)
    assert "would lose the majority" in third.ctl("forget", "c1", code=1)
    third.api.delete(f"queues/%2F/{refused}")
    channel = third.channel()
    channel.queue_declare(refused, durable=True)
    channel.basic_publish("", refused, "in another group", PERSISTENT)
    together(first.start(), third, *others)
    until(lambda: all(group["leader"] for group in third.status()["groups"]), "all groups have a leader again", pause=0.1)
    check_queues(third, [waited_for, *rest])
    assert get_bodies(channel, refused, 1) == [b"in another group"] and is_empty(channel, refused)


@SIZES
def test_the_third_replica_continues_after_two_disks_are_lost(members, size):
    nodes, queues = with_messages(members, size)
    first, second, third, *_ = nodes
    until(lambda: all(it["behind_bytes"] == 0 for group in third.status()["groups"] for it in group["replicas"]), "no replica is behind", pause=0.1)
    first.kill()
    second.kill()
    until(lambda: all(third.states()[name] != "up" for name in ("c1", "c2")), "the loss is noticed", pause=0.1)
    # Without a majority, the nodes are removed together once both are named.
    third.ctl("forget", "c1", "--lost", code=1 if size == 3 else 0)
    third.ctl("forget", "c2", "--lost")
    until(third.is_ready, "the node serves clients", pause=0.1)
    check_queues(third, queues)


@pytest.mark.parametrize(("size", "running"), [(3, 2), (5, 3), (5, 4)])
def test_service_resumes_after_all_nodes_have_crashed(members, size, running):
    nodes, queues = with_messages(members, size)
    for node in nodes:
        node.kill()
    names = {node.name for node in together(*start(*nodes[:running]))}
    working = [queue for queue, holders in queues.items() if len(holders & names) >= 2]
    assert (len(working) == len(queues)) == (size - running == 1)
    check_queues(nodes[0], working)
