"""A node refuses a data directory whose queues it would take for deleted ones, or that would delete those of the cluster."""

import shutil
import signal

import pytest

from cluster.members import free_address, start, together
from support.node import Node
from support.publishing import PERSISTENT
from support.steps import get_one
from support.waiting import until


def refused(node, words):
    node.spawn()
    assert node.ended() != 0
    assert words in node.log()


@pytest.mark.parametrize("others", ["keep running", "restart too"])
def test_an_old_copy_is_refused_at_every_start(members, others):
    *peers, node = members.started(3)
    data, copy, newest = (node.folder / name for name in ("data", "copy", "newest"))
    node.pause()
    shutil.copytree(data, copy, ignore=shutil.ignore_patterns("fairlead.sock"))
    node.process.send_signal(signal.SIGCONT)
    channel = together(*peers, node)[2].channel()
    channel.queue_declare("new", durable=True)
    channel.basic_publish("", "new", b"kept", PERSISTENT)
    if others == "restart too":
        for one in (node, *peers):
            one.terminate()
        together(*start(*peers))
    else:
        node.kill()
    data.rename(newest)
    copy.rename(data)
    for _ in range(4):
        node.spawn()
        until(lambda: "old copy" in node.log(), "the refusal")
        node.kill()
        node.log_path.unlink()
    assert [queue["name"] for queue in peers[0].api.get("queues")] == ["new"]

    shutil.rmtree(data)
    newest.rename(data)
    together(*peers, node.start())
    assert get_one(peers[0].channel(), "new").body == b"kept"


def test_a_single_brokers_journal_beside_an_empty_cluster_directory_is_refused(members):
    single = members.make(kind=Node).start()
    single.channel().queue_declare("orders", durable=True)
    single.channel().basic_publish("", "orders", b"kept", PERSISTENT)
    single.terminate()
    node = members.one("s", {"s": free_address()})
    (single.folder / "data/cluster").mkdir()
    (node.folder / "data").symlink_to(single.folder / "data")
    for _ in range(2):
        refused(node, "has the data of a single broker")
    (single.folder / "data/cluster").rmdir()
    assert get_one(single.start().channel(), "orders").body == b"kept"


def test_the_journal_of_another_node_is_refused(members):
    nodes = members.started(2)
    for node in nodes:
        node.channel().queue_declare(node.name, durable=True)
    for node in nodes:
        node.terminate()
    first, second = (node.folder / "data/journal" for node in nodes)
    shutil.rmtree(second)
    shutil.copytree(first, second)
    refused(nodes[1], "the journal belongs to node")
