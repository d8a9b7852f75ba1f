"""A receiver for each test, and a broker that sends to it."""

import json

import pytest
from node import Node
from receiver import Receiver


@pytest.fixture
def receiver():
    with Receiver() as receiver:
        yield receiver
        receiver.shutdown()


@pytest.fixture
def start(tmp_path, receiver):
    """Starts the broker with these settings of `traces`. It has the durable queue `orders`."""
    node = Node(tmp_path / "node")

    def start(level="info", **traces):
        traces.setdefault("endpoint", f"http://127.0.0.1:{receiver.server_port}")
        node.configure(json.dumps({"traces": traces, "logging": {"level": level}}))
        node.start().channel().queue_declare("orders", durable=True)
        return node

    yield start
    node.close()
