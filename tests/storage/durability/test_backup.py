"""`fairlead backup` with a directory. tests/storage/object_storage covers buckets, clusters and bad input."""

import hashlib
import json
import random

import pika

from support.backups import Backups
from support.disks import damage
from support.steps import get_bodies, is_empty


def test_a_backup_in_a_directory_is_restored(node, make_node, queue, tmp_path):
    # The second message does not fit into one part of a backup.
    channel, bodies = node.channel(), [b"small", bytes(range(256)) * 36_000]
    for body in bodies:
        channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2))
    backups, restored = Backups(tmp_path / "backups"), make_node()
    created = backups.create(node, "--name", "first")
    channel.basic_publish("", queue, b"later", pika.BasicProperties(delivery_mode=2))
    assert backups.create(node, "--name", "first") == created
    assert backups.names() == ["first"]
    assert backups.restore(restored) == created
    backups.create(node, "--name", "second")
    assert backups.restore(restored) == created and "the newest backup is second" in backups.stderr
    channel = restored.start().channel()
    assert get_bodies(channel, queue, 2) == bodies
    assert is_empty(channel, queue)


def test_a_damaged_journal_fails_the_backup_and_deletes_nothing(node, make_node, queue, tmp_path):
    channel, backups = node.channel(), Backups(tmp_path / "backups")
    bodies = [b"order %03d" % number + b"." * 20_000 for number in range(100)]
    for body in bodies:
        channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2))
    monday = backups.create(node, "--keep", 1, "--name", "monday")
    assert monday["verified"]
    damage(node, b"order 007")
    failure = backups.create(node, "--keep", 1, "--name", "tuesday", reason="BackupDamaged")
    assert "0000000000000000.segment is damaged" in failure["message"]
    assert backups.names() == ["monday"]
    assert not [path for path in (tmp_path / "backups/tuesday").rglob("*") if path.is_file()]
    assert backups.result("verify") == monday
    backups.restore(restored := make_node())
    assert get_bodies(restored.start().channel(), queue, 100) == bodies


def test_verify_and_restore_agree_wherever_a_backup_is_damaged(node, make_node, queue, tmp_path):
    """The checksums of the parts are adjusted too, as if an earlier release had copied a damaged journal."""
    channel, backups = node.channel(), Backups(tmp_path / "backups")
    bodies = [random.randbytes(random.choice([0, 100, 5000])) for _ in range(30)]
    for body in bodies:
        channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2))
    backups.create(node, "--name", "only")
    manifest_path = tmp_path / "backups/only/fairlead-backup.json"
    manifest = json.loads(manifest_path.read_text())
    part = manifest_path.parent / manifest["parts"] / "00000000"
    intact, refused = part.read_bytes(), 0
    # The first bytes are the header of the segment, and the last ones look like an incomplete write.
    for offset in [0, 20, len(intact) - 1, len(intact) - 60, *random.sample(range(len(intact)), 12)]:
        part.write_bytes(intact[:offset] + bytes([intact[offset] ^ 1]) + intact[offset + 1 :])
        assert "checksum of part" in backups.result("verify", reason="BackupDamaged")["message"]
        original = manifest["files"][0]
        changed = original | {"sha256": [hashlib.sha256(part.read_bytes()).hexdigest()]}
        manifest_path.write_text(json.dumps(manifest | {"files": [changed], "verified": False}))
        restored = make_node()
        code = backups.run("verify")[0]
        assert backups.run("restore", restored.folder / "data")[0] == code, f"offset {offset}"
        assert backups.run("create", "--url", node.http, "--name", "only")[0] == code, f"offset {offset}"
        # Only the padding between records has no checksum.
        assert code == 1 or get_bodies(restored.start().channel(), queue, len(bodies)) == bodies
        refused += code
        manifest_path.write_text(json.dumps(manifest))
    assert refused >= 12
