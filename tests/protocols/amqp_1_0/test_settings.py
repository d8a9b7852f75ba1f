"""Client behaviour that depends on the configuration or the state of a whole broker."""

import base64
import hashlib

import pytest

from protocols.amqp_1_0.conformance.checks import metric, refused
from protocols.amqp_1_0.peer import Closed
from support.client import Client
from support.node import OPEN


def test_the_creation_of_queues_can_be_turned_off(make_node, connect):
    node = make_node("amqp_1_0: {create_queues: false}").start()
    peer = connect(node)
    for address in ("orders", "queue://orders", "/queue/orders", "news::orders"):
        for attach in (peer.sender, peer.receiver):
            with refused("amqp:not-found"):
                attach(address)
    Client(node).put("queues/%2F/orders")
    peer.publish("orders", "hello")
    peer.receiver("topic://news")
    peer.receiver(dynamic=True)


def test_only_the_creation_of_a_queue_needs_the_configure_permission(connect, api, queue, name):
    api.add_user(name, configure="^$")
    peer = connect(user=name, password="secret")
    peer.publish(name, "hello")
    assert peer.take(f"queue://{name}") == ["hello"]
    with refused("amqp:unauthorized-access"):
        peer.sender(f"{name}-new")


def test_the_product_name_is_configurable(make_node, connect):
    assert connect(make_node("listeners: {product: Fairlead}").start()).connection.remote_properties["product"] == "Fairlead"


def test_sasl_may_be_skipped_only_if_no_login_is_required(make_node, connect):
    connect(make_node(OPEN).start(), mechanisms=None).publish("orders", "hello")
    with pytest.raises(Closed, match="SASL"):
        connect(mechanisms=None)


def test_jms_logs_in_with_an_imported_password_hash(node, jvm, name):
    imported = base64.b64encode(b"salt" + hashlib.sha256(b"salt" + b"secret").digest()).decode()
    api = Client(node)
    api.put(f"users/{name}", password_hash=imported, hashing_algorithm="rabbit_password_hashing_sha256", tags="")
    api.put(f"permissions/%2F/{name}", configure=".*", write=".*", read=".*")
    jvm.run("JmsSteps.logInAsNamedUser", node, name)


def test_attaching_to_an_existing_queue_writes_nothing(node, connect):
    peer = connect(node)
    peer.sender("queue://orders").close()
    before = metric(node, "journal_written_bytes")
    for _ in range(50):
        peer.sender("queue://orders").close()
    # An idle journal writes one empty batch of 48 bytes after the declaration.
    assert metric(node, "journal_written_bytes") - before in (0, 48)
