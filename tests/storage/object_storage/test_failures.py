"""Failing storage, brokers and commands, and damaged backups. None of them disturbs the broker or passes for a backup."""

import json
import socket
import time

import pytest

from cluster.members import free_address
from storage.object_storage.servers import SETTINGS, Objects, add_orders, changed, has_all_orders, refusal, serving, stalled
from support.backups import Backups
from support.client import Client
from support.waiting import until

pytestmark = pytest.mark.long

MANIFEST = "only/fairlead-backup.json"


def small_disk(directory):
    """A wrapper that runs a command with a file system of 20 MiB at this directory."""
    directory.mkdir()
    return ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=20m none "$0" && exec "$@"', str(directory)]


def test_a_missing_bucket_is_named(seaweed, node, make_node):
    missing = Backups("s3://missing/mq", seaweed.variables())
    missing.create(node, reason="BucketNotFound")
    missing.restore(make_node(), reason="BucketNotFound")
    missing.restore(make_node(), "--name", "any", reason="BucketNotFound")


@pytest.mark.parametrize("listens", [False, True], ids=["closed", "silent"])
def test_unreachable_storage_fails_within_about_half_a_minute(backups, node, listens):
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if listens:
            server.listen()
        begun = time.monotonic()
        changed(backups, AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.getsockname()[1]}").create(node, reason="StorageUnreachable")
    assert time.monotonic() - begun < 40
    assert "export started" not in node.log()


@pytest.mark.parametrize("response", [refusal(507, "XMinioStorageFull"), refusal(403, "QuotaExceeded")], ids=["disk", "quota"])
def test_a_full_bucket_is_left_without_parts(backups, broker, seaweed, response):
    with serving(lambda request: response if request.is_part(3) else request.forward(seaweed.endpoint)) as url:
        changed(backups, AWS_ENDPOINT_URL=url).create(broker, reason="StorageFull")
    assert Objects(seaweed, backups).keys() == []
    assert "export ended" in broker.log()
    assert has_all_orders(broker)


def test_full_directories_are_named(broker, make_node, tmp_path):
    Backups(tmp_path / "small", wrapper=small_disk(tmp_path / "small")).create(broker, reason="StorageFull")
    Backups(tmp_path / "backups").create(broker)
    restored = make_node()
    Backups(tmp_path / "backups", wrapper=small_disk(restored.folder / "data")).restore(restored, reason="DataDirectoryFull")


def test_requests_are_repeated_after_temporary_errors(backups, broker, seaweed, make_node):
    seen = set()

    def handle(request):
        # The first response is lost, although the request has had its effect.
        response, is_first = request.forward(seaweed.endpoint), (request.command, request.path) not in seen
        seen.add((request.command, request.path))
        return refusal(503, "SlowDown") if is_first else response

    restored = make_node(SETTINGS)
    with serving(handle) as url:
        changed(backups, AWS_ENDPOINT_URL=url).create(broker)
        changed(backups, AWS_ENDPOINT_URL=url).restore(restored)
    assert has_all_orders(restored.start())


def test_a_backup_succeeds_even_if_old_ones_cannot_be_deleted(backups, node, seaweed):
    backups.create(node)
    with serving(lambda request: refusal(403, "AccessDenied") if request.command == "POST" else request.forward(seaweed.endpoint)) as url:
        assert "AccessDenied" in changed(backups, AWS_ENDPOINT_URL=url).create(node, "--keep", 1)["warning"]
    assert len(backups.names()) == 2


def test_problems_with_the_broker_are_named(backups, node):
    Client(node).add_user("watcher", tags="monitoring").refused(403, "PUT", "journal/exports/1")
    for login in ("guest:wr0ng", "watcher:secret", ""):
        assert "wr0ng" not in changed(backups, FAIRLEAD_USER=login).create(node, reason="BrokerLoginRefused")["message"]
    backups.result("create", "--url", free_address(), reason="BrokerUnreachable")
    with serving(lambda request: (404, b'{"reason":"no route"}', {})) as url:
        backups.result("create", "--url", url, reason="BrokerError")
    backups.create(node, "--name", "../up", reason="InvalidArgument")
    assert backups.names() == []


def test_a_broker_that_stops_during_a_backup_leaves_no_parts(backups, broker, seaweed):
    with stalled(backups, "create", "--url", broker.http, "--result-file", broker.folder / "result") as (process, released):
        broker.terminate()
        released.set()
        assert process.wait() == 1
    assert json.loads((broker.folder / "result").read_text())["reason"] == "BrokerUnreachable"
    assert Objects(seaweed, backups).keys() == []


