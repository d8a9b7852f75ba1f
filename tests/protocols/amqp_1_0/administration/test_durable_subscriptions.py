"""Durable subscriptions of users with few permissions, and across changes of the configuration."""

import json

import pytest
from proton import Message

from protocols.amqp_1_0.conformance.checks import refused
from protocols.amqp_1_0.peer import DURABLE, Management


def read(peer, address):
    try:
        return peer.receiver(address, "s", **DURABLE).take()
    finally:
        peer.close()


@pytest.mark.parametrize("missing", ["topic", "configure", "write", "read"])
def test_a_refused_link_leaves_the_subscription_as_it_was(secured, tenant, name, missing):
    read(tenant(container="c"), "topic://ok1")
    tenant().publish("topic://ok1", 1, 2, 3)
    if missing == "topic":
        secured.admin("PUT", "topic-permissions", name, name, exchange="amq.topic", write=".*", read="^ok")
    else:
        secured.permit(name, name, **{missing: "^amq"})
    with refused("amqp:unauthorized-access"):
        read(tenant(container="c"), "topic://secret")
    secured.permit(name, name)
    tenant().publish("topic://secret", 4)
    assert read(tenant(container="c"), "topic://ok1") == [1, 2, 3]


def test_a_subscription_does_not_follow_an_exchange_that_its_user_may_not_read(secured, tenant, name):
    secured.permit(name, name, read="^(amq|subscription)")
    read(tenant(container="c"), "topic://salaries")
    assert "access to exchange 'salaries'" not in secured.log()
    tenant().publish("topic://salaries", "public")
    binding = {"source": "amq.topic", "destination_queue": "orders", "binding_key": "salaries", "arguments": {"x-follows-exchange": "salaries"}}
    assert Management(tenant())("POST", "/bindings", binding)[0] == 403
    secured.admin("PUT", "exchanges", name, "salaries", type="fanout")
    tenant().publish("topic://salaries", "secret")
    with refused("amqp:unauthorized-access"):
        read(tenant(container="c"), "topic://salaries")
    assert read(tenant(container="c"), "/topic/salaries") == ["public"]


def test_a_subscription_follows_a_configured_exchange_across_restarts(node, connect):
    read(connect(node, container="c"), "topic://orders")
    node.configure(json.dumps({"topology": {"exchanges": [{"name": "orders", "type": "fanout"}]}}))
    for number in (1, 2):
        node.kill()
        connect(node.start()).publish("topic://orders", Message(body=number, durable=True))
    assert read(connect(node, container="c"), "topic://orders") == [1, 2]
