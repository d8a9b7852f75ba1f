"""Damaged records are repaired from other replicas. Only a message without any readable copy is lost."""

import json
import shutil
import signal

import pika
import pytest

from cluster.backups import merge
from cluster.members import start, together
from cluster.replicas import are_current, leader_of
from support.backups import Backups
from support.disks import damage, damage_record, journal_files, pages_of_replicas
from support.node import Node
from support.publishing import PERSISTENT
from support.steps import Inbox, get_bodies, is_empty
from support.waiting import until

BODIES = [b"order%03d" % number + bytes(50_000) for number in range(400)]
SMALL_BODIES = [b"order%04d" % number + bytes(3000) for number in range(3000)]


def with_backlog(members, bodies=BODIES, with_gaps=False, **journal):
    """Three nodes that have the bodies only on their disks. Delayed messages leave gaps in the sequences of the pages."""
    nodes = members.planned(3, replicate="durable")
    for node in nodes:
        node.settings["memory"] = {"queue": "64 KiB"}
        node.settings["journal"] |= journal
    together(*start(*nodes))
    until(lambda: are_current(nodes), "the groups are founded")
    channel = nodes[0].channel()
    channel.queue_declare("orders", durable=True)
    for number, body in enumerate(bodies):
        channel.basic_publish("", "orders", body, PERSISTENT)
        if with_gaps and number % 10 == 0:
            channel.basic_publish("", "orders", b"", pika.BasicProperties(headers={"x-opt-delivery-delay": 3_600_000}))
    until(lambda: all(it["behind_bytes"] == 0 for group in nodes[0].status()["groups"] for it in group["replicas"]), pause=0.1)
    return nodes


def damage_different_messages(nodes):
    for number, node in enumerate(nodes, 1):
        damage(node, b"order%d00" % number)


def total(nodes, name):
    return sum(node.metrics()[f"fairlead_{name}"] for node in nodes)


def has_damaged_replica(node):
    return any("replica" in line and "is damaged" in line for line in node.log().splitlines())


def check_backlog(node, lost=()):
    channel, expected = node.channel(), [body for number, body in enumerate(BODIES) if number not in lost]
    channel.basic_qos(prefetch_count=len(BODIES))
    received = Inbox(channel, "orders").wait(len(expected))
    assert [body[:8] for body in received] == [body[:8] for body in expected]
    assert set(received) <= set(BODIES)
    assert is_empty(channel, "orders")


def restart_all(nodes):
    for node in nodes:
        node.end(signal.SIGKILL)
    together(*start(*nodes))


def test_the_scrub_repairs_every_replica_before_a_message_is_needed(members, tmp_path):
    nodes = with_backlog(members, scrub_interval="1 s", scrub_rate="64 MiB")
    damage_different_messages(nodes)
    for node in nodes:
        node.logs("damaged messages are repaired", "orders")
        node.logs("a damaged journal file is no longer needed")
    assert [total([node], "messages_repaired_total") for node in nodes] == [1, 1, 1]
    assert (total(nodes, "messages_unreadable_total"), total(nodes, "journal_damaged_segments")) == (0, 0)
    assert Backups(tmp_path / "backups").create(nodes[0], *(f"--node-url={it.name}={it.http}" for it in nodes))["verified"]
    check_backlog(nodes[1])


def test_the_scrub_repairs_the_raft_log_of_every_node(members):
    nodes = with_backlog(members, BODIES[:1], scrub_interval="1 s")
    # Each write repeats the last block of the file, which would undo damage there.
    nodes[0].channel().queue_declare("later", durable=True, arguments={"padding": "x" * 20_000})
    for node in nodes:
        until(lambda node=node: any(b"x" * 20_000 in it.read_bytes() for it in journal_files(node, "cluster")), "the padding", pause=0.1)
        damage(node, b"orders", journal="cluster")
    for node in nodes:
        node.logs("the Raft log was damaged, and is repaired")
    restart_all(nodes)
    assert get_bodies(nodes[0].channel(), "orders", 1) == BODIES[:1]


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
def test_damage_on_every_replica_costs_no_message(members, restarts):
    nodes = with_backlog(members, scrub_rate=0)
    damage_different_messages(nodes)
    if restarts:
        restart_all(nodes)
    check_backlog(nodes[0])
    assert total(nodes, "messages_unreadable_total") == 0
    until(lambda: "damage_repaired" in {it["code"] for node in nodes for it in node.api.get("findings")}, "the finding", pause=0.1)
    until(lambda: are_current(nodes) and total(nodes, "journal_damaged_segments") == 0, "the repairs end", pause=0.1)
    assert not any("replica is damaged" in node.log() for node in nodes)
    restart_all(nodes)
    check_backlog(nodes[2])


