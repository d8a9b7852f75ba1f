"""Fairlead beside real RabbitMQ releases. Every difference must be in `differences.txt`, and every listed one must occur."""

import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from protocols.differential import differences
from protocols.differential.scenarios import SCENARIOS
from protocols.differential.subject import in_new_vhost
from support import ROOT, provided, rabbitmq
from support.node import Nodes

ALLOWED = differences.read(differences.LIST.read_text())


@pytest.fixture(scope="module", params=["3.13.7", "4.2.5"])
def version(request):
    return request.param


@pytest.fixture(scope="module")
def peer(version, tmp_path_factory):
    with rabbitmq.running(tmp_path_factory.mktemp("rabbitmq"), Path(provided("RABBITMQ")) / version / "environment") as peer:
        yield peer


def assert_same(version, scenario, ours, theirs):
    assert ours, "the scenario observes nothing"
    complaints = differences.complaints(ALLOWED, version, scenario, ours, theirs)
    assert not complaints, "\n" + "\n".join(complaints)


def observe(server, scenario):
    with in_new_vhost(server, scenario.__name__) as subject:
        observations = list(scenario(subject))
    assert len(dict(observations)) == len(observations), "two observations have the same name"
    return dict(observations)


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_scenario(node, peer, version, scenario):
    assert_same(version, scenario.__name__, observe(node, scenario), observe(peer, scenario))


def conformance(server, directory):
    """Runs the AMQP 0-9-1 suite without its skips. Each test is an observation: "passed", or its failure."""
    report = directory / "report.xml"
    command = [sys.executable, "-m", "pytest", "-q", "--tb=line", f"--junit-xml={report}", "protocols/amqp_0_9_1/python"]
    variables = {**os.environ, "AMQP_URL": f"amqp://guest:guest@127.0.0.1:{server.port}/%2F", "FAIRLEAD_DIFFERENTIAL": "1"}
    ended = subprocess.run(command, cwd=ROOT / "tests", env=variables, capture_output=True, text=True)
    assert ended.returncode in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED), ended.stdout + ended.stderr
    return {
        f"{case.get('classname').rsplit('.', 1)[-1]}::{case.get('name')}": next((result.get("message") for result in case), "passed")
        for case in ElementTree.parse(report).iter("testcase")
    }


@pytest.fixture(scope="module")
def our_conformance(tmp_path_factory):
    directory = tmp_path_factory.mktemp("fairlead")
    with Nodes(directory) as nodes:
        return conformance(nodes.make().start(), directory)


@pytest.mark.timeout(900)
def test_conformance_suite(our_conformance, peer, version, tmp_path):
    assert_same(version, "conformance", our_conformance, conformance(peer, tmp_path))


def test_the_list_names_only_scenarios_and_versions_that_exist():
    assert {entry.scenario for entry in ALLOWED} <= {"conformance", *(scenario.__name__ for scenario in SCENARIOS)}
    assert {entry.versions for entry in ALLOWED} <= {"*", "3", "4"}


def test_unlisted_and_obsolete_differences_are_reported():
    allowed = differences.read("* s listed[*]  # reason\n4 s obsolete  # reason\n*? s rare  # reason")
    ours, theirs = {"listed[a]": 1, "obsolete": 1, "new": 1}, {"listed[a]": 2, "obsolete": 1}
    for version, expected in (("3.13.7", ["new"]), ("4.2.5", ["new", "obsolete"])):
        assert [line.split()[1] for line in differences.complaints(allowed, version, "s", ours, theirs)] == expected
