"""The order of retained and live messages when publishers, subscribers and the owner are on different nodes."""

import pytest

from cluster.members import Members
from protocols.mqtt.brokers import ClusterNode
from support.mqtt import SUBACK


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("cluster")) as members:
        yield members.started(3, kind=ClusterNode)


@pytest.fixture
def server(nodes):
    return nodes[0]


def values_until(client, last):
    values = []
    while last not in values:
        values.append(int(client.receive().payload))
    return values


@pytest.mark.parametrize("qos", [0, 1])
def test_no_subscriber_of_a_busy_topic_sees_a_value_go_backwards(connect, nodes, name, qos):
    publisher, early, late = connect(to=nodes[1]), connect.subscriber(name, to=nodes[2]), [connect(to=node) for node in nodes * 4]
    publisher.send(*(publisher.encode.publish(name, str(id), qos, retain=id % 4 != 1, id=id) for id in range(1, 97)))
    for number, client in enumerate(late):
        client.send(client.encode.subscribe(name))
        assert values_until(early, 8 * number + 8) == list(range(8 * number + 1, 8 * number + 9))
    for client in late:
        assert client.expect(SUBACK).reasons == [1]
        values = [int(it) for it in client.payloads()]
        assert values == sorted(values) and values[-1] == 96


def test_subscribers_and_the_store_agree_on_the_last_of_two_publishers(connect, nodes, name):
    watcher, publishers = connect.subscriber(f"{name}/+"), [connect(to=node) for node in nodes[1:]]
    for id in range(1, 301):
        for number, client in enumerate(publishers):
            client.send(client.encode.publish(f"{name}/{id}", str(number), retain=True, id=id))
    live = {it.topic: it.payload for it in (watcher.receive() for _ in range(600))}
    assert {it.topic: it.payload for it in connect.subscriber(f"{name}/+").drain()} == live
