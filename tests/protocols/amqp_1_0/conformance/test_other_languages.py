"""Qpid JMS, Spring JMS, RabbitMQ's Java client, rhea and go-amqp.

Each test finds three queues: NAME, its dead-letter queue NAME-dead, and NAME-full, which rejects messages.
"""

import subprocess

import pytest

from protocols.amqp_1_0.programs import HERE, Runner, java_tests, names_in

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("dead_lettering", "full_queue")]


@pytest.fixture(scope="module")
def rhea():
    with Runner(["node", HERE / "javascript/runner.js"]) as runner:
        yield runner


@pytest.fixture(scope="module")
def go(tmp_path_factory):
    binary = tmp_path_factory.mktemp("go") / "runner"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", binary, "."], cwd=HERE / "go", check=True)
    with Runner([binary]) as runner:
        yield runner


@pytest.mark.parametrize("test", java_tests("JmsQueues", "JmsTopics", "JmsTransactions", "SpringShop", "RabbitMq"))
def test_java(jvm, broker, name, test):
    jvm.run(test, broker, name)


@pytest.mark.parametrize("test", names_in("javascript/tests.js", r"^export async function (\w+)"))
def test_rhea(rhea, broker, name, test):
    rhea.run(test, broker, name)


@pytest.mark.parametrize("test", names_in("go/tests.go", r"^func \(c \*client\) (Test\w+)"))
def test_go_amqp(go, broker, name, test):
    go.run(test, broker, name)
