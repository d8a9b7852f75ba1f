"""Runs Qpid's `qpid-route` tool."""
import subprocess

from support import qpid_clients
from support.waiting import TIMEOUT


def at(node, login="guest/guest"):
    return f"{login}@127.0.0.1:{node.port}"


def route(*arguments, fails=False):
    command = qpid_clients.command("qpid-route", "--client-sasl-mechanism", "PLAIN", *arguments)
    ended = subprocess.run(command, env=qpid_clients.environment(0), capture_output=True, text=True, timeout=TIMEOUT)
    assert (ended.returncode != 0) == fails, ended.stdout + ended.stderr
    return ended.stdout
