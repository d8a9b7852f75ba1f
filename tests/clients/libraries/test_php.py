"""php-amqplib, over AMQP 0-9-1 and with its defaults. Its programs are short: one sends, the broker is started anew, and
another one receives."""

import signal
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.long
PROGRAM = Path(__file__).with_name("orders.php")


def run(node, role, *orders):
    """Runs the program to its good end; the lines that it printed."""
    done = subprocess.run(["php", PROGRAM, role, str(node.port), *orders], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.splitlines()


def test_orders_are_confirmed_and_there_after_a_restart(node):
    assert sorted(run(node, "send", "tea", "rice", "salt")) == ["confirmed rice", "confirmed salt", "confirmed tea"]
    node.restart(signal.SIGKILL)
    assert run(node, "receive") == ["got tea", "consumed rice", "consumed salt"]
    assert node.queue("orders")["messages"] == 0
