"""Backups of brokers and clusters are listed, restored and deleted."""

import ipaddress
import json
import re
from pathlib import Path

import pytest
from cryptography import x509

from cluster.adopting import hand_over
from cluster.backups import Load
from cluster.members import free_address, start, together
from storage.object_storage.servers import BODIES, SETTINGS, Objects, changed, has_all_orders, serving, stalled
from support.backups import Backups
from support.certificates import THIS_MACHINE, Authority, files
from support.publishing import PERSISTENT
from support.steps import get_bodies

pytestmark = pytest.mark.long


def urls(nodes):
    return [f"--node-url={node.name}={node.http}" for node in nodes]


def test_a_broker_is_restored_from_the_newest_backup_or_a_named_one(backups, broker, make_node):
    first = backups.create(broker)
    assert re.fullmatch(r"\d{8}T\d{6}Z-[0-9a-f]{6}", first["name"])
    assert (first["location"], first["nodes"]) == (backups.location, 0)
    assert first["bytes"] > sum(map(len, BODIES))
    assert f"of {first['bytes']} bytes" in backups.stderr
    broker.channel().queue_delete("orders")
    second = backups.create(broker, "--name", "0-sorts-first")
    assert backups.names() == [first["name"], second["name"]]
    assert backups.run("list")[1].splitlines()[1].split()[:3] == [first["name"], first["started_at"], str(first["bytes"])]

    newest, named = make_node(SETTINGS), make_node(SETTINGS)
    assert backups.restore(newest) == second
    assert newest.start().ask("/api/queues") == []
    (named.folder / "data/lost+found").mkdir(parents=True)
    assert backups.restore(named, "--name", first["name"]) == first
    assert has_all_orders(named.start())


def test_repeated_commands_change_nothing_and_need_no_broker(backups, broker, make_node, seaweed):
    options, objects, restored = ["--name", "nightly", "--source", "mine"], Objects(seaweed, backups), make_node(SETTINGS)
    created, keys = backups.create(broker, *options), objects.keys()
    backups.create(broker, "--name", "nightly", reason="NameInUse")
    broker.terminate()
    assert (backups.create(broker, *options), objects.keys()) == (created, keys)

    backups.restore(restored)
    assert has_all_orders(restored.start())
    restored.terminate()
    assert Backups(backups.location, {"AWS_ENDPOINT_URL": "http://127.0.0.1:1"}).restore(restored) == created
    assert restored.start().queue("orders")["messages"] == 0
    backups.restore(restored, "--name", "other", reason="DataDirectoryNotEmpty")


def test_keep_deletes_only_the_oldest_backups_of_its_source(backups, node, make_node, seaweed):
    other, objects = make_node().start(), Objects(seaweed, backups)
    backups.create(other, "--name", "other")
    for name in "dcb":
        backups.create(node, "--name", name)
    foreign = ["notes.txt", "d/notes.txt", "photos/parts-1/00000000", "tool/fairlead-backup.json"]
    for key in foreign:
        objects.request("PUT", key, b"{}")
    assert "warning" not in backups.create(node, "--name", "a", "--keep", 2)
    assert backups.names() == ["other", "b", "a"]
    assert sorted(key for key in objects.keys() if key.split("/")[0] not in ("other", "a", "b")) == sorted(foreign)
    # Repeating an older command deletes neither its own backup nor a newer one.
    backups.create(node, "--name", "b", "--keep", 1)
    assert backups.names() == ["other", "b", "a"]
    objects.request("DELETE", "tool/fairlead-backup.json")
    assert backups.restore(make_node(), "--source", json.loads(backups.run("list", "--json")[1])[0]["source"])["name"] == "other"


def test_keep_leaves_nothing_of_old_backups_in_a_directory(node, tmp_path):
    backups = Backups(tmp_path / "backups")
    for name in "abc":
        backups.create(node, "--name", name, "--keep", 1)
    assert [path.name for path in (tmp_path / "backups").iterdir()] == ["c"]


