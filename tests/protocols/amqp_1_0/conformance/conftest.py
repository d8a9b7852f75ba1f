"""The tests of this directory use only the shared broker, so they also run against a cluster."""

import pytest


@pytest.fixture
def exchange(api, name):
    """The name of a direct exchange without bindings."""
    api.put(f"exchanges/%2F/{name}-exchange", type="direct", durable=True)
    return f"{name}-exchange"


@pytest.fixture
def full_queue(peer, make_queue, name):
    """The address of a queue that holds the message "first" and rejects further ones."""
    address = make_queue(f"{name}-full", max_length=1, overflow="reject-publish")
    peer.publish(address, "first")
    return address


@pytest.fixture
def dead_lettering(make_queue, name):
    """The addresses of the queue `name` and of its dead-letter queue."""
    return make_queue(name, dead_letter_exchange="", dead_letter_routing_key=f"{name}-dead"), make_queue(f"{name}-dead")
