"""Connects the shop of tests/shop to a BrokerCluster."""

from contextlib import contextmanager
from types import SimpleNamespace

from operations.bridges.parts import Relay
from support.client import Client

REMOTE_GUEST = {"authentication": {"guest_from_anywhere": True}}


@contextmanager
def deployment(broker):
    """The shop's clients connect to loopback as `guest`, so a relay leads them to the Service."""
    assert broker.http("PUT", "users", "guest", body={"password": "guest", "tags": "administrator"})[0] < 300
    assert broker.http("PUT", "permissions", "/", "guest", body=dict.fromkeys(("configure", "write", "read"), ".*"))[0] < 300
    address = broker.namespace.address(broker.name)
    with Relay(5672, address) as relay:
        node = SimpleNamespace(port=relay.port, http=f"http://{address}:15672")
        yield SimpleNamespace(node=node, nodes=[node], api=Client(node))
