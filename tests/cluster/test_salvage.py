"""`fairlead journal salvage` rescues the local queues of a node whose Raft log is damaged."""


import pika
import pytest

from cluster.backups import salvage
from cluster.replicas import are_current
from support.node import Node
from support.publishing import PERSISTENT
from support.steps import Inbox, get_bodies
from support.waiting import until


@pytest.mark.long
def test_replicas_are_salvaged_on_request_with_their_prepared_branches(members, qpid):
    nodes = members.started(3)
    for node in nodes:
        channel = node.channel()
        channel.queue_declare(node.name, durable=True)
        channel.basic_publish("", node.name, b"old", PERSISTENT)
    until(lambda: are_current(nodes), "all replicas are current")
    # Every later entry needs the first node for its majority.
    nodes[2].terminate()
    worker = qpid(nodes[0])
    assert worker.start("worker", "branch") == 0
    for node in nodes:
        assert worker.take("worker", node.name, 1) == ["old"]
        worker.put("worker", node.name, "new")
    assert (worker.end("worker", "branch"), worker.prepare("worker", "branch")) == (0, 0)
    nodes[0].kill()

    assert salvage(nodes[0], members.folder / "local")["queues"] == 0
    single = members.make(kind=Node)
    assert salvage(nodes[0], single.folder / "data", "--replicated") == {"nodes": 1, "queues": 3, "messages": 3, "prepared_branches": 1}
    manager = qpid(single.start())
    assert manager.recover("manager") == ["branch"]
    assert manager.commit("manager", "branch") == 0
    assert [get_bodies(single.channel(), node.name, 1) for node in nodes] == [[b"new"]] * 3


def test_the_local_queues_of_a_node_with_a_damaged_log_open_in_a_single_broker(members):
    c1, c2 = members.started(2)
    c1.channel().queue_declare("elsewhere", durable=True)
    c2.api.put("vhosts/shop")
    c2.api.put("queues/shop/empty", durable=True)
    channel, bodies = c2.channel(), [str(number).encode() for number in range(50)]
    channel.queue_declare("own", durable=True, arguments={"x-max-length": 70})
    for body in bodies:
        channel.basic_publish("", "own", body, PERSISTENT)
    single = members.make(kind=Node)
    assert "in use" in salvage(c2, single.folder / "data", code=2)

    c2.kill()
    segment = min((c2.folder / "data/cluster").glob("*.segment"))
    segment.write_bytes(segment.read_bytes().replace(b"elsewhere", b"Elsewhere"))
    c2.spawn()
    c2.logs("cannot open the Raft log", "fairlead journal salvage")
    c2.ended()

    assert salvage(c2, single.folder / "data") == {"nodes": 1, "queues": 2, "messages": 50, "prepared_branches": 0}
    assert "not empty" in salvage(c2, single.folder / "data", code=1)
    single.start()
    assert sorted((queue["vhost"], queue["name"]) for queue in single.ask("/api/queues")) == [("/", "own"), ("shop", "empty")]
    assert single.queue("own")["arguments"]["x-max-length"] == 70
    assert get_bodies(single.channel(), "own", 50) == bodies


def test_the_messages_of_a_delayed_exchange_are_salvaged_into_an_ordinary_queue(members):
    c1, c2 = members.started(2)
    channel = c1.channel()
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
    c2.channel().queue_declare("far", durable=True)
    channel.queue_bind("far", "later")
    c2.kill()
    for body, delay in ((b"due", 1), (b"waiting", 3_600_000)):
        channel.basic_publish("later", "", body, pika.BasicProperties(delivery_mode=2, headers={"x-delay": delay}))
    c1.kill()
    single = members.make(kind=Node)
    assert salvage(c1, single.folder / "data")["messages"] == 2
    assert Inbox(single.start().channel(), "amq.delayed.later").wait(1) == [b"due"]
    until(lambda: single.queue("amq.delayed.later")["messages_delayed"] == 1, "the other message waits")
