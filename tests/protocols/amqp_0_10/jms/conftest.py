"""Fixtures: brokers, and the programs over JMS."""

import os
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from support import java
from support.node import OPEN, Nodes


@pytest.fixture(scope="session", params=["6.4.0", "0.18"])
def client(request):
    """The version of the client: the last one over AMQP 0-10, and that of MRG-M 2, which applications there still have."""
    return request.param


@pytest.fixture(scope="session")
def class_path(client, tmp_path_factory):
    """The programs of this folder."""
    return java.compiled(Path(__file__).parent, tmp_path_factory.mktemp("classes"), client)


@pytest.fixture(scope="session")
def port(client, tmp_path_factory):
    """The port of a broker that lets everybody in: the one at AMQP_URL, or a new one for each version of the client."""
    if "AMQP_URL" in os.environ:
        yield urlsplit(os.environ["AMQP_URL"]).port
        return
    with Nodes(tmp_path_factory.mktemp("node")) as nodes:
        yield nodes.make(OPEN).start().port
