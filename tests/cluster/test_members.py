"""Adding, draining and removing nodes while clients work."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pika
import pytest

from cluster.auditing import Consumer, Publisher
from cluster.members import free_address, start, together
from cluster.replicas import are_current
from support.publishing import PERSISTENT
from support.steps import get_one
from support.waiting import until


def shares(node, field):
    return {it["name"]: it[field] for it in node.status()["nodes"]}


def wait(condition, what):
    return until(condition, what, pause=0.05)


@pytest.fixture
def nodes(members):
    nodes = members.started(3)
    wait(lambda: are_current(nodes), "the groups are founded")
    return nodes


def add(members, nodes, name):
    peers = {**nodes[-1].section["peers"], name: free_address()}
    return together(*nodes, members.one(name, peers).start())


def remove(asked, node, *flags):
    """Runs `ctl cluster remove`, and stops the node when it has no replicas left."""
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(asked.ctl, "remove", node.name, *flags)
        wait(lambda: command.done() or shares(asked, "replicas")[node.name] == 0, "the replicas have moved")
        node.terminate()
        return command.result()


def test_a_drained_node_has_no_clients_and_leads_nothing_until_it_is_resumed(nodes):
    c1, _, c3 = nodes
    channel = c3.channel()
    channel.queue_declare("q", durable=True)
    channel.basic_publish("", "q", b"kept", PERSISTENT)
    assert "drained node" in c1.ctl("drain", "c3")
    assert (shares(c1, "leaderships")["c3"], shares(c1, "replicas")["c3"], shares(c1, "duty")["c3"]) == (0, 12, "drained")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="320.*drained"):
        until(lambda: channel.connection.process_data_events(0.05), "the connection is closed")
    assert get_one(c1.channel(), "q").body == b"kept"
    c3.kill()
    c3.start()
    wait(lambda: "drained" in c3.reasons(), "the drain outlasts a restart")
    assert not c3.is_ready() and c3.metrics()["fairlead_cluster_drained"] == 1
    with pytest.raises(pika.exceptions.AMQPConnectionError, match="drained"):
        c3.connect()
    c1.ctl("resume", "c3")
    together(*nodes)
    c1.ctl("rebalance")
    assert shares(c1, "leaderships") == {"c1": 4, "c2": 4, "c3": 4}
    c3.channel().queue_declare("q", passive=True)


def test_requests_that_would_stop_the_service_or_lose_queues_are_refused(nodes):
    c1, c2, c3 = nodes
    assert 'no node "c9"' in c1.ctl("drain", "c9", code=1)
    assert "--shrink" in c1.ctl("remove", "c3", code=1)
    assert "a node that stays" in c1.ctl("remove", "c1", "--shrink", code=3)
    assert set(shares(c1, "duty").values()) == {"serving"}
    assert c1.api.add_user("ann").request("POST", "cluster/drain", {"name": "c2"})[0] == 403
    c1.ctl("drain", "c2")
    c2.ctl("drain", "c3")
    assert "last node that serves" in c1.ctl("drain", "c1", code=1)


def test_forget_needs_consent_to_discard_messages(nodes):
    c1, _, c3 = nodes
    channel = c3.channel()
    channel.queue_declare("alone", durable=True, arguments={"x-quorum-initial-group-size": 1})
    for _ in range(7):
        channel.basic_publish("", "alone", b"only here", PERSISTENT)
    wait(lambda: c1.queue("alone")["messages"] == 7, "the other node knows the messages")
    c3.terminate()
    wait(lambda: c1.states()["c3"] == "down", "the node is declared down")
    c1.channel(confirms=False).basic_publish("", "alone", b"dropped")
    c1.logs("published without confirms is lost", "alone", "'c3'")
    status, answer = c1.api.request("POST", "cluster/forget", {"name": "c3"})
    assert (status, answer["error"]) == (409, "would_lose_queues")
    assert '"alone" in "/" (7 messages)' in c1.ctl("forget", "c3", code=1)
    assert "alone" in c1.ctl("forget", "c3", "--discard-messages")


def test_the_status_says_which_nodes_can_stop(nodes):
    c1, _, c3 = nodes
    assert shares(c1, "can_stop") == {"c1": True, "c2": True, "c3": True}
    c3.kill()
    wait(lambda: shares(c1, "can_stop") == {"c1": False, "c2": False, "c3": True}, "the others are needed")
    assert "majority" in shares(c1, "stop_blocker")["c2"]
    c1.logs("the incarnation of node c3 has ended")
    c1.ctl("drain", "c2")
    assert "last node that serves" in c1.ctl("drain", "c1", code=1)
    assert "c3 is down" in c1.ctl("rebalance", "--timeout", "0", code=3)


def test_a_cluster_shrinks_to_two_nodes_with_its_messages(nodes):
    c1, c2, c3 = nodes
    channel = c3.channel(confirms=True)
    channel.queue_declare("q", durable=True)
    channel.basic_publish("", "q", b"kept", PERSISTENT)
    channel.connection.close()
    assert "removed node" in remove(c1, c3, "--shrink")
    assert get_one(c2.channel(), "q").body == b"kept"
    assert "--lost" in c1.ctl("remove", "c2", "--shrink", code=1)


@pytest.mark.extended
def test_replicas_are_in_different_zones_and_a_node_can_avoid_leading(members):
    nodes = members.planned(4)
    for node, zone in zip(nodes, "aabc"):
        node.section.update(zone=zone, leads=zone != "c")
    c1 = together(*start(*nodes))[0]
    assert "balanced" in c1.ctl("rebalance")
    zones, status = shares(c1, "zone"), c1.status()
    assert [sorted(zones[replica["node"]] for replica in group["replicas"]) for group in status["groups"]] == [list("abc")] * 16
    assert (shares(c1, "replicas"), shares(c1, "leaderships")["c4"]) == ({"c1": 8, "c2": 8, "c3": 16, "c4": 16}, 0)


@pytest.mark.extended
@pytest.mark.timeout(300)
def test_three_nodes_become_five_and_three_again_under_load(members, nodes):
    c1, c2, c3 = nodes
    queues = [f"q{number}" for number in range(6)]
    with ExitStack() as stack:
        consumers = []
        for queue, node in zip(queues, nodes * 2):
            with node.connect() as connection:
                connection.channel().queue_declare(queue, durable=True)
            publisher = Publisher(c1, queue)
            consumers.append(Consumer(c1, queue, [publisher]))
            stack.callback(publisher.stop)
            stack.callback(consumers[-1].stop)
        # One queue keeps a backlog, which the new replicas have to receive.
        consumers[0].is_settling = False
        nodes = add(members, add(members, nodes, "c4"), "c5")
        wait(lambda: set(shares(c1, "replicas").values()) == {12}, "every node has its share")
        c1.ctl("rebalance")
        assert set(shares(c1, "leaderships").values()) == {4}
        # An interrupted command leaves the removal running.
        assert "not finished after 0 s" in c1.ctl("remove", "c2", "--timeout", "0", code=3)
        for node in (c2, c3):
            assert "removed node" in remove(c1, node)
        wait(lambda: are_current([c1, *nodes[3:]]), "all groups have three replicas")
        consumers[0].is_settling, now = True, time.monotonic()
        wait(lambda: not any(consumer.missing(now) for consumer in consumers), "everything confirmed arrives")
        clients = consumers + [consumer.publishers["c1"] for consumer in consumers]
        assert [(it.violations, it.publishers["c1"].nacked) for it in consumers] == [([], 0)] * 6
        assert [it.endings for it in clients] == [[]] * 12
        assert all(consumer.seen for consumer in consumers)
    assert shares(c1, "replicas") == {"c1": 20, "c4": 20, "c5": 20}


def test_a_new_node_that_fails_while_it_receives_replicas_can_be_removed(members, nodes):
    c1, *_, c4 = add(members, nodes, "c4")
    # Its first four replicas belong to new groups. The others move to it one after another.
    wait(lambda: shares(c1, "replicas")["c4"] > 4, "a replica is moving")
    c4.kill()
    assert "removed node" in c1.ctl("remove", "c4")
    wait(lambda: are_current(nodes), "all groups have three replicas")
