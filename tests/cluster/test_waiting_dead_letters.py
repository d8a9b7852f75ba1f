"""Dead letters whose target queue is on a node that is unavailable."""

import signal

import pika
import pytest

from cluster.members import start, together
from cluster.replicas import fail_over
from support.publishing import PERSISTENT, publish_numbers
from support.steps import Inbox, channel_refused, depth, get_one, wait_depth
from support.waiting import until

TO_DEAD = {"x-dead-letter-exchange": "amq.fanout"}


@pytest.fixture
def nodes(members):
    """Three nodes with little memory. Dead letters go to `near` on the first one, and to `far` on the last one."""
    nodes = members.planned(3, replicate="none", node_timeout="5 min")
    nodes[0].settings["memory"] = {"page_out_above": "8 MiB", "stop_publishers_above": "40 MiB"}
    nodes[0].settings["limits"] = {"message_size": "4 MiB", "incomplete_message_bytes": "8 MiB"}
    together(*start(*nodes))
    for node, queue in ((nodes[0], "near"), (nodes[2], "far")):
        channel = node.channel()
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "amq.fanout")
    return nodes


def take_down(nodes):
    nodes[2].end(signal.SIGTERM)
    until(lambda: nodes[0].states()["c3"] == "down", "c3 is declared down")


def waiting(node, queue):
    return node.api.get(f"queues/%2F/{queue}")["messages_dlx"]


@pytest.mark.parametrize(("count", "size", "mode"), [(300, 50_000, 2), (2500, 10, 1)], ids=["large and persistent", "small and transient"])
@pytest.mark.parametrize("is_silent", [False, True], ids=["down", "silent"])
def test_a_queue_delivers_while_its_expired_messages_wait(nodes, count, size, mode, is_silent):
    c1, _, c3 = nodes
    channel = c1.channel(confirms=False)
    channel.queue_declare("work", durable=True, arguments=TO_DEAD)
    c3.pause() if is_silent else take_down(nodes)
    bodies = publish_numbers(channel, "work", range(count), size, pika.BasicProperties(delivery_mode=mode, expiration="1"))
    until(lambda: waiting(c1, "work") == count, "all have expired")
    channel.basic_publish("", "work", "fresh")
    assert Inbox(channel, "work", auto_ack=True).wait(1) == [b"fresh"]
    c3.process.send_signal(signal.SIGCONT) if is_silent else c3.start()
    inbox = Inbox(c3.channel(), "far", auto_ack=True)
    assert inbox.wait(count) == bodies
    deaths = [message.properties.headers["x-death"] for message in inbox.messages]
    assert {(death["queue"], death["reason"], death["count"]) for (death,) in deaths} == {("work", "expired", 1)}
    until(lambda: waiting(c1, "work") == 0, "the source has dropped them")
    assert (depth(channel, "near"), depth(channel, "far")) == (count, 0)


def test_displaced_messages_wait_on_disk_and_survive_a_restart(nodes):
    c1, _, c3 = nodes
    channel = c1.channel()
    channel.queue_unbind("near", "amq.fanout", "near")
    channel.queue_declare("ring", durable=True, arguments={**TO_DEAD, "x-max-length": 10})
    take_down(nodes)
    bodies = publish_numbers(channel, "ring", range(1500), 50_000)
    until(lambda: waiting(c1, "ring") == 1490, "the queue shows them")
    until(lambda: c1.api.get("nodes/fairlead@c1")["mem_used"] < 4 << 20, "they have left memory")
    assert c1.metrics()["fairlead_memory_alarms_total"] == 0
    c1.logs("dead letters wait", "c3")
    c1.kill()
    until(c1.start().is_ready, "c1 has joined")
    until(lambda: waiting(c1, "ring") == 1490, "they wait again")
    together(c1, c3.start())
    assert Inbox(c3.channel(), "far", auto_ack=True).wait(1490) == bodies[:1490]


