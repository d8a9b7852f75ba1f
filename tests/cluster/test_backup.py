"""`ctl cluster backup` and `journal merge`: a running cluster is restored as one broker, or as a new cluster."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.adopting import check_furnished, furnish, hand_over
from cluster.backups import LOCAL, Load, as_single_broker, contents, everywhere, merge
from cluster.members import Members, start, together
from support.node import Node
from support.publishing import PERSISTENT
from support.steps import depth, get_one
from support.waiting import until


def as_cluster(members, backup):
    nodes = members.planned(3, adopt=True)
    merge(backup, members.folder / "merged")
    hand_over(members.folder / "merged", nodes[0])
    return together(*start(*nodes))


def files(folder):
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in folder.rglob("*")}


@pytest.fixture(scope="module")
def backed_up(tmp_path_factory):
    """Running nodes, their definitions, and a backup."""
    with Members(tmp_path_factory.mktemp("backed_up")) as members:
        nodes = members.started(3)
        nodes[1].channel().queue_declare("local", durable=True, arguments=LOCAL)
        nodes[1].channel().basic_publish("", "local", b"kept", PERSISTENT)
        definitions = furnish(nodes[0])
        nodes[2].channel().queue_declare("transient")
        nodes[2].ctl("backup", members.folder / "backup")
        yield nodes, definitions, members.folder / "backup"


def test_a_backup_is_restored_as_a_single_broker(members, backed_up):
    _, definitions, backup = backed_up
    single, before = members.make(kind=Node), files(backup)
    assert merge(backup, single.folder / "data") == {"nodes": 3, "queues": 3, "messages": 22, "prepared_branches": 0}
    assert files(backup) == before
    check_furnished(single.start(), definitions)
    assert contents(single, "local") == [b"kept"]


def test_a_backup_needs_an_empty_directory_and_an_administrator(backed_up):
    (node, *_), _, backup = backed_up
    assert "is not empty" in node.ctl("backup", backup, code=1)
    assert "is inside the journal" in node.ctl("backup", node.folder / "data/journal/copy", code=1)
    node.api.refused(400, "POST", "cluster/backup", folder="relative")
    node.api.add_user("watcher", tags="monitoring").refused(403, "POST", "cluster/backup", folder=str(backup))


@pytest.mark.long
def test_a_backup_is_restored_as_a_cluster(members, backed_up):
    _, definitions, backup = backed_up
    check_furnished(as_cluster(members, backup)[1], definitions)


def flip(path, words):
    with path.open("r+b") as file:
        file.seek(file.read().index(words))
        file.write(b"?")


def damage_journal(copy):
    """Damages the message of the local queue, which no other node has."""
    flip(next(path for path in sorted(copy.glob("journal/*.segment")) if b"kept" in path.read_bytes()), b"kept")


def replace(path, other):
    shutil.rmtree(path)
    shutil.copytree(other, path)


FAULTS = {
    "the copy of node c2 is missing": lambda copy, _: shutil.rmtree(copy),
    "node-c2: backup.manifest is missing": lambda copy, _: (copy / "backup.manifest").unlink(),
    "node-c2: backup.manifest is damaged": lambda copy, _: flip(copy / "backup.manifest", b"orders"),
    ".segment is damaged at offset": lambda copy, _: damage_journal(copy),
    "node-c2/journal: the journal ends at": lambda copy, _: max(copy.glob("journal/*.segment")).unlink(),
    "belong to different backups": lambda copy, other: replace(copy, other / "node-c2"),
    "or belongs to another copy": lambda copy, other: replace(copy / "journal", other / "node-c2/journal"),
    "are both of node c2": lambda copy, _: shutil.copytree(copy, copy.with_name("node-c2.old")),
    "no copy was found": lambda copy, _: [shutil.rmtree(it) for it in copy.parent.iterdir()],
}


@pytest.mark.long
def test_missing_damaged_and_mixed_copies_are_refused(members, backed_up, tmp_path):
    nodes, _, backup = backed_up
    nodes[1].channel().basic_publish("", "local", b"later", PERSISTENT)
    nodes[0].ctl("backup", tmp_path / "other")
    for words, spoil in FAULTS.items():
        spoil(shutil.copytree(backup, tmp_path / "spoilt") / "node-c2", tmp_path / "other")
        assert words in merge(tmp_path / "spoilt", tmp_path / "data", code=1)
        assert not list(tmp_path.glob("data/*"))
        shutil.rmtree(tmp_path / "spoilt")
    assert "is not empty" in merge(backup, tmp_path, code=1)
    single = hand_over(tmp_path / "other/node-c1", members.make(kind=Node))
    single.spawn()
    assert single.ended() != 0
    assert "run `fairlead journal merge`" in single.log()


@pytest.mark.long
def test_a_backup_fails_without_a_member_and_leaves_the_others_working(members, tmp_path):
    *nodes, absent = members.started(3)
    absent.pause()
    assert "node c3 is unavailable" in nodes[0].ctl("backup", tmp_path / "backup", code=1)
    absent.kill()
    together(*nodes, absent.start())[1].ctl("backup", tmp_path / "backup")
    assert merge(tmp_path / "backup", tmp_path / "data")["nodes"] == 3


def test_a_backup_does_without_a_member_that_has_no_local_queue(members, tmp_path):
    first, second, absent = nodes = members.started(3)
    queues = everywhere(nodes, "q")
    for queue in queues:
        absent.channel().basic_publish("", queue, b"kept", PERSISTENT)
    absent.kill()
    until(lambda: first.states()["c3"] == "down" and first.is_ready(), "the member is declared down", pause=0.1)
    assert 'the only copy of queue "q.5"' in first.ctl("backup", tmp_path / "backup", code=1)
    first.api.delete(f"queues/%2F/{queues.pop()}")
    first.ctl("backup", tmp_path / "backup")
    single = as_single_broker(members, tmp_path / "backup")
    assert [contents(single, queue) for queue in queues] == [[b"kept"]] * 5
    shutil.rmtree(tmp_path / "backup/node-c2")
    assert "the copy of node c2 is missing" in merge(tmp_path / "backup", tmp_path / "data", code=1)
    second.kill()
    assert "is unavailable" in first.ctl("backup", tmp_path / "alone", code=1)


@pytest.mark.long
def test_prepared_branches_long_queues_and_delivery_counts_are_restored(members, qpid, tmp_path):
    nodes = members.started(3)
    queues = everywhere(nodes, "q")
    for queue in queues:
        nodes[0].channel().basic_publish("", queue, b"old", PERSISTENT)
    worker = qpid(nodes[0])
    assert worker.start("worker", "branch") == 0
    for queue in queues:
        assert worker.take("worker", queue, 1) == ["old"]
        worker.put("worker", queue, "new")
    assert (worker.end("worker", "branch"), worker.prepare("worker", "branch")) == (0, 0)

    # The queue is long enough for pages, and a replicated queue also stores transient messages.
    channel, backlog = nodes[1].channel(confirms=False), [str(number).encode() for number in range(30_000)]
    channel.queue_declare("long", durable=True)
    for body in backlog:
        channel.basic_publish("", "long", body)
    until(lambda: depth(channel, "long") == len(backlog), "the backlog")
    channel.queue_declare("failing", durable=True, arguments={"x-queue-type": "quorum"})
    channel.basic_publish("", "failing", b"failed", PERSISTENT)
    channel.basic_reject(get_one(channel, "failing", auto_ack=False).method.delivery_tag)
    assert get_one(channel, "failing", auto_ack=False).properties.headers["x-delivery-count"] == 1
    nodes[2].ctl("backup", tmp_path / "backup")

    for end, expected in [("commit", b"new"), ("rollback", b"old")]:
        single = as_single_broker(members, tmp_path / "backup")
        manager = qpid(single)
        assert manager.recover("manager") == ["branch"]
        assert [depth(single.channel(), queue) for queue in queues] == [0] * len(queues)
        assert getattr(manager, end)("manager", "branch") == 0
        assert [contents(single, queue) for queue in queues] == [[expected]] * len(queues)
    assert get_one(single.channel(), "failing").properties.headers["x-delivery-count"] == 1
    assert contents(single, "long") == backlog


@pytest.mark.long
def test_backups_under_load_restore_whole(members, tmp_path):
    nodes = members.started(3)
    load, backups = Load(nodes), {}
    with load.running():
        for number in range(12):
            load.await_progress()
            backups[tmp_path / f"backup.{number}"] = load.confirmed
            nodes[number % 3].ctl("backup", tmp_path / f"backup.{number}")
    for node in nodes:
        node.kill()
    for backup, confirmed in backups.items():
        single = as_single_broker(members, backup)
        load.check(single, confirmed)
        single.close()
    restored = as_cluster(members, backup)[1]
    # The adopted queues move into groups, and each move closes the connections of their consumers.
    restored.ctl("replicate")
    load.check(restored, confirmed)


@pytest.mark.long
def test_backups_restore_whole_while_queues_move(members, tmp_path):
    nodes = members.started(3)
    channel, bodies = nodes[0].channel(), [str(number).encode().ljust(20_000) for number in range(100)]
    queues = [f"moving.{number}" for number in range(4)]
    for queue in queues:
        channel.queue_declare(queue, durable=True, arguments=LOCAL)
        for body in bodies:
            channel.basic_publish("", queue, body, PERSISTENT)
    with ThreadPoolExecutor(1) as pool:
        moves, backups = pool.submit(lambda: [nodes[1].ctl("replicate", queue) for queue in queues]), []
        while not moves.done() and len(backups) < 20:
            backups.append(tmp_path / f"backup.{len(backups)}")
            nodes[2].ctl("backup", backups[-1])
        moves.result()
    assert len(backups) > 1
    for backup in backups:
        single = as_single_broker(members, backup)
        assert sorted(queue["name"] for queue in single.ask("/api/queues")) == queues
        assert all(contents(single, queue) == bodies for queue in queues)
        single.close()
