"""Nodes that stop, die, hang, come back, join and leave."""

import json
import signal

import pika
import pytest

from cluster.members import check_flow, free_address, start, together
from support.publishing import PERSISTENT
from support.steps import Inbox, channel_refused, depth, get_bodies, get_one, is_empty
from support.waiting import pump_until, until


def queues(node):
    return sorted(queue["name"] for queue in node.api.get("queues"))


def test_a_durable_queue_waits_for_its_node_and_a_transient_one_goes_with_it(members):
    c1, c2, c3 = members.started(3, replicate="none")
    c3.channel().queue_declare("durable", durable=True)
    c3.channel().queue_declare("transient")
    publisher, inbox = c1.channel(), Inbox(c2.channel(), "durable")
    publisher.basic_publish("", "durable", "confirmed", PERSISTENT)
    inbox.wait(1)
    c1.api.get("health/checks/node-is-quorum-critical")
    c3.kill()
    until(lambda: queues(c1) == ["durable"], "the transient queue is gone")
    with pytest.raises(pika.exceptions.NackError):
        publisher.basic_publish("", "durable", "refused", PERSISTENT)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="404.*c3"):
        c1.channel().basic_get("durable")
    assert (c1.is_ready(), c1.reasons(), c1.states()["c3"]) == (True, ["node_away"], "down")
    c1.api.refused(503, "GET", "health/checks/node-is-quorum-critical")
    check_flow(c1, c2)
    together(c1, c2, c3.start())
    assert inbox.wait(2) == [b"confirmed"] * 2 and inbox.messages[1].method.redelivered
    assert is_empty(publisher, "durable")


def test_what_the_clients_of_a_dead_node_held_goes_to_others(members):
    c1, c2 = members.started(2)
    channel = c1.channel()
    channel.queue_declare("work")
    channel.basic_publish("", "work", "job")
    Inbox(c2.channel(), "work").wait(1)
    c2.kill()
    assert get_one(channel, "work").method.redelivered


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_all_nodes_start_again(members, how):
    nodes = members.started(3)
    nodes[0].api.add_user("ann")
    nodes[1].channel().exchange_declare("all", "fanout", durable=True)
    for node in nodes:
        channel = node.channel()
        channel.queue_declare(f"transient.{node.name}")
        channel.queue_declare(node.name, durable=True)
        channel.queue_bind(node.name, "all")
    channel.basic_publish("all", "", "before", PERSISTENT)
    for node in nodes:
        node.end(how)
    together(*start(*nodes))
    assert [queues(node) for node in nodes] == [["c1", "c2", "c3"]] * 3
    channel = nodes[1].connect(credentials=pika.PlainCredentials("ann", "secret")).channel()
    channel.basic_publish("all", "", "after")
    assert [get_bodies(channel, node.name, 2) for node in nodes] == [[b"before", b"after"]] * 3


def test_a_node_that_is_cut_off_stops_publishers_and_is_not_ready(members):
    c1, *others = members.started(3)
    publisher, consumer, blocked = c1.channel(confirms=False), c1.channel(), []
    publisher.connection.add_on_connection_blocked_callback(lambda _, frame: blocked.append(frame.method.reason))
    consumer.queue_declare("local")
    consumer.basic_publish("", "local", "before")
    for node in others:
        node.pause()
    until(lambda: not c1.is_ready(), "it is not ready")
    assert "cut_off" in c1.reasons() and c1.metrics()["fairlead_cluster_cut_off"] == 1
    publisher.basic_publish("", "local", "during")
    assert pump_until(publisher.connection, lambda: blocked) == ["cut off from the cluster"]
    consumer = c1.channel()
    assert get_one(consumer, "local").body == b"before" and is_empty(consumer, "local")
    for node in others:
        node.process.send_signal(signal.SIGCONT)
    assert get_one(consumer, "local").body == b"during"


# On a busy machine, the short timeout also hits healthy nodes. The cluster simulation has this on a simulated clock.
@pytest.mark.long
def test_a_node_that_hangs_is_given_up_and_begins_anew(members):
    c1, c2, c3 = members.started(3, node_timeout="3 s")
    owner = c3.channel()
    owner.queue_declare("own", exclusive=True)
    c3.pause()
    until(lambda: queues(c1) == [], "its queue is gone")
    check_flow(c1, c2)
    c3.process.send_signal(signal.SIGCONT)
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker):
        pump_until(owner.connection, lambda: False)
    together(c1, c2, c3)
    check_flow(c1, c3)


def test_a_node_joins_and_is_forgotten(members):
    c1, c2 = members.started(2, replicate="none")
    c3 = members.one("c3", {**c1.section["peers"], "c3": free_address()}, replicate="none")
    together(c1, c2, c3.start())
    check_flow(c3, c2)
    c3.channel().queue_declare("kept", durable=True)
    c3.terminate()
    until(lambda: c1.states()["c3"] == "down", "it is down")
    assert "removed node" in c1.ctl("forget", "c3")
    until(lambda: list(c2.states()) == ["c1", "c2"], "it is no member")
    with channel_refused(404):
        depth(c2.channel(), "kept")
    assert queues(c2) == []
    c3.spawn()
    assert c3.ended() == 1
    assert "node c3 was removed from the cluster" in c3.log()
    # `members` fails a test in whose logs a node ends by itself.
    c3.log_path.unlink()


def test_the_founders_of_a_grown_cluster_are_replaced_with_the_peers_that_it_names(members):
    c1, c2 = members.started(2, replicate="none")
    peers = {**c1.section["peers"], "c3": free_address()}
    c3 = members.one("c3", peers, replicate="none")
    together(c1, c2, c3.start())
    c1.logs("cluster.peers lacks the members c3", json.dumps(peers))
    assert json.dumps(peers) in c1.ctl("status") and "cluster.peers" not in c3.ctl("status")
    c1.channel().queue_declare("kept", durable=True)
    c1.kill()
    c2.kill()
    until(lambda: list(c3.states().values()).count("up") == 1, "it misses the others")
    assert "such as --redeclare" in c3.ctl("forget", "c1", "--lost", "--redeclare", code=1)
    output = c3.ctl("forget", "c2", "--lost", "--redeclare")
    assert 'removed nodes ["c1", "c2"]' in output and "are undone" in output and json.dumps(peers) in output
    c1, c2, _ = together(*(members.one(name, peers, replicate="none").start() for name in ("c1", "c2")), c3)
    assert c1.status()["cluster"] == c3.status()["cluster"] and depth(c2.channel(), "kept") == 0


def test_the_last_of_two_goes_on_when_told_that_the_other_is_lost(members):
    c1, c2 = members.started(2)
    c2.kill()
    until(lambda: "no_majority" in c1.reasons(), "it misses the other")
    c1.ctl("forget", "c2", "--lost")
    check_flow(c1, c1)


@pytest.mark.long
def test_without_a_majority_declarations_and_clients_of_a_new_process_are_refused_by_name(members):
    c1, c2 = members.started(2)
    c2.kill()
    with pytest.raises(pika.exceptions.AMQPError, match="majority"):
        c1.channel().queue_declare("new")
    c1.restart(signal.SIGKILL)
    with pytest.raises(pika.exceptions.AMQPError, match="cluster"):
        c1.connect()
