"""Fixtures: a durable queue, and both ways to restart a broker."""

import signal

import pytest


@pytest.fixture
def queue(node):
    """A durable queue."""
    node.channel().queue_declare("queue", durable=True)
    return "queue"


@pytest.fixture(params=[signal.SIGTERM, signal.SIGKILL], ids=["term", "kill"])
def how(request):
    """How the broker ends."""
    return request.param
