"""The buffer queue of a deleted bridge goes, and that of its successor stays."""

import signal

import pytest

from cluster.members import start, together
from operations.bridges.parts import ClusterNode, Relay
from support.waiting import until

TARGET = {"queue": "target", "declare": True}


def buffers(broker):
    return [it for it in broker.api.get("queues") if it["name"].startswith("bridge.")]


def test_a_late_cleanup_spares_the_buffer_of_a_new_bridge(here, there):
    with Relay(there.port) as relay:
        source = {"remote": there.remote(relay.port), "exchange": "amq.topic", "keys": ["#"]}
        here.bridge("b", source, TARGET)
        here.api.post("bridges/%2F/b/pause")
        until(lambda: not relay.sockets, "the end of the connection")
        there.send("key", "kept", exchange="amq.topic")
        there.process.send_signal(signal.SIGSTOP)
        here.api.delete("bridges/%2F/b")
        until(lambda: relay.sockets, "the connection of the cleanup")
        here.bridge("b", source, TARGET, wait=None)
        there.process.send_signal(signal.SIGCONT)
        assert here.bodies("target", 1) == ["kept"]


@pytest.mark.extended
def test_a_local_buffer_is_deleted_when_its_node_returns(members):
    nodes = together(*start(*members.planned(3, kind=ClusterNode, replicate="quorum")))
    nodes[0].bridge("b", {"exchange": "amq.topic", "keys": ["#"]}, TARGET)
    [buffer] = until(lambda: buffers(nodes[0]), "the buffer")
    owner, other, _ = sorted(nodes, key=lambda node: buffer["node"] != f"fairlead@{node.name}")
    owner.kill()
    until(lambda: other.api.request("DELETE", "bridges/%2F/b")[0] in (200, 204, 404), "the deletion")
    until(lambda: any("cannot delete the buffer queue" in it.log() for it in nodes if it is not owner), "a failed attempt")
    together(owner.start(), other)
    until(lambda: not buffers(other), "the deletion of the buffer")
