"""Fixtures: a broker, our tools and Apache Qpid's, each run to its end against it."""

import subprocess
from pathlib import Path

import pytest

from support import qpid_clients
from support.node import OPEN, binary
from support.waiting import TIMEOUT

MESSAGES = Path(__file__).parent / "messages.py"


@pytest.fixture(scope="session")
def configuration():
    return OPEN


@pytest.fixture
def bare():
    """Runs `fairlead ARGUMENTS` to its end: exit code, standard output, standard error."""

    def run(*arguments, given=None):
        command = [binary(), *arguments]
        ended = subprocess.run(command, input=given, capture_output=True, text=True, timeout=TIMEOUT)
        return ended.returncode, ended.stdout, ended.stderr

    return run


@pytest.fixture
def tool(node, bare):
    """The same with `fairlead TOOL ARGUMENTS`, at the broker."""

    def run(name, *arguments, given=None):
        return bare(name, "-b", f"127.0.0.1:{node.port}", *arguments, given=given)

    return run


@pytest.fixture
def ours(tool):
    """The same to its good end; the lines that it printed."""

    def run(name, *arguments, given=None):
        code, out, error = tool(name, *arguments, given=given)
        assert (code, error) == (0, ""), f"{name} {arguments} ended with {code}: {error}"
        return out.splitlines()

    return run


@pytest.fixture
def messages(node):
    """Runs messages.py, over Qpid's Python client; the lines that it printed."""

    def run(*arguments):
        return qpid_clients.run(node.port, MESSAGES, *arguments)

    return run


@pytest.fixture
def theirs(node):
    """Runs `qpid-TOOL ARGUMENTS` to its end: the lines that it printed."""

    def run(name, *arguments):
        return qpid_clients.run(node.port, f"qpid-{name}", "-b", f"127.0.0.1:{node.port}", *arguments)

    return run
