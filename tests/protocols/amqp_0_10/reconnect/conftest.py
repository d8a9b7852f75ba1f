"""Fixtures: a broker, and proxies in front of it that cut connections."""

import pytest

from protocols.amqp_0_10.reconnect.cutting_proxy import CuttingProxy
from support.node import OPEN


@pytest.fixture(scope="session")
def configuration():
    return OPEN


@pytest.fixture
def cutting(node):
    """Makes proxies that cut their first connections, so many of them."""
    proxies = []

    def cut(seed, cuts, least, spread):
        proxies.append(CuttingProxy(node.port, seed, cuts, least, spread))
        return proxies[-1]

    yield cut
    for proxy in proxies:
        proxy.close()
