"""Fixtures: a broker without authentication, and the tools of Apache Qpid (qpid-tools 1.36, Python 2.7) run on it."""

import subprocess

import pytest

from support import qpid_clients
from support.node import OPEN
from support.waiting import TIMEOUT

# Consoles hear of what has changed sooner than by default.
OFTEN = "management: {publish_interval: 1 s}\n"


@pytest.fixture(scope="session")
def configuration():
    return OPEN + OFTEN


@pytest.fixture
def start(node):
    """Starts a tool on the broker, and ends it with the test."""
    started = []

    def start_tool(name, *arguments, **pipes):
        pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.STDOUT, **pipes}
        process = qpid_clients.start(node.port, name, *arguments, **pipes)
        started.append(process)
        return process

    yield start_tool
    for process in started:
        process.kill()
        process.communicate()


@pytest.fixture
def run(node, start):
    """Runs a tool to its end; what it printed, and behind it, if that end was a bad one, what it said on standard error.

    qpid.messaging may say there, once in a while, that its thread stumbled while the program ended: that is no answer.
    """

    def run_tool(name, *arguments, code=0, given=""):
        process = start(name, *arguments, stderr=subprocess.PIPE)
        output, said = process.communicate(given, timeout=TIMEOUT)
        assert process.returncode == code, f"{name} ended with {process.returncode}:\n{output}{said}"
        return output if code == 0 else output + said

    return run_tool


@pytest.fixture
def config(node, run):
    """Runs qpid-config."""
    return lambda *arguments, **more: run("qpid-config", "-b", f"127.0.0.1:{node.port}", *arguments, **more)


@pytest.fixture
def stat(node, run):
    """Runs qpid-stat; its rows, each a list of the words in it."""

    def rows(*arguments):
        output = run("qpid-stat", "-b", f"127.0.0.1:{node.port}", *arguments)
        return [line.split() for line in output.splitlines()]

    return rows
