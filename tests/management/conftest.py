"""Fixtures: a broker, and a client of its HTTP API."""

import pytest
from client import Client
from node import Node


@pytest.fixture
def node(tmp_path):
    """A broker that a test has for itself."""
    with Node(tmp_path / "node", "journal: {segment_size: 8 MiB}\n") as node:
        yield node
        assert "panicked" not in node.log()


@pytest.fixture
def api(node):
    """A client that is logged in as the administrator `guest`."""
    return Client(node)
