"""Fixtures: brokers that can be restarted, and programs run as a user runs them."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from support import qpid_clients
from support.node import OPEN
from support.waiting import TIMEOUT

HERE = Path(__file__).parent


@pytest.fixture(scope="session")
def configuration():
    """The guide's configuration."""
    return OPEN


@pytest.fixture
def run(node):
    """Runs a program of a walkthrough to its end against the broker; the lines that it printed."""

    def run_program(path):
        url = f"amqp://guest:guest@127.0.0.1:{node.port}/%2f"
        program = [sys.executable, str(HERE / path)]
        ended = subprocess.run(
            program, env={**os.environ, "AMQP_URL": url}, capture_output=True, text=True, timeout=TIMEOUT
        )
        assert ended.returncode == 0, f"{path} ended with {ended.returncode}:\n{ended.stdout}{ended.stderr}"
        return ended.stdout.splitlines()

    return run_program


@pytest.fixture
def run_qpid(node):
    """The same with a program over Apache Qpid's clients, or with one of its tools and its arguments."""

    def run_program(program, *arguments):
        path = HERE / program if "." in program else program
        return qpid_clients.run(node.port, path, *arguments)

    return run_program
