"""A node's data folder as an earlier release has left it. The archives never change: a new format gets another one.

In `fixtures/format-1.tar.xz`, c1 has founded a cluster with c2 and forgotten it. Its log has a snapshot. Before that, the virtual
host `before` and a user of that name were made, and `after` behind it. Each host has a policy, a transient queue, and the exchange
`prices`, bound to the durable queue `stocks` with two messages. Then the node was killed.

`fixtures/format-3.tar.xz` has three nodes with journal format 5. The exchange `all` is bound to the replicated queues `a`, `b` and `c`,
which were declared on different nodes. It routed `BEFORE`, the queue `long` got 20,000 numbers, and the nodes were stopped, which wrote
checkpoints. After a restart, it routed `AFTER`, one message of `a` was consumed, the queue `deleted` was deleted, and all nodes were killed.
"""

import tarfile
from pathlib import Path

import pika
import pytest

from cluster.members import free_address, start, together
from support.steps import depth, get_bodies, is_empty
from support.waiting import TIMEOUT

BEFORE = [b"small", b"shared" * 10_000, b"parts" * 700_000]
AFTER = [body.upper() for body in BEFORE]


def test_a_folder_of_format_1_opens_whole(members):
    node = members.one("c1", {"c1": free_address()})
    with tarfile.open(Path(__file__).parent / "fixtures/format-1.tar.xz") as archive:
        archive.extractall(node.folder)
    together(node.start())
    node.logs("snapshot of the Raft log")
    assert (node.states(), node.status()["run"]) == ({"c1": "up"}, 3)
    for host in ("before", "after"):
        assert [(queue["name"], queue["policy"]) for queue in node.api.get(f"queues/{host}")] == [("stocks", "short")]
        channel = node.connect(virtual_host=host, credentials=pika.PlainCredentials(host, "secret")).channel()
        channel.basic_publish("prices", "nyse.IBM", "new")
        assert get_bodies(channel, "stocks", 3) == [b"one", b"two", b"new"]
        assert is_empty(channel, "stocks")


@pytest.mark.parametrize("absent", ["c1", "c3"])
def test_any_two_folders_of_format_3_have_all_replicated_messages(members, absent):
    nodes = [node for node in members.planned(3) if node.name != absent]
    with tarfile.open(Path(__file__).parent / "fixtures/format-3.tar.xz") as archive:
        archive.extractall(members.folder)
    for node in nodes:
        (members.folder / node.name).rename(node.folder / "data")
    channel = together(*start(*nodes))[0].channel()
    assert [queue["name"] for queue in nodes[1].api.get("queues")] == ["a", "b", "c", "long"]
    for queue, bodies in {"a": BEFORE[1:] + AFTER, "b": BEFORE + AFTER, "c": BEFORE + AFTER}.items():
        assert get_bodies(channel, queue, len(bodies)) == bodies
        assert is_empty(channel, queue)
    assert depth(channel, "long") == 20_000
    deliveries = channel.consume("long", auto_ack=True, inactivity_timeout=TIMEOUT)
    assert [int(next(deliveries)[2]) for _ in range(20_000)] == list(range(20_000))
