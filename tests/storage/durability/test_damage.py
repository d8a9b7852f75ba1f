"""A single broker with a damaged journal: the scrub, `fairlead journal salvage`, and a restore that skips damage."""

import json
import random
import shutil
import signal
import subprocess

import pika
import pytest

from cluster.backups import contents, salvage
from support.backups import Backups
from support.client import Client
from support.disks import damage, journal_files
from support.metrics import journal_metric
from support.node import binary
from support.publishing import PERSISTENT
from support.waiting import TIMEOUT, until

BODIES = [b"order %03d" % number + b"." * 5000 for number in range(200)]


def with_backlog(make_node, queue_memory="64 KiB", **journal):
    node = make_node(json.dumps({"memory": {"queue": queue_memory}, "journal": {"segment_size": "8 MiB", **journal}})).start()
    channel = node.channel()
    channel.exchange_declare("shop", durable=True)
    channel.queue_declare("orders", durable=True, arguments={"x-max-length": 1000})
    channel.queue_bind("orders", "shop", "new")
    for body in BODIES:
        channel.basic_publish("shop", "new", body, PERSISTENT)
    return node


@pytest.mark.parametrize(("queue_memory", "finding"), [("64 KiB", "messages_unreadable"), ("4 MiB", "damage_repaired")])
def test_the_scrub_repairs_from_memory_or_reports_the_loss(make_node, tmp_path, queue_memory, finding):
    node = with_backlog(make_node, queue_memory, scrub_interval="1 s")
    damage(node, b"order 100")
    until(lambda: "a damaged journal file is no longer needed" in node.log(), "the end of the repair", pause=0.05)
    assert (journal_metric(node, "damage_found_total"), journal_metric(node, "damaged_segments")) == (1, 0)
    until(lambda: finding in [it["code"] for it in Client(node).get("findings")], "the finding", pause=0.1)
    assert Backups(tmp_path / "backups").create(node)["verified"]
    node.kill()
    expected = BODIES if finding == "damage_repaired" else BODIES[:100] + BODIES[101:]
    channel = node.start().channel()
    assert [body for body in iter(lambda: channel.basic_get("orders")[2], None)] == expected


def test_a_salvage_saves_everything_but_the_damaged_message(make_node):
    node, salvaged = with_backlog(make_node), make_node()
    Client(node).add_user("alice")
    node.kill()
    damage(node, b"order 199")
    node.spawn()
    assert node.ended() == 1 and "fairlead journal salvage" in node.log()
    before = {path: path.read_bytes() for path in journal_files(node)}
    result = salvage(node, salvaged.folder / "data")
    assert {path: path.read_bytes() for path in journal_files(node)} == before
    assert (result["messages"], [it["queue"] for it in result["skipped"]]) == (199, ["orders"])
    salvaged.start().connect(credentials=pika.PlainCredentials("alice", "secret")).channel().tx_select()
    salvaged.channel().basic_publish("shop", "new", b"later", PERSISTENT)
    assert salvaged.queue("orders")["arguments"]["x-max-length"] == 1000
    assert contents(salvaged, "orders") == [*BODIES[:199], b"later"]


def test_no_broker_starts_on_an_interrupted_salvage(make_node):
    node = make_node()
    (node.folder / "data/journal.unfinished").mkdir(parents=True)
    node.spawn()
    assert node.ended() == 2 and "has not finished" in node.log()


def test_a_salvage_keeps_a_transaction_whose_commit_is_damaged(make_node):
    node, salvaged = make_node().start(), make_node()
    channel = node.channel(confirms=False)
    channel.queue_declare("orders", durable=True)
    channel.tx_select()
    for first in 0, 10, 20:
        for body in BODIES[first : first + 10]:
            channel.basic_publish("", "orders", body, PERSISTENT)
        channel.tx_commit()
    node.end(signal.SIGTERM)
    segment = min(node.folder.glob("data/journal/*.segment"))
    data = segment.read_bytes()
    start, end = data.index(BODIES[19]) + len(BODIES[19]) + 8, data.index(BODIES[20])
    segment.write_bytes(data[:start] + bytes(end - start) + data[end:])
    result = salvage(node, salvaged.folder / "data")
    assert any(it["queue"] == "orders" and "may have been committed" in it["cause"] for it in result["skipped"]), result
    (branch,) = salvaged.start().ask("/api/branches")
    subprocess.run([binary(), "ctl", "--url", salvaged.http, "--user", "guest:guest", "branch", "commit", branch["xid"]], check=True, timeout=TIMEOUT)
    assert contents(salvaged, "orders") == BODIES[:10] + BODIES[21:30] + BODIES[10:20]


@pytest.mark.long
def test_a_salvage_lists_every_loss_wherever_the_damage_is(make_node, how):
    node = with_backlog(make_node)
    # The last write before a crash cannot be told from an incomplete one.
    for queue in "last but one", "last":
        node.channel().queue_declare(queue, durable=True)
    node.end(how)
    segment = min(node.folder.glob("data/journal/*.segment"))
    intact = segment.read_bytes()
    end = len(intact.rstrip(b"\0"))
    for offset in [0, 20, 70, *range(100, 1000, 60), *range(end - 3000, end, 100), *random.sample(range(end), 50)]:
        length = random.choice([1, 1, 40, 4096])
        segment.write_bytes(intact[:offset] + bytes(byte ^ 16 for byte in intact[offset : offset + length]) + intact[offset + length :])
        salvaged = make_node()
        result = salvage(node, salvaged.folder / "data")
        found = [body for queue in salvaged.start().ask("/api/queues") for body in contents(salvaged, queue["name"])]
        place = f"{length} bytes at {offset} of {end}: {result}"
        assert len(found) == result["messages"] >= len(BODIES) - 2, place
        assert found == [body for body in BODIES if body in set(found)], place
        assert "skipped" in result or len(found) == len(BODIES) or offset + length >= end - 200, place
        salvaged.kill()
        shutil.rmtree(salvaged.folder / "data")


def test_a_restore_skips_damage_only_on_request(make_node, tmp_path):
    node, backups, restored = with_backlog(make_node), Backups(tmp_path / "backups"), make_node()
    backups.create(node, "--name", "only")
    (part,) = (path for path in tmp_path.glob("backups/only/*/*") if b"order 100" in path.read_bytes())
    part.write_bytes(part.read_bytes().replace(b"order 100", b"ORDER 100"))
    backups.restore(restored, reason="BackupDamaged")
    assert backups.restore(restored, "--skip-damaged")["skipped"]["places"] == 1
    assert 'of queue "orders"' in backups.stderr
    assert contents(restored.start(), "orders") == BODIES[:100] + BODIES[101:]
