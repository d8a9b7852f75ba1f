"""A node's data folder as an earlier release has left it. The archives never change: a new format gets another one.

In `fixtures/format-1.tar.xz`, c1 has founded a cluster with c2 and forgotten it. Its log has a snapshot. Before that, the virtual
host `before` and a user of that name were made, and `after` behind it. Each host has a policy, a transient queue, and the exchange
`prices`, bound to the durable queue `stocks` with two messages. Then the node was killed.
"""

import tarfile
from pathlib import Path

import pika

from cluster.members import free_address, together
from support.steps import get_bodies, is_empty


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
