"""Fixtures: a SeaweedFS server, a location in its bucket, and a broker with messages."""

import itertools

import pytest

from cluster.members import PORTS, is_free
from storage.object_storage.servers import BUCKET, SETTINGS, add_orders
from support.backups import Backups
from support.seaweed import OPEN_BUCKET, PORT_COUNT, Seaweed

PREFIXES = itertools.count()


@pytest.fixture(scope="session")
def seaweed(tmp_path_factory):
    with Seaweed(tmp_path_factory.mktemp("seaweed"), list(itertools.islice(filter(is_free, PORTS), PORT_COUNT))) as server:
        server.create_bucket(BUCKET)
        server.create_bucket(OPEN_BUCKET)
        yield server


@pytest.fixture
def backups(seaweed):
    """An empty location in the bucket."""
    return Backups(f"s3://{BUCKET}/test {next(PREFIXES)}/mq", seaweed.variables())


@pytest.fixture
def broker(make_node):
    """A broker whose queue `orders` has `BODIES`."""
    return add_orders(make_node(SETTINGS).start())
