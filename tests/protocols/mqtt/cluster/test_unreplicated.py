"""Stored sessions in a cluster that does not replicate its queues."""

from cluster.members import start, together
from protocols.mqtt.brokers import ClusterNode
from protocols.mqtt.steps import Clients, numbered, queue_of
from support.client import Client
from support.mqtt import PUBLISH, PUBREL
from support.waiting import until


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


def test_a_session_with_qos_2_receives_during_the_alarm_of_its_node(members, name):
    first, second = members.planned(2, kind=ClusterNode)
    first.settings["memory"] = {"stop_publishers_above": "2 MiB", "spill_transient": False}
    together(*start(first, second))
    with Clients(first) as connect:
        connect.subscriber(name, client_id=name, qos=2, stored=True).disconnect()
        publisher, channel = connect(), first.channel(confirms=False)
        assert not any(publisher.publish(name, payload, qos=2) for payload in numbered(5))
        channel.queue_declare("large")
        channel.basic_publish("", "large", bytes(3 << 20))
        until(lambda: any(it["mem_alarm"] for it in second.api.get("nodes")), "the alarm")
        device = connect(name, to=second, stored=True, receive_maximum=1)
        assert [device.receive().payload for _ in range(5)] == numbered(5)
        until(lambda: is_blocked(second, name), "the blocked connection")


def is_blocked(node, client_id):
    return any(it["state"] == "blocked" for it in node.api.get("connections") if it["client_properties"].get("client_id") == client_id)


def test_a_subscription_fails_while_the_retained_messages_are_down(members, name):
    first, second, _ = members.started(3, kind=ClusterNode, replicate="none")
    with Clients(second) as connect:
        client = connect()
        connect(to=first).publish(name, "stop", retain=True)
        first.terminate()
        client.send(client.encode.subscribe(name))
        assert client.ending() == 0x89
