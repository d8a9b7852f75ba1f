"""A receiver for each test, and a broker that sends to it."""

import json

import pytest

from operations.traces.receiver import Receiver


@pytest.fixture
def receiver():
    with Receiver() as receiver:
        yield receiver
        receiver.shutdown()


@pytest.fixture
def start(make_node, receiver):
    """Starts the broker with these settings of `traces`. It has the durable queue `orders`."""
    node = make_node()

    def start(level="info", **traces):
        traces.setdefault("endpoint", f"http://127.0.0.1:{receiver.server_port}")
        node.configure(json.dumps({"traces": traces, "logging": {"level": level}}))
        node.start().channel().queue_declare("orders", durable=True)
        return node

    return start
