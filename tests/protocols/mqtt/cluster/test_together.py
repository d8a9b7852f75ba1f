"""Clients on different nodes of a healthy cluster."""

import itertools
import random

import pytest

from cluster.members import Members, start, together
from protocols.mqtt.brokers import ClusterNode
from protocols.mqtt.conformance.statements import each_kind_of_session
from protocols.mqtt.steps import (
    collect,
    drain_full_virtual_host,
    fill_session_before_delay_ends,
    numbered,
    publish_all,
    queue_of,
    survivors_of_fight,
    unique,
)
from support.mqtt import PUBACK, PUBLISH, PUBREC, SUBACK
from support.steps import consumers
from support.waiting import until


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("cluster")) as members:
        yield members.started(3, kind=ClusterNode)


@pytest.fixture
def server(nodes):
    return nodes[0]


@each_kind_of_session
def test_subscribers_on_all_nodes_get_what_any_node_accepts(connect, nodes, name, stored):
    subscribers = [connect.subscriber(f"{name}/+", to=node, qos=2, stored=stored) for node in nodes]
    for publisher, qos in itertools.product([connect(to=node, stored=stored) for node in nodes], range(3)):
        assert not publisher.publish(f"{name}/v1.0", "value", qos, user_properties=[("a", "1"), ("a", "2")])
        for message in [it.receive() for it in subscribers]:
            assert (message.topic, message.qos, message.properties) == (f"{name}/v1.0", qos, {"user_properties": [("a", "1"), ("a", "2")]})
    assert not any(it.payloads() for it in subscribers)


@each_kind_of_session
def test_the_filters_of_a_packet_take_one_proposal_and_apply_on_all_nodes(connect, nodes, name, stored):
    def proposals():
        return sum(node.metrics()["fairlead_metadata_proposals_total"] for node in nodes)

    def takes_one_proposal():
        topics = [f"{name}/{unique()}" for _ in nodes]
        client, before = connect(stored=stored), proposals()
        assert client.subscribe((topics[0], 2), *topics) == [2, 1, 1, 1]
        assert [it.publish(topic) for it, topic in zip(publishers, topics, strict=True)] == [0, 0, 0]
        assert {client.receive().topic for _ in topics} == set(topics)
        assert (client.subscribe(*topics, qos=0), client.unsubscribe(*topics)) == ([0, 0, 0], [0, 0, 0])
        assert [it.publish(topic) for it, topic in zip(publishers, topics, strict=True)] == [0x10] * 3
        return proposals() - before == 3

    publishers = [connect(to=node) for node in nodes]
    # The nodes also make proposals to delete the queues of earlier tests.
    until(takes_one_proposal, "one proposal for each packet", pause=0.2)


def test_an_amqp_consumer_on_another_node_gets_a_message(connect, nodes, name):
    with nodes[1].connect() as connection:
        channel = connection.channel()
        channel.queue_declare(name, durable=True)
        channel.queue_bind(name, "amq.topic", f"{name}.*")
        assert connect().publish(f"{name}/a", "value", content_type="text/plain") == 0
        _, properties, body = channel.basic_get(name, auto_ack=True)
    assert (properties.content_type, body) == ("text/plain", b"value")


@each_kind_of_session
def test_a_connection_on_another_node_takes_over_after_the_will(connect, nodes, name, stored):
    watcher, client = connect.subscriber(name), connect(name, stored=stored, will={"topic": name})
    for node in (*nodes[1:], nodes[0]):
        previous, client = client, connect(name, to=node, stored=stored, will={"topic": name})
        assert client.connack.session_present == stored
        assert watcher.payloads() == [b"gone"]
        assert previous.ending() == 0x8E


def test_a_takeover_moves_the_messages_in_flight(connect, nodes, name):
    first = connect.subscriber(name, client_id=name, qos=2, stored=True)
    first.send(first.encode.publish(name, "once", qos=2, id=7))
    first.expect(PUBREC)
    sent = first.expect(PUBLISH)
    second = connect(name, to=nodes[1], stored=True)
    assert second.publish(name, "once", qos=2, id=7, dup=True) == 0
    assert [(it.id, it.payload, it.dup) for it in second.drain()] == [(sent.id, b"once", True)]


def test_qos_2_works_between_nodes_without_replicated_queues(members, connect, name):
    first, second = members.started(2, kind=ClusterNode)
    connect.subscriber(name, client_id="reader", to=second, qos=2, stored=True).disconnect()
    connect("writer", to=first, stored=True).disconnect()
    # The first use of QoS 2 creates each ledger on another node than its session's queue.
    for writer, reader in ((second, first), (first, second), (first, first)):
        assert connect("writer", to=writer, stored=True).publish(name, "once", qos=2) == 0
        assert [(it.payload, it.qos) for it in connect("reader", to=reader, stored=True).drain()] == [(b"once", 2)]


