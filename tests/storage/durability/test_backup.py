"""`fairlead backup` with a directory. tests/storage/object_storage covers buckets, clusters and bad input."""

import pika

from support.backups import Backups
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
    channel = restored.start().channel()
    assert get_bodies(channel, queue, 2) == bodies
    assert is_empty(channel, queue)
