"""Fixtures: both ways to restart a broker, and clients of AMQP 0-10."""

import json
import signal
import subprocess
from pathlib import Path

import pytest

from support import qpid_clients


class Qpid:
    """The client's process; every method of its `Client` is one here."""

    def __init__(self, port):
        program = Path(__file__).parent / "qpid_client.py"
        self.process = qpid_clients.start(port, program, stdin=subprocess.PIPE)

    def __getattr__(self, method):
        def call(*arguments):
            print(json.dumps([method, *arguments]), file=self.process.stdin, flush=True)
            answer = self.process.stdout.readline()
            assert answer, f"the client ended at {method}{arguments}: {self.process.wait()}"
            return json.loads(answer)

        return call

    def close(self):
        self.process.kill()
        self.process.communicate()


@pytest.fixture
def qpid():
    """A factory of clients; they end with the test."""
    made = []

    def make(node):
        made.append(Qpid(node.port))
        return made[-1]

    yield make
    for client in made:
        client.close()


@pytest.fixture
def queue(node):
    """A durable queue."""
    node.channel().queue_declare("queue", durable=True)
    return "queue"


@pytest.fixture(params=[signal.SIGTERM, signal.SIGKILL], ids=["term", "kill"])
def how(request):
    """How the broker ends."""
    return request.param
