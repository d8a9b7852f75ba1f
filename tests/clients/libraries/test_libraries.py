"""Libraries that applications are built on, over AMQP 0-9-1 and with their defaults: what they serve goes on when the
broker has been stopped, or killed, and started again."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from support.waiting import TIMEOUT, until

FOLDER = Path(__file__).parent


@pytest.fixture(params=["celery", *(pytest.param(name, marks=pytest.mark.long) for name in ("nameko", "oslo"))])
def service(request, node, tmp_path):
    """A process that serves calls; behind it, how to ask it."""
    program, url = f"{request.param}_calls.py", f"amqp://guest:guest@127.0.0.1:{node.port}//"
    where = {"cwd": FOLDER, "env": {**os.environ, "PYTHONPATH": os.environ["LIBRARIES"]}}

    def command(role, *words):
        return [sys.executable, "-W", "ignore", program, role, url, *words]

    def ask(name):
        asked = subprocess.run(
            command("ask", name), capture_output=True, text=True, timeout=TIMEOUT, **where
        )
        assert asked.returncode == 0, asked.stderr
        return asked.stdout.strip()

    with open(tmp_path / "service.log", "w+") as log:
        process = subprocess.Popen(command("serve"), stdout=log, stderr=log, **where)
        try:
            yield ask
        finally:
            process.terminate()
            process.wait(TIMEOUT)
            log.seek(0)
            print(log.read())


def await_consumer(node):
    until(lambda: node.ask("/api/consumers"), "a consumer of the service")


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["term", "kill"])
def test_calls_are_answered_before_and_after_a_restart(node, service, how):
    await_consumer(node)
    assert service("ann") == "hello ann"
    node.restart(how)
    await_consumer(node)
    assert service("bob") == "hello bob"