def test_a_clean_start_on_another_node_ends_a_stored_session(connect, nodes, name):
    first = connect.subscriber(name, client_id=name, stored=True)
    second = connect(name, to=nodes[1])
    assert first.ending() == 0x8E
    assert second.publish(name) == 0x10
    assert not connect(name, to=nodes[2], stored=True).connack.session_present


@each_kind_of_session
def test_simultaneous_connections_on_all_nodes_leave_one(connect, nodes, name, stored):
    assert len(survivors_of_fight(connect, nodes, name, stored)) == 1


def test_a_group_spans_nodes_and_skips_its_offline_member(connect, nodes, name):
    offline, *members = (connect.subscriber(f"$share/group/{name}", to=node, stored=True) for node in nodes)
    offline.disconnect()
    publish_all(connect(), name, numbered(10))
    assert sorted(collect(members, 10)) == numbered(10)


@each_kind_of_session
def test_subscribers_that_race_with_retained_publishes_end_with_the_newest_value(connect, nodes, name, stored):
    publishers, subscribers = [connect(to=node) for node in nodes], [connect(to=node, stored=stored) for node in nodes]
    topics = [f"{name}/{number}" for number in range(12)]
    for topic, publisher in zip(topics, itertools.cycle(publishers)):
        # The subscriptions begin at different points among the publishes, of which only one is awaited.
        steps = [(publisher, publisher.encode.publish(topic, str(id), retain=True, id=id)) for id in range(1, 6)]
        for subscriber in subscribers:
            steps.insert(random.randrange(len(steps) + 1), (subscriber, subscriber.encode.subscribe(topic)))
        awaited = random.randrange(1, 6)
        for client, packet in steps:
            client.send(packet)
            if client is publisher and packet.endswith(str(awaited).encode()):
                publisher.expect(PUBACK, id=awaited)
        assert all(publisher.expect(PUBACK).reason < 0x80 for _ in range(4))
        assert [it.expect(SUBACK).reasons for it in subscribers] == [[1]] * 3
    for subscriber in subscribers:
        assert {it.topic: it.payload for it in subscriber.drain()} == dict.fromkeys(topics, b"5")


@pytest.mark.extended
def test_each_node_refuses_delayed_retained_messages_beyond_the_limit(members, connect):
    nodes, delay = members.planned(3, kind=ClusterNode), [("x-opt-delivery-delay", "86400000")]
    for node in nodes:
        node.settings["mqtt"] = {"retained_bytes": "64 KiB"}
    clients = [connect(to=node) for node in together(*start(*nodes))]
    assert [clients[0].publish("a", bytes(20_000), retain=True, user_properties=delay) for _ in range(3)] == [0] * 3
    for client in clients:
        until(lambda client=client: client.publish("a", bytes(20_000), retain=True, user_properties=delay) == 0x97, "the refusal", pause=0.2)


@pytest.mark.long
def test_a_login_that_is_revoked_during_connect_keeps_the_stored_filters(connect, nodes, name):
    """Each shared filter waits for other nodes while it is resumed, so some revocations arrive between two filters."""
    api, permission, login = nodes[0].api, f"permissions/%2F/{name}", {"user": name, "password": name, "stored": True}
    filters, channel = [f"$share/group/{name}/{number}" for number in range(30)], nodes[1].channel()
    api.put(f"users/{name}", password=name, tags="")
    api.put(permission, configure=".*", write=".*", read=".*")
    connect.subscriber(*filters, client_id=name, **login).disconnect()
    for node in nodes * 4:
        until(lambda: not consumers(channel, queue_of(name)), "the end of the previous connection")
        client = connect.dial(node)
        client.send(client.encode.connect(name, **login))
        until(lambda: consumers(channel, queue_of(name)), "the consumer of the session", pause=0.001)
        api.delete(permission)
        client.ending()
        api.put(permission, configure=".*", write=".*", read=".*")
    assert connect(name, **login).unsubscribe(*filters) == [0] * len(filters)


def test_a_delayed_retained_message_reaches_full_sessions_on_all_nodes(connect, nodes):
    fill_session_before_delay_ends(connect, nodes)


def test_a_session_with_qos_2_drains_a_full_virtual_host_through_any_node(connect, nodes):
    drain_full_virtual_host(connect, nodes)
