"""Stored sessions in a cluster that does not replicate its queues."""

from protocols.mqtt.brokers import ClusterNode
from protocols.mqtt.steps import Clients, queue_of
from support.client import Client
from support.mqtt import PUBLISH, PUBREL


def test_the_ledger_of_qos_2_is_stored_with_its_session(members, name):
    first, second = members.started(2, kind=ClusterNode)
    with Clients(second) as connect:
        connect.subscriber(name, client_id=name, qos=2, stored=True, to=first).disconnect()
        connect().publish(name, "once", qos=2)
        sent = connect(name, stored=True).expect(PUBLISH)
        nodes = {it["name"]: it["node"] for it in Client(first).get("queues")}
        assert nodes[f"mqtt-subscription-{name}qos2"] == nodes[queue_of(name)]
        # A PUBREL before the repetition would make the client take it for a new message.
        client = connect(name, stored=True)
        assert client.expect(PUBLISH).id == sent.id and PUBREL not in [it.kind for it in client.inbox]


def test_a_subscription_fails_while_the_retained_messages_are_down(members, name):
    first, second, _ = members.started(3, kind=ClusterNode, replicate="none")
    with Clients(second) as connect:
        client = connect()
        connect(to=first).publish(name, "stop", retain=True)
        first.terminate()
        client.send(client.encode.subscribe(name))
        assert client.ending() == 0x89
