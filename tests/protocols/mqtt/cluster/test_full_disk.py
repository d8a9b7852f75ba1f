"""Stored sessions drain a disk that has no room for publishes."""

import pytest

from cluster.members import start, together
from cluster.replicas import are_current
from cluster.small_volumes import on_small_volume
from protocols.mqtt.steps import Clients
from shop.deployments import SingleNode
from support.mqtt import PUBREC, Mqtt
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]


def publish_and_leave(node, size):
    """The disk alarm blocks a connection only after its first publish. Returns whether the message was accepted."""
    with Mqtt(node.port) as client:
        assert client.connect().reason == 0
        client.send(client.encode.publish("backlog", bytes(size), 2, id=1))
        return client.expect(PUBREC).reason == 0


def publish_until_refused(node):
    """Publishes until even the smallest message is refused. Returns the number of accepted messages."""
    accepted = 0
    for size in 1_000_000, 100_000, 10_000, 1000, 0:
        while publish_and_leave(node, size):
            accepted += 1
    return accepted


@pytest.mark.parametrize("count", [1, 3])
def test_a_session_with_qos_2_drains_a_full_disk(members, count):
    nodes = members.planned(3) if count == 3 else [members.make(kind=SingleNode)]
    for node in nodes:
        on_small_volume(node, 128).settings["mqtt"] = {"queue_bytes": "1 GiB"}
    start(*nodes)
    if count == 3:
        until(lambda: are_current(together(*nodes)), "the groups are founded")
    with Clients(nodes[0].port) as connect:
        connect.subscriber("backlog", client_id="device", qos=2, stored=True).disconnect()
        waiting = 0
        # The journal may regain a little room by itself, so the disk is filled before each connection.
        for node in (nodes * 3)[:3]:
            waiting += publish_until_refused(node) - 1
            device = connect("device", to=node.port, stored=True, receive_maximum=1)
            assert device.receive().qos == 2
            device.disconnect()
        device = connect("device", stored=True)
        for _ in range(waiting):
            device.receive()
        until(lambda: publish_and_leave(nodes[0], 100_000), "room for publishes", deadline=120, pause=0.5)
