"""The fixtures that every suite shares: brokers that end with their test, and seeded randomness."""

import random
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

pytest.register_assert_rewrite("support", "cluster", "kubernetes", "operations", "shop", "storage")

from support import SEED  # noqa: E402 - imported after the rewrite is registered
from support.node import Node, Nodes  # noqa: E402
from support.qpid_clients import Qpid  # noqa: E402


def pytest_report_header() -> str:
    return f"FAIRLEAD_SEED={SEED}"


@pytest.fixture(autouse=True)
def _seeded(request: pytest.FixtureRequest) -> None:
    """Gives a test the same random numbers whether it runs alone or after others."""
    random.seed(f"{SEED} {request.node.nodeid}")


@pytest.fixture
def make_node(tmp_path: Path) -> Iterator[Callable[..., Node]]:
    """Creates brokers that are not started yet. See `Nodes.make`."""
    with Nodes(tmp_path) as nodes:
        yield nodes.make


@pytest.fixture(scope="session")
def configuration() -> str | None:
    """The YAML configuration of `node`. A suite overrides this fixture to change it."""
    return None


@pytest.fixture
def node(make_node: Callable[..., Node], configuration: str | None) -> Node:
    """A running broker that belongs to one test."""
    return make_node(configuration).start()


@pytest.fixture
def qpid() -> Iterator[Callable[[Node], Qpid]]:
    """Creates AMQP 0-10 clients, which end with the test."""
    made: list[Qpid] = []

    def make(node: Node) -> Qpid:
        made.append(Qpid(node.port))
        return made[-1]

    yield make
    for client in made:
        client.close()
