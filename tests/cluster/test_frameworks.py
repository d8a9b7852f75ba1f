"""Client frameworks with their default settings, while the owner node of their queue restarts."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from cluster.members import together
from support import ROOT, provided, qpid_clients
from support.publishing import PERSISTENT
from support.steps import consumers
from support.waiting import TIMEOUT, until

pytestmark = pytest.mark.extended


@contextmanager
def running(process):
    try:
        yield process
    finally:
        process.terminate()
        process.wait(TIMEOUT)


def take_down(node, observer):
    node.end(signal.SIGTERM)
    until(lambda: observer.states()[node.name] == "down", "the node is declared down")


@pytest.mark.long
@pytest.mark.parametrize("starts_while_down", [False, True], ids=["running before", "started meanwhile"])
def test_a_celery_worker_continues(members, tmp_path, starts_while_down):
    c1, c2, c3 = members.started(3, replicate="none")
    c3.channel().queue_declare("celery", durable=True)
    where = {"cwd": ROOT / "tests/clients/libraries", "env": {**os.environ, "PYTHONPATH": provided("LIBRARIES")}}

    def command(role, node, *words):
        return [sys.executable, "-W", "ignore", "celery_calls.py", role, f"amqp://guest:guest@127.0.0.1:{node.port}//", *words]

    if starts_while_down:
        take_down(c3, c1)
    with running(subprocess.Popen(command("serve", c1), **where)) as worker:
        until(lambda: any(it["queue"]["name"] == "celery" for it in c1.api.get("consumers")), "the worker has subscribed")
        if not starts_while_down:
            take_down(c3, c1)
        together(c1, c2, c3.start())
        asked = subprocess.run(command("ask", c2, "again"), capture_output=True, text=True, timeout=TIMEOUT, **where)
        assert (asked.stdout.strip(), worker.poll()) == ("hello again", None), asked.stderr


def test_qpid_messaging_reconnects_and_waits_for_the_node(members):
    c1, c2, c3 = members.started(3, replicate="none")
    channel = c2.channel()
    c3.channel().queue_declare("far", durable=True)
    with running(qpid_clients.start(c1.port, Path(__file__).parent / "reconnecting_receiver.py", "far")) as receiver:
        assert receiver.stdout.readline() == "subscribed\n"
        channel.basic_publish("", "far", "before", PERSISTENT)
        assert receiver.stdout.readline() == "before\n"
        take_down(c3, c1)
        until(lambda: c1.log().count("connection opened") == 2, "the receiver has reconnected")
        until(lambda: c1.api.get("consumers"), "the receiver has subscribed again")
        together(c1, c2, c3.start())
        channel.basic_publish("", "far", "after", PERSISTENT)
        assert (receiver.stdout.readline(), consumers(channel, "far")) == ("after\n", 1)
