"""Fixtures: brokers with TLS, a JSON log and the administrator `admin`, and tenants on a shared one."""

from types import SimpleNamespace

import pytest

from operations.security.broker import PASSWORD, Broker
from operations.security.issuers import Issuer
from support.certificates import Authority
from support.node import Nodes


@pytest.fixture(scope="session")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="session")
def issuer():
    return Issuer()


@pytest.fixture(scope="session")
def secured(tmp_path_factory, authority, issuer):
    """A shared broker that accepts tokens and client certificates."""
    with Nodes(tmp_path_factory.mktemp("secured")) as nodes:
        yield nodes.make(authority, kind=Broker, token_issuers=[issuer.entry()], tls={"client_authorities": authority.file}).start()


@pytest.fixture
def start(make_node, authority):
    """Starts a broker for one test. The keywords are sections of its configuration."""
    return lambda **sections: make_node(authority, kind=Broker, **sections).start()


@pytest.fixture
def log_in(connect):
    """Connects to a port, by default as `admin`."""
    return lambda port, user="admin", password=PASSWORD, **options: connect(SimpleNamespace(port=port), user=user, password=password, **options)


@pytest.fixture
def tenant(secured, log_in, name):
    """Connects as the user `name` to the virtual host `name`, which has the queue `orders`."""
    secured.admin("PUT", "vhosts", name)
    secured.admin("PUT", "queues", name, "orders", durable=True)
    secured.add_user(name, name)
    return lambda **options: log_in(secured.port, name, hostname=f"vhost:{name}", **options)
