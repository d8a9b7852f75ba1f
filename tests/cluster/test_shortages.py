"""A publish without confirms that a broker refuses for its own shortage closes its channel, whichever node has the queue."""

import pika
import pytest

from cluster.members import start, together
from cluster.replicas import are_current, are_led_as_preferred
from support.client import Client
from support.delays import DELAY, HOUR, send
from support.steps import closed_later, depth
from support.waiting import until

MEMORY = {"page_out_above": "16 MiB", "stop_publishers_above": "32 MiB", "spill_transient": False}
NO_MEMORY = "PRECONDITION_FAILED - cannot publish: delayed messages use all of their share of the broker's memory (8388608 bytes)"
LOCAL = {"x-quorum-initial-group-size": 1}


def use_up_the_memory_for_delays(node):
    """Only transient messages in a local queue keep their bodies in memory, and only if they may not go to disk."""
    channel = node.channel()
    channel.queue_declare("large")
    with pytest.raises(pika.exceptions.NackError):
        for _ in range(20):
            send(channel, "large", "x" * 2**20, {DELAY: HOUR}, delivery_mode=1)


def check_refusals(home, node, arguments):
    channel = node.channel(confirms=False)
    home.channel().queue_declare("limited", durable=True, arguments={"x-max-delayed": 1, **arguments})
    for _ in range(2):
        send(channel, "limited", "beyond the user's own limit", {DELAY: HOUR})
    assert depth(channel, "limited") == 0

    home.channel().queue_declare("mail", durable=True, arguments=arguments)
    use_up_the_memory_for_delays(home)
    bystander = channel.connection.channel()
    send(bystander, "mail", "now")
    send(channel, "mail", "later", {DELAY: HOUR})
    closed_later(channel, 406, NO_MEMORY)
    assert depth(bystander, "mail") == 1
    assert "delayed messages are refused" in home.log()
    return bystander


def test_on_a_single_broker(make_node):
    node = make_node(f"memory: {MEMORY}").start()
    channel = check_refusals(node, node, {})
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
    channel.basic_publish("later", "", b"later", pika.BasicProperties(headers={"x-delay": HOUR}))
    closed_later(channel, 406, NO_MEMORY)

    def summaries():
        found = {it["object"]["name"]: it["summary"] for it in Client(node).get("findings") if it["code"] == "limit_refuses"}
        return {"mail", "limited"} <= set(found) and found

    found = until(summaries, "the findings", pause=0.2)
    assert ["share of the broker's memory" in found[queue] for queue in ("mail", "limited")] == [True, False]


def test_delayed_messages_go_to_disk_by_default(make_node):
    channel = make_node("memory: {limit: 64 MiB}").start().channel()
    channel.queue_declare("mail")
    for _ in range(100):
        send(channel, "mail", "x" * 2**20, {DELAY: HOUR}, delivery_mode=1)
    assert channel.queue_purge("mail").method.message_count == 100


@pytest.mark.parametrize(("arguments", "client"), [(LOCAL, 1), ({}, 0), ({}, 1)], ids=["remote", "near_leader", "far_leader"])
def test_in_a_cluster(members, arguments, client):
    nodes = members.planned(3)
    for node in nodes:
        node.settings["memory"] = MEMORY
    together(*start(*nodes))
    until(lambda: are_current(nodes) and are_led_as_preferred(nodes[0]), "the groups have their leaders", pause=0.1)
    check_refusals(nodes[0], nodes[client], arguments)
