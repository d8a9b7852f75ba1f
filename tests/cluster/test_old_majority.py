"""Two nodes start on old copies of their directories. The third keeps its data, and the manual's steps rescue it."""

import json
import shutil
import signal
import subprocess
import time

import pytest

from cluster.members import start, together
from cluster.replicas import are_current
from support.node import Node, binary
from support.publishing import publish
from support.steps import get_bodies
from support.waiting import TIMEOUT, until

BODIES = [str(number).encode() for number in range(30)]
ADVICE = ("old copies", "newest data", "do not replace this disk", "journal salvage --replicated")


def fairlead(*arguments, text=None):
    ended = subprocess.run([binary(), *arguments], input=text, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def files(node):
    """The size and time of each file, except the lock that every reader of a journal takes."""
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in (node.folder / "data").rglob("*") if path.name != "lock"}


def await_quiet_metadata(node):
    """Nodes attest a change a second later. Copies that lack that entry would never get as far as the queue groups."""
    first_seen = {}
    until(lambda: first_seen.setdefault(node.status()["applied"], time.monotonic()) < time.monotonic() - 2, "quiet metadata", pause=0.1)


def go_back(intact, others, declares):
    """Leaves `others` running with the first of `BODIES`, and `intact` stopped with all of them."""
    intact.channel().queue_declare("orders", durable=True)
    publish(intact.channel(), "orders", *BODIES[:1], delivery_mode=2)
    until(lambda: are_current([intact, *others]), "all replicas are current")
    await_quiet_metadata(intact)
    for node in others:
        node.pause()
        subprocess.run(["cp", "-a", node.folder / "data", node.folder / "copy"], check=True)
        node.process.send_signal(signal.SIGCONT)
    publish(intact.channel(), "orders", *BODIES[1:], delivery_mode=2)
    for number in range(20 * declares):
        intact.api.put(f"exchanges/%2F/e{number}", type="direct")
    for node in (intact, *others):
        node.kill()
    for node in others:
        shutil.rmtree(node.folder / "data")
        (node.folder / "copy").rename(node.folder / "data")
    together(*start(*others))
    assert get_bodies(others[0].channel(), "orders", 1) == BODIES[:1]


def has_verdict(node):
    return ("newer_data", "fairlead@c1") in [(it["code"], it["object"]["name"]) for it in node.api.get("findings")]


def check_protected(*others):
    """The other nodes know that c1 has newer data, even after their restart."""
    until(lambda: all(map(has_verdict, others)), "the finding", pause=0.2)
    await_quiet_metadata(others[0])
    for node in others:
        node.kill()
    for node in together(*start(*others)):
        assert "journal salvage --replicated" in node.ctl("forget", "c1", "--lost", "--redeclare", code=1)


@pytest.mark.long
def test_a_node_that_refuses_a_majority_of_old_copies_is_not_forgotten(members):
    c1, c2, c3 = nodes = members.started(3)

    def publish_and_halt(body):
        c1.channel().queue_declare("orders", durable=True)
        publish(c1.channel(), "orders", body, delivery_mode=2)
        await_quiet_metadata(c1)
        for node in nodes:
            node.kill()

    publish_and_halt(b"old")
    for node in (c2, c3):
        subprocess.run(["cp", "-a", node.folder / "data", node.folder / "copy"], check=True)
    together(*start(*nodes))
    publish_and_halt(b"new")
    for node in (c2, c3):
        shutil.rmtree(node.folder / "data")
        (node.folder / "copy").rename(node.folder / "data")
    together(*start(c2, c3))
    publish(c2.channel(), "orders", *BODIES, delivery_mode=2)
    c1.spawn()
    until(lambda: has_verdict(c2), "the finding", pause=0.2)
    c1.kill()
    check_protected(c2, c3)


@pytest.mark.parametrize("case", ["short log", *(pytest.param(it, marks=pytest.mark.long) for it in ("long log", "snapshot", "metadata"))])
def test_the_intact_node_says_what_happened_and_its_messages_are_rescued(members, case):
    c1, c2, c3 = members.started(3)
    go_back(c1, [c2, c3], declares=case == "metadata")
    newer = [b"newer"] * (100 if case in ("long log", "snapshot") else 0)
    publish(c2.channel(), "orders", *newer, delivery_mode=2)
    if case == "snapshot":
        # A restart discards the applied entries, so the leader can only send a snapshot.
        c2.kill()
        c3.kill()
        together(*start(c2, c3))

    c1.spawn()
    c1.logs(*ADVICE)
    assert c1.ended() == 1
    # The fixture would report this as a fatal error.
    c1.log_path.unlink()
    before = files(c1)
    c1.spawn()
    assert c1.ended() == 1
    assert all(words in c1.log() for words in ADVICE)

    single = members.make(kind=Node)
    salvaged = fairlead("journal", "salvage", "--replicated", "--json", "--data-dir", c1.folder / "data", single.folder / "data")
    assert json.loads(salvaged) == {"nodes": 1, "queues": 1, "messages": len(BODIES), "prepared_branches": 0}
    assert files(c1) == before
    remote = {"urls": [f"amqp://127.0.0.1:{c2.port}"], "user": "guest", "password": "guest"}
    bridge = {"from": {"queue": "orders"}, "to": {"remote": remote, "queue": "orders"}}
    fairlead("ctl", "--url", single.start().http, "--user", "guest:guest", "bridges", "set", "rescue", "-", text=json.dumps(bridge))
    assert get_bodies(c3.channel(), "orders", len(newer + BODIES)) == newer + BODIES

    until(lambda: c2.states()["c1"] == "down", "the node is declared down")
    check_protected(c2, c3)
    c2.ctl("forget", "c1", "--redeclare", "--discard-messages")
    (c1.folder / "data").rename(c1.folder / "kept")
    together(c1.start(), c2, c3)
