"""Fixtures: the broker that the tests share, and Proton connections to it or to a test's own broker."""

import os
import uuid
from contextlib import ExitStack, closing
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest

from protocols.amqp_1_0 import programs
from protocols.amqp_1_0.peer import Peer
from protocols.amqp_1_0.raw import Raw
from support.client import Client
from support.node import Nodes
from support.publishing import arguments


@pytest.fixture(scope="session")
def broker(tmp_path_factory):
    """The `port` and `http` address of a shared broker with the default configuration: the one at AMQP_URL, or a new one."""
    if "AMQP_URL" in os.environ:
        yield SimpleNamespace(port=urlsplit(os.environ["AMQP_URL"]).port, http=os.environ["FAIRLEAD_HTTP"])
        return
    with Nodes(tmp_path_factory.mktemp("shared")) as nodes:
        yield nodes.make().start()


@pytest.fixture(scope="session")
def api(broker):
    return Client(broker)


@pytest.fixture
def connect(request):
    """Opens connections that end with the test: `connect()` to the shared broker, or `connect(node)`. See `Peer` for the keywords."""
    with ExitStack() as peers:
        yield lambda node=None, **options: peers.enter_context(Peer((node or request.getfixturevalue("broker")).port, **options))


@pytest.fixture
def peer(connect):
    """A connection to the shared broker."""
    return connect()


@pytest.fixture
def name():
    """A name that no other test uses."""
    return f"n{uuid.uuid4().hex[:12]}"


@pytest.fixture
def make_queue(api):
    """Declares a durable queue on the shared broker, and returns its address. The keyword `max_length` is `x-max-length`."""

    def make(name, **settings):
        api.put(f"queues/%2F/{name}", durable=True, arguments=arguments(**settings))
        return f"/queues/{name}"

    return make


@pytest.fixture
def queue(make_queue, name):
    """The address of an empty durable queue called `name` on the shared broker."""
    return make_queue(name)


@pytest.fixture(scope="session")
def class_path(tmp_path_factory):
    return programs.compile_java(tmp_path_factory.mktemp("classes"))


@pytest.fixture(scope="session")
def jvm(class_path):
    with programs.Runner([*programs.JAVA, "-cp", class_path, "Runner"]) as runner:
        yield runner


@pytest.fixture
def raw(request):
    """Like `connect`, but returns a socket on which nothing was sent yet."""
    with ExitStack() as clients:
        yield lambda node=None: clients.enter_context(closing(Raw((node or request.getfixturevalue("broker")).port)))
