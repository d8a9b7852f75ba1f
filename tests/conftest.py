"""The fixtures that every suite shares: brokers that end with their test, and seeded randomness."""

import os
import random
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

pytest.register_assert_rewrite("support", "capacity", "cluster", "kubernetes", "operations", "shop", "storage")

from cluster.members import Members  # noqa: E402 - imported after the rewrite is registered
from support import SEED  # noqa: E402
from support.memory import DEFAULT_POD, MemoryLimit  # noqa: E402
from support.node import Node, Nodes  # noqa: E402
from support.qpid_clients import Qpid  # noqa: E402

# Proton is compiled when it is installed, so it stays out of the environment of the core tier.
if "PROTON" in os.environ:
    sys.path.append(os.environ["PROTON"])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", default="1/1", metavar="K/N", help="run every Nth test file, starting with the Kth")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Divides the tests by file, because those of one file may share their brokers."""
    part, parts = map(int, config.getoption("part").split("/"))
    files = set(sorted({item.path for item in items})[part - 1 :: parts])
    config.hook.pytest_deselected(items=[item for item in items if item.path not in files])
    items[:] = [item for item in items if item.path in files]


def pytest_report_header() -> str:
    return f"FAIRLEAD_SEED={SEED}"


@pytest.fixture(autouse=True)
def _seeded(request: pytest.FixtureRequest) -> None:
    """Gives a test the same random numbers whether it runs alone or after others."""
    random.seed(f"{SEED} {request.node.nodeid}")


@pytest.fixture
def memory_limit(request: pytest.FixtureRequest) -> MemoryLimit:
    """The limit of the brokers of `node`, `make_node` and `members`. The marker of the same name changes it."""
    marker = request.node.get_closest_marker("memory_limit")
    return MemoryLimit(*marker.args, **marker.kwargs) if marker else DEFAULT_POD


@pytest.fixture
def make_node(tmp_path: Path, memory_limit: MemoryLimit) -> Iterator[Callable[..., Node]]:
    """Creates brokers that are not started yet. See `Nodes.make`."""
    with Nodes(tmp_path, memory_limit) as nodes:
        yield nodes.make


@pytest.fixture
def members(tmp_path: Path, memory_limit: MemoryLimit) -> Iterator[Members]:
    """Creates the nodes of a cluster."""
    with Members(tmp_path, memory_limit) as members:
        yield members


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