@pytest.mark.long
@pytest.mark.parametrize("journal", [{"scrub_rate": 0}, {"scrub_interval": "1 s", "scrub_rate": "64 MiB"}], ids=["consumer", "scrub"])
def test_a_message_that_is_damaged_everywhere_is_the_only_loss(members, journal):
    nodes = with_backlog(members, **journal)
    # No node may repair its copy from one that is still intact.
    for node in nodes:
        node.pause()
    for node in nodes:
        damage(node, b"order200")
    for node in nodes:
        node.process.send_signal(signal.SIGCONT)
    if journal["scrub_rate"]:
        for node in nodes:
            node.logs("a damaged journal file is no longer needed")
    check_backlog(nodes[1], lost=[200])
    assert total(nodes, "messages_unreadable_total") == 1
    assert sum(node.log().count("messages are lost: no copy can be read") for node in nodes) == 1
    until(lambda: are_current(nodes), "all replicas are current", pause=0.1)


@pytest.mark.long
def test_a_follower_with_a_damaged_page_keeps_the_only_copy_of_another_message(members):
    nodes = with_backlog(members, SMALL_BODIES, scrub_rate=0)
    follower = next(node for node in nodes if node.name != leader_of(node, "orders"))
    damage_record(*pages_of_replicas(follower)[2])
    for node in set(nodes) - {follower}:
        damage(node, b"order2500")
    assert get_bodies(nodes[0].channel(), "orders", len(SMALL_BODIES)) == SMALL_BODIES
    assert total([follower], "journal_damage_found_total") == 1
    until(lambda: total(nodes, "journal_damaged_segments") == 0, "the repairs end", pause=0.1)
    assert not any("replica is damaged" in node.log() for node in nodes)


def consume_and_restart_with_damaged_pages(nodes):
    """Consumes 100 messages after a checkpoint. Each of the first pages is then damaged on one node, whose start needs it."""
    pages, channel = [pages_of_replicas(node) for node in nodes], nodes[0].channel()
    channel.queue_declare("other", durable=True, arguments={"x-max-length": 1})
    for _ in range(80):
        channel.basic_publish("", "other", bytes(1 << 20), PERSISTENT)
    until(lambda: all(node.metrics()["fairlead_journal_used_bytes"] < 48 << 20 for node in nodes), "the checkpoints", pause=0.1)
    assert get_bodies(channel, "orders", 100) == SMALL_BODIES[:100]
    channel.basic_publish("", "orders", b"last", PERSISTENT)
    for node in nodes:
        node.kill()
    for number, own in enumerate(pages):
        for page in own[number:9:3]:
            damage_record(*page)
    together(*start(*nodes))


@pytest.mark.long
def test_replicas_start_although_their_acknowledgements_need_damaged_pages(members, tmp_path):
    nodes = with_backlog(members, SMALL_BODIES, scrub_rate=0)
    consume_and_restart_with_damaged_pages(nodes)
    until(lambda: total(nodes, "journal_damaged_segments") == 0 < total(nodes, "journal_damage_found_total"), "the repairs", pause=0.1)
    assert not any(has_damaged_replica(node) for node in nodes)
    backups = Backups(tmp_path / "backups")
    backups.create(nodes[0], *(f"--node-url={it.name}={it.http}" for it in nodes))
    backups.restore(single := members.make(kind=Node))
    for node in nodes[1], single.start():
        assert get_bodies(node.channel(), "orders", 2901) == [*SMALL_BODIES[100:], b"last"]
    assert total(nodes, "messages_unreadable_total") == 0


