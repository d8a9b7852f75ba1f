"""Backups tell the data of a broker from that of its empty successor, and from that of its restored copies."""

import json
import signal
from pathlib import Path

import pytest

from cluster.adopting import hand_over
from cluster.members import Members, start, together
from support.backups import Backups
from support.client import Client

NIGHTLY = ("--source", "shop/nightly", "--keep", 1, "--name")


@pytest.fixture
def backups(tmp_path):
    return Backups(tmp_path / "backups")


def data_id(node):
    return Client(node).get("journal/exports")["data_id"]


def remove_data_id(backups, name):
    """Turns a backup into one of an earlier release."""
    for path in Path(backups.location, name).rglob("*.json"):
        path.write_text(json.dumps({key: value for key, value in json.loads(path.read_text()).items() if key != "data_id"}))


def test_an_empty_successor_neither_deletes_nor_hides_the_good_backup(backups, node, queue, make_node):
    backups.create(node, *NIGHTLY, "old")
    node.restart(signal.SIGKILL)
    assert "other_data" not in backups.create(node, *NIGHTLY, "good")
    successor, restored = make_node().start(), make_node()
    for name in ("empty-1", "empty-2"):
        result = backups.create(successor, *NIGHTLY, name)
        assert backups.names() == ["good", name]
        assert result["other_data"] == {"backups": 1, "unrelated": True, "newest": "good"}
    backups.create(successor, *NIGHTLY, "good", reason="NameInUse")
    for options in ([], ["--source", "shop/nightly"]):
        message = backups.restore(restored, *options, reason="BackupAmbiguous")["message"]
        assert "good (" in message and "empty-2 (" in message
    assert backups.restore(restored, "--name", "good")["data_id"] == data_id(node)
    assert restored.start().queue(queue)


def test_a_restored_copy_does_not_delete_the_backups_of_its_original(backups, node, make_node):
    backups.create(node, *NIGHTLY, "original")
    copy = make_node()
    backups.restore(copy)
    backups.create(copy.start(), *NIGHTLY, "copy-1")
    copy.restart(signal.SIGTERM)
    result = backups.create(copy, *NIGHTLY, "copy-2")
    assert backups.names() == ["original", "copy-2"]
    assert not result["other_data"]["unrelated"]
    result = backups.restore(make_node())
    assert result["name"] == "copy-2" and "instead of original" in result["warning"]


def test_a_backup_without_a_data_id_is_kept_and_can_be_restored(backups, node, queue, make_node):
    backups.create(node, *NIGHTLY, "earlier")
    remove_data_id(backups, "earlier")
    backups.create(make_node().start(), *NIGHTLY, "empty")
    assert "warning: the backup earlier" in backups.stderr
    assert "instead of earlier" in backups.restore(make_node())["warning"]
    restored = make_node()
    backups.restore(restored, "--name", "earlier")
    assert restored.start().queue(queue)


def test_the_unfinished_backup_of_another_broker_is_not_a_leftover(backups, node, make_node):
    backups.create(node, *NIGHTLY, "unfinished")
    unfinished = Path(backups.location, "unfinished")
    (unfinished / "fairlead-backup.json").unlink()
    backups.create(make_node().start(), *NIGHTLY, "other")
    assert unfinished.exists()
    backups.create(node, *NIGHTLY, "next")
    assert not unfinished.exists()


@pytest.mark.extended
@pytest.mark.usefixtures("queue")
def test_a_cluster_has_the_identity_of_the_data_that_it_has_adopted(backups, node, tmp_path):
    def back_up(nodes, *options):
        backups.create(nodes[-1], *options, *(f"--node-url={it.name}={it.http}" for it in nodes))

    backups.create(node, *NIGHTLY, "single")
    node.terminate()
    with Members(tmp_path) as members:
        nodes = members.planned(3, adopt=True)
        hand_over(node.folder / "data", nodes[0])
        back_up(together(*start(*nodes)), *NIGHTLY, "grown")
        back_up(members.started(1), *NIGHTLY, "successor")
        back_up(members.started(1), *NIGHTLY, "next-successor")
        assert backups.names() == ["grown", "successor", "next-successor"]
        assert len({data_id(it) for it in nodes}) == 1
        # The default source of a cluster identifies its data.
        back_up(nodes, "--name", "earlier")
        remove_data_id(backups, "earlier")
        back_up(nodes, "--keep", 1)
        assert "earlier" not in backups.names()
