"""Fixtures: a broker, and a client of its HTTP API."""

import pytest

from support.client import Client


@pytest.fixture(scope="session")
def configuration():
    return "journal: {segment_size: 8 MiB}\n"


@pytest.fixture
def api(node):
    """A client that is logged in as the administrator `guest`."""
    return Client(node)