@pytest.mark.long
def test_a_group_whose_replicas_are_all_damaged_still_serves(members, tmp_path):
    nodes = with_backlog(members, SMALL_BODIES, with_gaps=True, scrub_rate=0)
    consume_and_restart_with_damaged_pages(nodes)
    # A node finds the damage while it starts, or afterwards if it learns only then that the acknowledgements are committed.
    until(lambda: all(has_damaged_replica(node) for node in nodes), "all replicas are damaged")
    backups, urls = Backups(tmp_path / "backups"), [f"--node-url={it.name}={it.http}" for it in nodes]
    until(lambda: backups.run("create", "--url", nodes[0].http, *urls)[0] and "too few intact replicas" in backups.stderr, "the refusal")
    until(lambda: backups.run("create", "--url", nodes[0].http, *urls)[0] == 0, "a backup", deadline=180, pause=2)
    backups.restore(single := members.make(kind=Node))
    until(lambda: are_current(nodes), "all replicas are replaced", deadline=180, pause=0.5)
    for channel in nodes[1].channel(), single.start().channel():
        assert list(iter(lambda channel=channel: channel.basic_get("orders")[2], None))[-2901:] == [*SMALL_BODIES[100:], b"last"]


@pytest.mark.long
def test_a_node_starts_although_it_replays_a_damaged_page(members):
    nodes = with_backlog(members, SMALL_BODIES, scrub_rate=0)
    for number, node in enumerate(nodes):
        damage_record(*pages_of_replicas(node)[number])
    restart_all(nodes)
    assert get_bodies(nodes[0].channel(), "orders", len(SMALL_BODIES)) == SMALL_BODIES


def damage_copy(copy, text):
    (segment,) = (path for path in copy.glob("journal/*.segment") if text in path.read_bytes())
    segment.write_bytes(segment.read_bytes().replace(text, text.upper()))


@pytest.mark.long
def test_a_merge_takes_damaged_messages_from_other_replicas_and_lists_the_rest(members, tmp_path):
    nodes, backup = with_backlog(members), tmp_path / "backup"
    nodes[0].ctl("backup", backup)
    copies = sorted(backup.iterdir())
    for number, copy in enumerate(copies, 1):
        damage_copy(copy, b"order%d00" % number)
    single = members.make(kind=Node)
    assert merge(backup, single.folder / "data") == {"nodes": 3, "queues": 1, "messages": 400, "prepared_branches": 0, "recovered": 1}
    check_backlog(single.start())

    single.kill()
    shutil.rmtree(single.folder / "data")
    for copy in copies:
        damage_copy(copy, b"order050")
    assert 'cannot read queue "orders"' in merge(backup, single.folder / "data", code=1)
    (skipped,) = merge(backup, single.folder / "data", "--skip-damaged")["skipped"]
    assert (skipped["vhost"], skipped["queue"], skipped["messages"]) == ("/", "orders", 1)
    check_backlog(single.start(), lost=[50])


@pytest.mark.long
def test_a_restore_takes_damaged_messages_from_other_replicas(members, tmp_path):
    nodes, backups = with_backlog(members), Backups(tmp_path / "backups")
    backups.create(nodes[0], "--name", "only", *(f"--node-url={it.name}={it.http}" for it in nodes))
    manifest = tmp_path / "backups/only/fairlead-backup.json"
    parts = sorted((manifest.parent / json.loads(manifest.read_text())["parts"]).iterdir())
    for number in range(3):
        text = b"order%d00" % (number + 1)
        part = [path for path in parts if text in path.read_bytes()][number]
        part.write_bytes(part.read_bytes().replace(text, text.upper()))
    backups.result("verify", reason="BackupDamaged")
    assert "skipped" not in backups.restore(single := members.make(kind=Node))
    check_backlog(single.start())
