"""A restored broker does not contact the remotes of its original until its bridges are resumed."""

import signal
import subprocess

import pytest

from cluster.adopting import hand_over
from cluster.members import Members, start, together
from operations.bridges.parts import ClusterNode, Fairlead, Relay, numbers
from operations.bridges.qpid_route import at, route
from support.backups import Backups
from support.node import binary
from support.waiting import TIMEOUT, until


class CountingRelay(Relay):
    connections = 0

    def verify_request(self, *_):
        self.connections += 1
        return True


@pytest.fixture
def source(make_node):
    return make_node(kind=Fairlead).start()


@pytest.fixture
def relay(source):
    with CountingRelay(source.port) as relay:
        yield relay


def until_states(node, state, count=3):
    until(lambda: [it["state"] for it in node.api.get("bridges")] == [state] * count, f"{count} bridges are {state}")


def add_bridges(node, source, relay):
    """Adds a bridge and a shovel for the queue `orders`, and a federation link, which has a buffer queue at the source."""
    url = source.url(port=relay.port)
    source.declare("orders")
    node.declare("orders")
    node.bridge("b", {"remote": {"urls": [url]}, "queue": "orders"}, {"queue": "orders"})
    node.api.put("parameters/shovel/%2F/s", value={"src-uri": url, "src-queue": "orders", "dest-uri": "amqp://", "dest-queue": "orders"})
    node.api.put("parameters/federation-upstream/%2F/u", value={"uri": url})
    node.api.put("policies/%2F/f", pattern="^amq.topic$", definition={"federation-upstream": "u"})
    until_states(node, "running")


def check_paused(node):
    bridges = node.api.get("bridges")
    assert [it["state"] for it in bridges] == ["paused"] * 3
    assert all(it["paused_by_restore"] and "paused by a restore" in it["error"] for it in bridges)


def journal(*arguments):
    subprocess.run([binary(), "journal", *map(str, arguments)], check=True, capture_output=True, timeout=TIMEOUT)


@pytest.mark.parametrize("way", ["backup", "snapshot", "snapshot of an earlier release"])
def test_a_restored_broker_contacts_no_remote_until_it_is_resumed(make_node, source, relay, tmp_path, way):
    original, copy = make_node(kind=Fairlead).start(), make_node(kind=Fairlead)
    add_bridges(original, source, relay)
    if way == "backup":
        Backups(tmp_path / "backups").create(original)
        Backups(tmp_path / "backups").restore(copy)
    else:
        journal("snapshot", copy.folder / "data", "--url", original.http)
    if way == "snapshot of an earlier release":
        (copy.folder / "data/journal/restored").unlink(missing_ok=True)
    original.terminate()
    connections = relay.connections
    source.send("orders", *numbers(5))
    check_paused(copy.start())
    copy.restart(signal.SIGKILL)
    copy.ctl("bridges", "restart", "b")
    check_paused(copy)
    until(lambda: copy.log().count("paused by a restore") >= 3, "a warning for each bridge")
    # The buffer queue belongs to the original. The shutdown waits for the cleanup that the new bridge has followed.
    copy.api.delete("parameters/federation-upstream/%2F/u")
    copy.bridge("new", {"queue": "a", "declare": True}, {"queue": "b", "declare": True})
    copy.restart(signal.SIGTERM)
    assert (relay.connections, len(source.api.get("queues"))) == (connections, 2)

    copy.ctl("bridges", "resume", "--all")
    assert sorted(copy.bodies("orders", 5)) == numbers(5)
    copy.restart(signal.SIGKILL)
    until_states(copy, "running")
    copy.ctl("bridges", "pause", "b")
    copy.wait("b", paused=True, paused_by_restore=False)


@pytest.mark.extended
def test_no_node_of_a_restored_cluster_contacts_a_remote(source, relay, tmp_path):
    with Members(tmp_path) as members:
        (original,) = members.started(1, kind=ClusterNode)
        add_bridges(original, source, relay)
        original.ctl("backup", str(tmp_path / "backup"))
        original.terminate()
        connections, nodes = relay.connections, members.planned(3, kind=ClusterNode, adopt=True)
        journal("merge", tmp_path / "backup", tmp_path / "merged")
        first = hand_over(tmp_path / "merged", nodes[0])
        for node in together(*start(*nodes)):
            check_paused(node)
        assert relay.connections == connections
        data_id = nodes[1].api.get("journal/exports")["data_id"]
        for bridge in nodes[1].api.get("bridges"):
            nodes[1].api.post(f"{first.path(bridge['name'])}/resume")
        first.restart(signal.SIGTERM)
        until_states(together(*nodes)[0], "running")
        assert first.api.get("journal/exports")["data_id"] == data_id


@pytest.mark.extended
def test_listing_a_restored_qpid_link_does_not_connect(make_node, source, relay):
    original, copy = make_node(kind=Fairlead).start(), make_node(kind=Fairlead)
    route("--durable", "route", "add", at(original), at(relay), "amq.direct", "k")
    until_states(original, "running", 1)
    journal("snapshot", copy.folder / "data", "--url", original.http)
    original.terminate()
    connections = relay.connections
    assert "paused by a restore" in route("link", "list", at(copy.start()))
    assert relay.connections == connections
    copy.ctl("bridges", "resume", "--all")
    until_states(copy, "running", 1)
    route("route", "flush", at(copy))
    until(lambda: "Operational" in route("link", "list", at(copy)), "a successful test of the link")
