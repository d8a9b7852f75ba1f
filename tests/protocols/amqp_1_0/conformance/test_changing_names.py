"""Subscriptions and senders whose address changes its meaning, because an exchange is declared or deleted."""

import pytest
from proton import Described, Message

from protocols.amqp_1_0.conformance.checks import refused
from protocols.amqp_1_0.peer import DURABLE, TOPIC_BINDING, Management


@pytest.fixture
def read(connect, name):
    """Starts a durable subscriber, which takes its messages and stops."""

    def read(address, **source):
        subscriber = connect(container=name)
        bodies = subscriber.receiver(address, "s", **DURABLE, **source).take()
        subscriber.close()
        return bodies

    return read


@pytest.mark.parametrize(("kind", "key"), [("fanout", ""), ("topic", ""), ("direct", ""), ("headers", ""), ("direct", "/eu")])
def test_a_subscription_misses_nothing_while_an_exchange_comes_and_goes(peer, api, read, name, kind, key):
    topic, path = f"topic://{name}{key}", f"exchanges/%2F/{name}"
    read(topic)
    live, queue, early = peer.receiver(topic), peer.receiver(f"{name}{key}::{name}-queue"), peer.sender(topic)
    early.send(1)
    api.put(path, type=kind)
    peer.publish(topic, 2)
    assert read(topic) == [1, 2]
    early.send(3)
    peer.publish(topic, 4)
    api.delete(path)
    peer.publish(topic, 5)
    assert Management(peer)("PUT", f"/exchanges/{name}", {"type": kind})[0] == 204
    peer.publish(topic, 6)
    api.delete(path)
    assert read(topic) == [3, 4, 5, 6]
    assert live.take() == queue.take() == [1, 2, 3, 4, 5, 6]


@pytest.mark.parametrize("prefix", ["topic://", ""])
def test_a_subscription_to_an_exchange_outlives_it(peer, api, read, exchange, prefix):
    read(prefix + exchange)
    peer.publish(exchange, 1)
    api.delete(f"exchanges/%2F/{exchange}")
    peer.publish(f"topic://{exchange}", 2)
    assert read(prefix + exchange) == [1, 2]


def test_other_spellings_are_the_same_subscription(peer, api, read, name):
    read(f"topic://{name}")
    for address in (f"/topic/{name}", f"/exchanges/amq.topic/{name}", f"amq.topic/{name}", name):
        peer.publish(f"topic://{name}", address)
        assert read(address, capabilities="topic") == [address]
    peer.publish(f"/topic/{name}", "kept")
    api.put(f"exchanges/%2F/{name}", type="fanout")
    assert read(f"/topic/{name}") == ["kept"]


def test_only_another_binding_filter_replaces_a_filtered_subscription(peer, api, read, name):
    topic, everything = f"topic://{name}", {"key": Described(TOPIC_BINDING, "#")}
    read(topic, filter=everything)
    peer.publish(topic, 1)
    api.put(f"exchanges/%2F/{name}", type="direct")
    assert read(topic, filter=everything) == [1]
    peer.publish(topic, Message(body=2, subject="#"))
    assert read(topic) == []


def test_a_binding_that_is_refused_leaves_the_subscription(peer, api, read, name):
    api.put(f"exchanges/%2F/{name}-hash", type="x-consistent-hash")
    read(f"topic://{name}")
    peer.publish(f"topic://{name}", 1)
    with refused("amqp:precondition-failed"):
        read(f"/exchanges/{name}-hash/no-weight")
    assert read(f"topic://{name}") == [1]


def test_an_exchange_that_cannot_serve_the_subscribers_of_its_name_is_refused(peer, api, read, name):
    read(f"topic://{name}")
    api.refused(400, "PUT", f"exchanges/%2F/{name}", type="x-consistent-hash")
    peer.publish(f"topic://{name}", 1)
    assert read(f"topic://{name}") == [1]


def test_a_queue_from_first_use_does_not_hide_an_exchange_silently(peer, api, name):
    peer.publish(name, 1)
    api.put(f"exchanges/%2F/{name}", type="fanout")
    with refused("amqp:precondition-failed"):
        peer.sender(name)
    peer.publish(f"queue://{name}", 2)
    receiver = peer.receiver(name)
    peer.publish(name, 3)
    assert receiver.take() == [1, 2, 3]
    receiver.close()
    api.post(f"bindings/%2F/e/{name}/q/{name}")
    peer.publish(name, 4)