def test_a_terminated_command_releases_the_broker_and_deletes_its_parts(backups, broker, seaweed):
    with stalled(backups, "create", "--url", broker.http, "--result-file", broker.folder / "result") as (process, released):
        process.terminate()
        released.set()
        assert process.wait() == 1
    assert json.loads((broker.folder / "result").read_text())["reason"] == "Interrupted"
    assert Objects(seaweed, backups).keys() == []
    assert "export ended" in broker.log()


def test_a_killed_command_is_not_listed_and_the_next_one_cleans_up(backups, broker, seaweed, make_node):
    objects = Objects(seaweed, backups)
    with stalled(backups, "create", "--url", broker.http, "--name", "killed"):
        until(lambda: len(objects.keys()) == 2, "the first part is stored")
        assert "in progress" in Client(broker).refused(409, "PUT", "journal/exports/1")
    assert backups.names() == []
    backups.restore(make_node(), reason="BackupNotFound")
    backups.restore(make_node(), "--name", "killed", reason="BackupNotFound")
    backups.create(broker, "--name", "next")
    assert "waiting for another backup" in backups.stderr
    assert "no request for 30 s" in broker.log()
    assert {key.split("/")[0] for key in objects.keys()} == {"next"}


def test_a_broker_that_needs_its_disk_space_ends_the_export(backups, make_node):
    broker = add_orders(make_node(SETTINGS).start())
    broker.configure("journal: {segment_size: 8 MiB, stop_publishers_below: 16 TiB}")
    broker.terminate()
    # A backup works during a disk alarm as long as the broker has no use for its segments.
    backups.create(broker.start())
    client = Client(broker)
    client.put("journal/exports/1")
    client.post("journal/exports/1/files")
    assert has_all_orders(broker)
    until(lambda: client.request("POST", "journal/exports/1")[0] == 404, "the export has ended", pause=0.2)
    assert "disk alarm" in client.refused(404, "GET", "journal/exports/1/data?file=0&offset=0")


def test_an_interrupted_restore_cannot_be_opened_and_can_be_repeated(backups, broker, make_node):
    backups.create(broker)
    restored = make_node(SETTINGS)
    with stalled(backups, "restore", restored.folder / "data"):
        assert "in progress" in backups.restore(restored, reason="DataDirectoryError")["message"]
    restored.spawn()
    assert restored.ended() != 0
    assert "has not finished" in restored.log()
    backups.restore(restored)
    assert sorted(path.name for path in (restored.folder / "data").iterdir()) == ["journal", "restored.json"]
    assert has_all_orders(restored.start())


def test_existing_data_is_never_replaced(backups, broker):
    backups.create(broker)
    broker.terminate()
    assert "contains" in backups.restore(broker, reason="DataDirectoryNotEmpty")["message"]
    assert has_all_orders(broker.start())


def edit(objects, old, new):
    objects.change(MANIFEST, lambda text: text.replace(old, new, 1))


# What is done to a backup and its first part, the reason and words of the failure, and whether a list can notice it.
DAMAGE = {
    "missing part": (lambda it, part: it.request("DELETE", part), "BackupDamaged", "is missing", True),
    "truncated part": (lambda it, part: it.change(part, lambda data: data[:-1]), "BackupDamaged", "bytes, expected", True),
    "changed part": (lambda it, part: it.change(part, lambda data: data[::-1]), "BackupDamaged", "checksum", False),
    "truncated manifest": (lambda it, _: it.change(MANIFEST, lambda text: text[:-9]), "BackupDamaged", "cannot parse", True),
    "escaping path": (lambda it, _: edit(it, b"journal/", b"../../../../"), "BackupDamaged", "inside the backup", True),
    "no journal": (lambda it, _: edit(it, b"journal/", b"other/"), "BackupDamaged", "is damaged", False),
    "newer format": (lambda it, _: edit(it, b'"format_version":1', b'"format_version":2'), "BackupUnsupported", "newer", True),
    "foreign": (lambda it, _: it.request("PUT", MANIFEST, b'{"tool":"other"}'), "BackupUnsupported", "not a Fairlead backup", True),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_or_foreign_backup_is_not_restored(backups, node, make_node, seaweed, damage):
    spoil, reason, words, is_unlisted = DAMAGE[damage]
    node.channel().queue_declare("orders", durable=True)
    backups.create(node, "--name", "only")
    objects, restored = Objects(seaweed, backups), make_node()
    spoil(objects, next(key for key in objects.keys() if key.endswith("/00000000")))
    assert backups.names() == ([] if is_unlisted else ["only"])
    for options in ([], ["--name", "only"]):
        assert words in backups.restore(restored, *options, reason=reason)["message"]
        assert [path.name for path in restored.folder.rglob("*")] == ["data", "restore.unfinished"]