def test_a_queue_does_not_expire_before_its_dead_letters_have_left(nodes):
    c1, _, c3 = nodes
    take_down(nodes)
    channel = c1.channel()
    channel.queue_declare("delay", durable=True, arguments={**TO_DEAD, "x-message-ttl": 0, "x-expires": 2000})
    channel.basic_publish("", "delay", "job", PERSISTENT)
    wait_depth(channel, "near", 1)
    channel.queue_declare("clock", arguments={"x-expires": 2500})
    names = lambda: {queue["name"] for queue in c1.api.get("queues")}  # noqa: E731
    until(lambda: "clock" not in names(), "a younger queue has expired")
    together(c1, c3.start())
    assert get_one(channel, "far").body == b"job"
    until(lambda: "delay" not in names(), "the queue expires")


@pytest.mark.long
def test_large_letters_stay_on_disk_while_one_of_two_other_nodes_reads_them(members):
    """The letters for the running node are read again, and their entries stay until the other node is back."""
    c1, c2, c3 = nodes = members.planned(3, replicate="none", node_timeout="5 min")
    together(*start(*nodes))
    for node, queue in (c2, "running"), (c3, "far"):
        channel = node.channel()
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "amq.fanout")
    channel, count, size = c1.channel(), 100, 8_000_000
    channel.queue_declare("work", durable=True, arguments=TO_DEAD)
    for number in range(count):
        channel.basic_publish("", "work", bytes([number]) * size, PERSISTENT)
    take_down(nodes)
    c1.api.put("policies/%2F/expire", pattern="^work$", definition={"message-ttl": 1})
    until(lambda: c2.queue("running")["messages"] == count, "the letters for the running node", deadline=120, pause=0.2)
    assert waiting(c1, "work") == count
    channel = c3.start().channel()
    until(lambda: waiting(c1, "work") == 0, "the letters for the other node", deadline=120, pause=0.2)
    assert c1.metrics()["fairlead_memory_alarms_total"] == 0
    for number in range(count):
        assert channel.basic_get("far", auto_ack=True)[2] == bytes([number]) * size


def test_a_purge_removes_the_letters_that_wait_for_a_node_and_if_empty_counts_them(nodes):
    c1 = nodes[0]
    channel = c1.channel()
    channel.queue_declare("work", durable=True, arguments={**TO_DEAD, "x-message-ttl": 0})
    take_down(nodes)
    publish_numbers(channel, "work", range(20))
    wait_depth(channel, "near", 20)
    with channel_refused(406):
        c1.channel().queue_delete("work", if_empty=True)
    assert channel.queue_purge("work").method.message_count == 20
    channel.queue_delete("work", if_empty=True)


def test_a_new_leader_sends_a_rejected_message_that_waits_and_does_not_deliver_it(members):
    nodes = members.started(3)
    channel = nodes[0].channel()
    arguments = {"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once"}
    channel.queue_declare("q", durable=True, arguments=arguments | TO_DEAD)
    publish_numbers(channel, "q", range(1))
    channel.basic_reject(channel.basic_get("q")[0].delivery_tag, requeue=False)
    until(lambda: waiting(nodes[0], "q") == 1, "it has no target")
    channel.basic_publish("", "q", b"fresh", PERSISTENT)

    channel = fail_over(nodes)[0].channel()

    assert Inbox(channel, "q").wait(1) == [b"fresh"]
    channel.queue_declare("dead", durable=True)
    channel.queue_bind("dead", "amq.fanout")
    assert get_one(channel, "dead").properties.headers["x-death"][0]["reason"] == "rejected"


def test_the_letters_of_a_deleted_queue_survive_a_restart_and_follow_its_policy(nodes):
    c1, _, c3 = nodes
    c1.put("/api/policies/%2F/dead", {"pattern": "work", "definition": {"dead-letter-exchange": "amq.fanout"}})
    channel = c1.channel()
    channel.queue_declare("work", durable=True)
    take_down(nodes)
    bodies = publish_numbers(channel, "work", range(6))
    for _ in range(5):
        channel.basic_reject(channel.basic_get("work")[0].delivery_tag, requeue=False)
    wait_depth(channel, "near", 5)
    channel.queue_delete("work")

    c1.end(signal.SIGTERM)
    together(*start(c1, c3))

    assert Inbox(c3.channel(), "far", auto_ack=True).wait(5) == bodies[:5]
    until(lambda: c1.metrics()["fairlead_queues_bequeathing"] == 0, "the end of the deleted queue")
    assert depth(c3.channel(), "far") == 0
