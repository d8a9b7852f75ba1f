"""A quorum queue stores every message, and can send a failed delivery to its tail."""

import pika
import pytest

from support.client import Client
from support.steps import depth, get_bodies, get_one, is_empty, wait_depth

QUORUM = {"x-queue-type": "quorum"}


@pytest.mark.parametrize("way", ["publish", "transaction", "dead letter", "move"])
def test_a_quorum_queue_keeps_messages_that_are_not_persistent(node, how, way):
    channel = node.channel()
    channel.queue_declare("orders", durable=True, arguments=QUORUM)
    channel.queue_declare("classic", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"})
    publisher = node.channel(confirms=way != "transaction")
    if way == "transaction":
        publisher.tx_select()
    for queue in ("orders" if way in ("publish", "transaction") else "classic", "classic"):
        publisher.basic_publish("", queue, b"order", pika.BasicProperties(delivery_mode=1))
    if way == "transaction":
        publisher.tx_commit()
    elif way == "dead letter":
        channel.basic_reject(channel.basic_get("classic")[0].delivery_tag, requeue=False)
    elif way == "move":
        Client(node).post("queues/%2F/classic/move", destination="orders", count=1)
    wait_depth(channel, "orders", 1)
    # Its answer says that everything before it is on disk.
    channel.queue_declare("barrier", durable=True)
    assert [node.queue(name)["message_bytes_persistent"] for name in ("orders", "classic")] == [5, 0]

    node.restart(how)
    channel = node.channel()
    got = get_one(channel, "orders")
    assert (got.body, got.properties.delivery_mode) == (b"order", 1)
    assert is_empty(channel, "classic")


def test_a_backlog_that_is_not_persistent_is_paged_and_kept(make_node, how):
    node = make_node("memory: {queue: 64 KiB}\n").start()
    channel, bodies = node.channel(confirms=False), [b"%0500d" % number for number in range(3000)]
    channel.queue_declare("orders", durable=True, arguments=QUORUM)
    channel.tx_select()
    for body in bodies:
        channel.basic_publish("", "orders", body)
    channel.tx_commit()
    node.restart(how)
    assert get_bodies(node.channel(), "orders", len(bodies)) == bodies


@pytest.mark.parametrize(("given", "order"), [("default", "00000000"), ("argument", "01234000"), ("policy", "01234000")])
def test_a_requeued_message_keeps_its_place_or_goes_to_the_tail(node, given, order):
    if given == "policy":
        node.put("/api/policies/%2F/tail", {"pattern": "", "definition": {"requeue-position": "tail"}})
    channel, got = node.channel(), ""
    channel.queue_declare("q", durable=True, arguments=QUORUM | ({"x-requeue-position": "tail"} if given == "argument" else {}))
    channel.basic_qos(prefetch_count=1)
    for number in "01234":
        channel.basic_publish("", "q", number)
    for method, _, body in channel.consume("q"):
        got += body.decode()
        if len(got) == len(order):
            break
        (channel.basic_nack if body == b"0" else channel.basic_ack)(method.delivery_tag)
    assert got == order


def test_a_message_at_the_tail_keeps_its_count_over_a_restart(node, how):
    channel = node.channel()
    channel.queue_declare("q", durable=True, arguments=QUORUM | {"x-requeue-position": "tail", "x-delivery-limit": 1})
    for body in (b"bad", b"good"):
        channel.basic_publish("", "q", body)
    channel.basic_nack(channel.basic_get("q")[0].delivery_tag)
    channel.queue_declare("barrier", durable=True)
    node.restart(how)
    channel = node.channel()
    assert get_one(channel, "q").body == b"good"
    method, properties, body = channel.basic_get("q")
    assert (body, method.redelivered, properties.headers["x-delivery-count"]) == (b"bad", True, 1)
    channel.basic_nack(method.delivery_tag)
    assert depth(channel, "q") == 0
