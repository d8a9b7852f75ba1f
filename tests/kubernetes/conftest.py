"""Fixtures: the charts installed once for all tests, and a namespace for each file, with a broker in it."""

import os
import re
import time

import pytest

from kubernetes import nodes
from kubernetes.broker import Broker
from kubernetes.installation import Installation
from kubernetes.kube import Namespace, run

FIGURES = []


@pytest.fixture(scope="session")
def measured():
    """Takes a figure: what it is, and the value with its unit. They stand at the end of the log."""
    return lambda what, value: FIGURES.append(f"measured: {what}: {value}")


@pytest.fixture(scope="session")
def timed(measured):
    """Reports how long something took. The limit applies only with `--long`, which needs a machine that is not busy."""

    def report(what, seconds, limit):
        measured(what, f"{seconds:.1f} s")
        if os.environ.get("FAIRLEAD_LONG"):
            assert seconds < limit, what

    return report


@pytest.fixture(scope="session")
def installation():
    """The charts, installed as a new user does it, up to the first message."""
    installation = Installation(os.environ["FAIRLEAD_IMAGES"])
    installation.begin()
    return installation


@pytest.fixture(scope="module")
def namespace(installation, request):
    """A namespace for the tests of a file; when one of them has failed, the end shows what is in it."""
    name = re.sub("[^a-z]+", "-", request.path.stem.removeprefix("test_"))
    namespace = Namespace(name).make()
    failures = request.session.testsfailed
    yield namespace
    if request.session.testsfailed > failures:
        print(namespace.report())
    namespace.delete("namespace", name)


@pytest.fixture(scope="module")
def broker(namespace):
    """A broker with the defaults, a user `app`, and the topic exchange `stocks`."""
    broker = Broker(namespace).make()
    everything = {"vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}
    broker.declare("User", "app", permissions=[everything])
    broker.declare("Exchange", "stocks", type="topic")
    return broker


@pytest.fixture
def place(installation):
    """A namespace for one test."""
    namespace = Namespace(f"test-{time.time_ns()}").make()
    yield namespace
    print(namespace.report())
    namespace.delete("namespace", namespace.name)


@pytest.fixture
def small_disk(place):
    """The name of a StorageClass with one volume that really has only 100 MiB."""
    path = f"/var/lib/volumes/{place.name}"
    on_node = (nodes.SCRIPTS / "in.sh", "node-1")
    run(*on_node, "mount", "--mkdir", "-t", "tmpfs", "-o", "size=100m", "tmpfs", path)
    host = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-1"]}
    spec = {
        "capacity": {"storage": "100Mi"},
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": place.name,
        "local": {"path": path},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [host]}]}},
    }
    place.apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": place.name}, "spec": spec})
    yield place.name
    place.delete("persistentvolume", place.name)
    run(*on_node, "umount", "--lazy", path)


def pytest_terminal_summary(terminalreporter):
    """Prints what was measured, a line each."""
    for line in FIGURES:
        terminalreporter.write_line(line)
