"""A client that does not acknowledge gets every message while its own node stays up, whatever happens to the queue's node."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from cluster.members import start, together
from cluster.network import Network, inside
from cluster.replicas import are_current, are_led_as_preferred, leader_of
from protocols.stomp.wire import Stomp
from support import provided
from support.mqtt import PUBLISH, Mqtt
from support.node import binary
from support.publishing import PERSISTENT, publish_numbers
from support.qpid_clients import Qpid
from support.steps import Inbox, depth, get_one
from support.waiting import TIMEOUT, until

LOCAL = {"x-quorum-initial-group-size": 1}
COUNT = 20


def is_drained(node, queue):
    return json.loads(node.fetch(f"/api/queues/%2F/{queue}")[1])["messages"] == 0


@pytest.mark.parametrize("kind", [LOCAL, {}], ids=["local", "replicated"])
def test_limits_on_unacknowledged_messages_do_not_apply_and_nothing_is_repeated(members, kind):
    home, other, _ = members.started(3)
    publisher, channel = home.channel(), other.channel()
    publisher.queue_declare("q", durable=True, arguments={"x-max-unacked": 1, **kind})
    publisher.basic_publish("", "q", b"held", PERSISTENT)
    channel.basic_qos(prefetch_count=1, global_qos=True)
    assert Inbox(channel, "q").wait(1) == [b"held"]

    inbox = Inbox(channel, "q", auto_ack=True)
    assert inbox.wait(len(sent := publish_numbers(publisher, "q", range(COUNT)))) == sent
    channel.connection.close()
    assert get_one(other.channel(), "q").body == b"held"
    assert depth(publisher, "q") == 0
    until(lambda: is_drained(home, "q"), "no message waits for a receipt")


def subscribe_everywhere(clients, host):
    """Subscribes to one queue per protocol. Returns, by queue, a function that waits for a number of bodies."""
    from proton import Link

    from protocols.amqp_1_0.peer import Peer

    inbox = Inbox(host.channel(), "amqp-0-9-1", auto_ack=True)
    with inside(host.namespace):
        qpid = Qpid(host.port)
        clients.callback(qpid.close)
        qpid.listen("amqp-0-10")
        peer = clients.enter_context(Peer(host.port))
        receiver = peer.receiver("amqp-1-0", link={"snd_settle_mode": Link.SND_SETTLED}, credit=10 * COUNT)
        stomp = Stomp(clients.enter_context(socket.create_connection(("127.0.0.1", host.port), TIMEOUT)))
        stomp.log_in().subscribe("/amq/queue/stomp", {"ack": "auto"})
        device = clients.enter_context(Mqtt(host.port))
        assert device.connect("device", stored=True).reason == 0
    peer.round_trip()
    return {
        "amqp-0-9-1": inbox.wait,
        "amqp-0-10": lambda count: [body.encode() for body in qpid.heard(count)],
        "amqp-1-0": lambda count: [receiver.receive().message.body for _ in range(count)],
        "stomp": stomp.bodies,
        "mqtt-subscription-deviceqos1": lambda count: [device.expect(PUBLISH).payload for _ in range(count)],
    }


def three_hosts(network, members):
    hosts = together(*start(*network.hosts(members, 3)))
    until(lambda: are_current(hosts) and are_led_as_preferred(hosts[0]), "the groups have their leaders", pause=0.1)
    return hosts


def wait_for_end_of_link(host, other):
    until(lambda: not any(node["linked"] for node in host.status()["nodes"] if node["name"] == other.name), "the link has ended", pause=0.1)


@pytest.mark.long
def test_each_protocol_gets_the_deliveries_that_a_failed_leader_had_sent(members):
    with Network() as network, ExitStack() as clients:
        leader, reader, writer = three_hosts(network, members)
        for queue in ("amqp-0-9-1", "amqp-0-10", "amqp-1-0", "stomp", "get"):
            leader.channel().queue_declare(queue, durable=True)
        with inside(leader.namespace), Mqtt(leader.port) as device:
            device.connect("device", stored=True)
            device.subscribe("readings", qos=0)
            device.disconnect()
        consumers, publisher, getter = subscribe_everywhere(clients, reader), writer.channel(), reader.channel()
        assert {leader_of(writer, queue) for queue in [*consumers, "get"]} == {leader.name}
        sent = publish_numbers(publisher, "get", range(COUNT))
        assert depth(getter, "get") == COUNT

        # The leader still gets the reader's requests, but its deliveries are lost.
        reader.cut(leader)
        got = clients.enter_context(ThreadPoolExecutor()).submit(get_one, getter, "get")
        for queue in consumers:
            exchange, key = ("amq.topic", "readings") if queue.startswith("mqtt") else ("", queue)
            for body in sent:
                publisher.basic_publish(exchange, key, body, PERSISTENT)
        leader.kill()

        assert {queue: receive(COUNT) for queue, receive in consumers.items()} == dict.fromkeys(consumers, sent)
        assert [got.result().body, *(get_one(getter, "get").body for _ in range(COUNT - 1))] == sent


@pytest.mark.long
@pytest.mark.parametrize("kind", [LOCAL, {}], ids=["local", "replicated"])
def test_a_cut_link_to_the_queues_node_loses_nothing(members, kind):
    with Network() as network:
        home, reader, writer = three_hosts(network, members)
        home.channel().queue_declare("q", durable=True, arguments=kind)
        inbox, publisher = Inbox(reader.channel(), "q", auto_ack=True), writer.channel()
        reader.cut(home)
        sent = publish_numbers(publisher, "q", range(COUNT))
        wait_for_end_of_link(home, reader)
        reader.mend()
        inbox.wait(COUNT)
        assert inbox.settled() == sent


@pytest.mark.long
def test_a_consumer_from_before_an_upgrade_is_protected_after_it(members):
    with Network() as network:
        home, reader, last = hosts = network.hosts(members, 3)
        last.binary = provided("RC_1_FAIRLEAD")
        together(*start(*hosts))
        publisher = home.channel()
        publisher.queue_declare("q", durable=True, arguments=LOCAL)
        inbox = Inbox(reader.channel(), "q", auto_ack=True)
        sent = publish_numbers(publisher, "q", [0])
        assert (inbox.wait(1), home.status()["cluster_format"]) == (sent, 16)

        last.terminate()
        last.binary = binary()
        last.start()
        until(lambda: home.status()["cluster_format"] > 16, "the cluster has switched", pause=0.1)
        sent += publish_numbers(publisher, "q", [1])
        assert inbox.wait(2) == sent
        until(lambda: is_drained(home, "q"), "the queue is empty")
        reader.cut(home)
        sent += publish_numbers(publisher, "q", range(2, COUNT))
        wait_for_end_of_link(home, reader)
        reader.mend()
        assert inbox.wait(COUNT) == sent
