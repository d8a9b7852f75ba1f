"""Fixtures: a broker, and clients of both protocols that send to its queues and receive from them."""

from pathlib import Path

import pytest

from protocols.crossing.clients import Jms, Messaging, Pika
from support import java
from support.node import OPEN, Nodes

HERE = Path(__file__).parent


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    """A broker that lets everybody in."""
    with Nodes(tmp_path_factory.mktemp("node")) as nodes:
        yield nodes.make(OPEN).start()


@pytest.fixture(scope="session")
def messaging(node):
    client = Messaging(node.port)
    yield client
    client.close()


@pytest.fixture(scope="session")
def jms(node, tmp_path_factory):
    class_path = java.compiled(HERE, tmp_path_factory.mktemp("classes"))
    client = Jms(java.command(class_path, "Crossing"), node.port)
    yield client
    client.close()


@pytest.fixture
def today(node):
    client = Pika(node.channel())
    yield client
    client.channel.connection.close()


@pytest.fixture
def queue(node):
    """A queue for this test."""
    channel = node.channel()
    name = channel.queue_declare("").method.queue
    yield name
    channel.queue_delete(name)
    channel.connection.close()