def test_a_slow_backup_has_the_messages_that_were_consumed_meanwhile(backups, broker, make_node):
    with stalled(backups, "create", "--url", broker.http) as (process, released):
        assert has_all_orders(broker)
        # This is enough for a checkpoint, after which the broker would reuse the segments.
        channel = broker.channel()
        for body in BODIES * 3:
            channel.basic_publish("", "orders", body, PERSISTENT)
            get_bodies(channel, "orders", 1)
        released.set()
        assert process.wait() == 0, process.stderr.read()
    restored = make_node(SETTINGS)
    backups.restore(restored)
    assert has_all_orders(restored.start())


def test_memory_does_not_grow_with_the_backup(backups, broker):
    channel = broker.channel()
    for body in BODIES * 9:
        channel.basic_publish("", "orders", body, PERSISTENT)
    last, peak = len(BODIES) * 10 // 8 - 1, []

    def handle(request):
        if request.is_part(last):
            peak.append(int(re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{process.pid}/status").read_text())[1]))
        return request.forward(backups.variables["AWS_ENDPOINT_URL"])

    with serving(handle) as url:
        for command in (["create", "--url", broker.http], ["restore", broker.folder / "restored"]):
            with changed(backups, AWS_ENDPOINT_URL=url).spawn(*command) as process:
                assert process.wait() == 0, process.stderr.read()
    # `create` writes and verifies each part, and `restore` checks it before it uses it.
    assert len(peak) == 4
    assert max(peak) < 128 << 10


def test_backups_of_a_cluster_under_load_have_every_confirmed_message(backups, members, make_node):
    nodes = members.started(3)
    load, confirmed = Load(nodes), []
    with load.running():
        for node in nodes:
            load.await_progress()
            confirmed.append(load.confirmed)
            assert backups.create(node, "--name", node.name, *urls(nodes))["nodes"] == 3
    for node in nodes:
        node.kill()
    for node, count in zip(nodes, confirmed):
        single = make_node(SETTINGS)
        backups.restore(single, "--name", node.name)
        load.check(single.start(), count)
        single.close()
    adopting = members.planned(3, adopt=True)
    backups.result("restore", members.folder / "restored")
    hand_over(members.folder / "restored", adopting[0])
    restored = together(*start(*adopting))[1]
    # The adopted queues move into groups, and each move closes the connections of their consumers.
    restored.ctl("replicate")
    load.check(restored, confirmed[-1])


@pytest.mark.parametrize("shared", [True, False], ids=["one certificate", "a certificate per node"])
def test_nodes_are_found_at_their_cluster_hosts(members, tmp_path, shared):
    authority, https = Authority(tmp_path), free_address().split(":")[1]
    peers = {f"c{number}": free_address().replace("127.0.0.1", f"127.0.0.{number}") for number in (1, 2, 3)}
    nodes = [members.one(name, peers) for name in peers]
    for node in nodes:
        host = peers[node.name].split(":")[0]
        names = THIS_MACHINE[:1] if shared or node.name == "c1" else [x509.IPAddress(ipaddress.ip_address(host))]
        node.settings["tls"] = {**files(authority.server(names)), "http": f"{host}:{https}", "amqp": "127.0.0.1:0"}
    together(*start(*nodes))
    result = Backups(tmp_path / "backups").result("create", "--url", f"https://localhost:{https}", "--cacert", authority.file)
    assert (result["nodes"], result["source"]) == (3, f"cluster {nodes[0].status()['cluster']}")


def test_a_backup_needs_every_member_with_a_local_queue(backups, members, seaweed):
    first, second, third = nodes = members.started(3)
    assert "--node-url c2=URL" in backups.create(first, reason="ClusterIncomplete")["message"]
    backups.create(first, f"--node-url=c4={first.http}", reason="InvalidArgument")
    third.channel().queue_declare("local", durable=True, arguments={"x-quorum-initial-group-size": 1})
    third.kill()
    assert "node c3" in backups.create(first, *urls(nodes), reason="ClusterIncomplete")["message"]
    assert Objects(seaweed, backups).keys() == []
    together(first, second, third.start())
    assert backups.create(first, *urls(nodes))["nodes"] == 3
