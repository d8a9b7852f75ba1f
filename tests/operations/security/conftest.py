"""Fixtures: an authority, an issuer of tokens, brokers, and clients that are closed after their test."""

import subprocess
import uuid
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from operations.security.broker import Broker
from operations.security.faces import Qpid
from operations.security.issuers import Issuer
from support import qpid_clients
from support.certificates import Authority
from support.node import Nodes


@pytest.fixture(scope="session")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="session")
def issuer():
    return Issuer()


@pytest.fixture(scope="session")
def qpid_driver():
    with qpid_clients.start(0, Path(__file__).parent / "clients/qpid_driver.py", stdin=subprocess.PIPE) as Qpid.driver:
        yield
        Qpid.driver.kill()


@pytest.fixture(scope="module")
def settings():
    """What a file of tests adds to the configuration of its `broker`."""
    return {}


@pytest.fixture(scope="module")
def broker(tmp_path_factory, authority, issuer, settings):
    """One for all tests of a file. It takes tokens and client certificates, and does not trust loopback."""
    usual = {"token_issuers": [issuer.entry()], "tls": {"client_authorities": authority.file}, "management": {"trust_loopback": False}}
    with Nodes(tmp_path_factory.mktemp("broker")) as nodes:
        yield nodes.make(authority, kind=Broker, **{**usual, **settings}).start()


@pytest.fixture
def start(make_node, authority):
    """Starts a broker that a test has for itself."""
    return lambda **settings: make_node(authority, kind=Broker, **settings).start()


@pytest.fixture
def connect(qpid_driver, start):
    """Makes a client of a face. It asks for `start` so that clients are closed before their brokers."""
    with ExitStack() as clients:
        yield lambda face, *login, **options: clients.enter_context(closing(face(*login, **options)))


@pytest.fixture
def name():
    """One that no other test has, for users, queues and virtual hosts."""
    return "n" + uuid.uuid4().hex[:12]
