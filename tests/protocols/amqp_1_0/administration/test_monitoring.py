"""What operators see of AMQP 1.0 clients, and how they disconnect them."""

import re

from proton import Delivery, Message, symbol

from protocols.amqp_1_0.administration.checks import FORCED, ORDERS, ending, refusal
from protocols.amqp_1_0.administration.wire import WebSocket
from protocols.amqp_1_0.peer import Transaction
from support.waiting import until


def test_sessions_and_links_are_listed_as_channels_and_consumers(secured, tenant, name):
    def channels():
        return secured.admin("GET", "vhosts", name, "channels")

    peer = tenant(container="billing-1", properties={symbol("connection_name"): "billing"})
    peer.publish(ORDERS, 1)
    Transaction(peer.coordinator())
    receiver = peer.receiver(ORDERS, "invoices", peer.begin())
    receiver.receive()
    until(lambda: [(it["consumer_count"], it["messages_unacknowledged"]) for it in channels()] == [(0, 0), (1, 1)], "both sessions")
    expected = {"protocol": "AMQP 1.0", "vhost": name, "channels": 2, "user_provided_name": "billing", "state": "running"}
    connection = secured.connection_of(name)
    assert {key: connection[key] for key in expected} == expected
    assert "billing-1" in connection["client_properties"].values() and connection["container_id"] == "billing-1"
    [consumer] = secured.admin("GET", "consumers", name)
    assert (consumer["consumer_tag"], consumer["queue"]["name"], consumer["ack_required"]) == ("invoices", "orders", True)
    assert secured.admin("GET", "channels", consumer["channel_details"]["name"])["messages_unacknowledged"] == 1
    peer.end(receiver.link.session)
    until(lambda: len(channels()) == 1 and not secured.admin("GET", "consumers", name), "the end of the session")


def test_an_operator_closes_a_connection(secured, tenant, name):
    peer = tenant()
    secured.admin("DELETE", "connections", secured.connection_of(name)["name"])
    assert ending(peer) == ("connection", FORCED)
    peer = tenant()
    secured.admin("DELETE", "vhosts", name)
    assert ending(peer) == ("connection", FORCED)


def test_the_health_check_knows_the_protocol(secured):
    assert secured.admin("GET", "health", "checks", "protocol-listener", "amqp10")["status"] == "ok"


def test_metrics_and_the_log_count_the_traffic(start, log_in):
    node = start()
    refusal(log_in, node.port, password="wrong")
    peer = log_in(node.port)
    peer.publish("orders", "a", "bb", "ccc", "dddd")
    outcomes = (Delivery.ACCEPTED, Delivery.REJECTED, Delivery.RELEASED, Delivery.MODIFIED)
    for received, outcome in zip(peer.receiver(ORDERS).drain(), outcomes, strict=True):
        received.settle(outcome)
    Transaction(peer.coordinator()).commit()
    peer.close()
    node.logged("connection opened", user="admin", vhost="/")
    node.logged("connection closed by its client")
    expected = {
        "messages_published": 4,
        "messages_published_bytes": 10,
        "publishes_confirmed": 4,
        "deliveries_acknowledged_mode": 4,
        "settlements_accepted": 1,
        "settlements_rejected": 1,
        "settlements_released": 2,
        "logins_refused": 1,
        "connections_opened": 2,
        "channels_opened": 1,
        "channels_closed": 1,
    }
    counters = dict(re.findall(r"^fairlead_(\w+)_total (\d+)$", node.request("GET", "/metrics")[1].decode(), re.MULTILINE))
    assert {key: int(counters[key]) for key in expected} == expected


def test_a_shutdown_closes_connections_without_failing_deliveries(start, log_in):
    node = start()
    peers = [log_in(node.port), log_in(node.http_port, wrap=WebSocket)]
    peers[0].publish("orders", Message(1, durable=True), Message(2, durable=True))
    for peer in peers:
        peer.receiver(ORDERS).receive()
    node.process.terminate()
    # Neither client answers the close, which must not delay the shutdown until `timeouts.drain`.
    assert [ending(peer) for peer in peers] == [("connection", FORCED)] * 2
    assert node.ended() == 0 and not node.lines("drain timed out")
    returned = log_in(node.start().port).receiver(ORDERS).drain()
    assert [(it.message.body, it.message.delivery_count) for it in returned] == [(1, 0), (2, 0)]
