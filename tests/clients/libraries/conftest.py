"""A broker for each test."""

import pytest


@pytest.fixture
def node(node):
    """The broker keeps its port across restarts, because these clients reconnect by themselves."""
    node.amqp = f"127.0.0.1:{node.port}"
    return node
