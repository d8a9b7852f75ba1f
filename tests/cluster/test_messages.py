"""Clients on one node, their queues on the other."""

import random

import pika
import pytest

from support.publishing import PERSISTENT
from support.steps import Inbox, channel_refused, depth, get_bodies, get_one, is_empty, wait_depth
from support.waiting import pump_until


@pytest.fixture
def home(pair):
    with pair[0].channel() as channel:
        yield channel


@pytest.fixture
def away(pair):
    return pair[1].channel()


@pytest.mark.parametrize("times", [150, pytest.param(10_000, marks=[pytest.mark.long, pytest.mark.timeout(600)])])
def test_a_binding_holds_at_once_on_the_other_node(members, times):
    # Of three nodes, a majority can do without the publisher's.
    channels = [node.channel() for node in members.started(3)]
    inboxes = [Inbox(channel, channel.queue_declare("", exclusive=True).method.queue, auto_ack=True) for channel in channels]
    keys = [str(number).encode() for number in range(times)]
    for number, key in enumerate(keys):
        inbox, publisher = inboxes[number % 3], channels[(number + 1 + number % 2) % 3]
        inbox.channel.queue_bind(inbox.queue, "amq.direct", key.decode())
        publisher.basic_publish("amq.direct", key.decode(), key, mandatory=True)
    for number, inbox in enumerate(inboxes):
        assert inbox.wait(len(keys[number::3])) == keys[number::3]


def test_messages_keep_their_order_there_and_back(pair, home, away, name):
    home.queue_declare(name, durable=True)
    inbox, publisher = Inbox(away, name, auto_ack=True), pair[1].channel(confirms=False)
    bodies = [str(number).encode() for number in range(3000)]
    for body in bodies:
        publisher.basic_publish("", name, body, PERSISTENT)
    assert inbox.wait(len(bodies)) == bodies


def test_prefetch_holds_and_what_is_not_acknowledged_comes_back_flagged(home, away, name):
    home.queue_declare(name)
    for body in "abcd":
        away.basic_publish("", name, body)
    away.basic_qos(prefetch_count=2)
    inbox = Inbox(away, name)
    assert inbox.wait(2) == inbox.settled() == [b"a", b"b"]
    away.basic_ack(1)
    assert inbox.wait(3) == [b"a", b"b", b"c"]
    away.connection.close()
    wait_depth(home, name, 3)
    left = [get_one(home, name) for _ in range(3)]
    assert [(message.body, message.method.redelivered) for message in left] == [(b"b", True), (b"c", True), (b"d", False)]


def test_get_purge_and_delete(home, away, name):
    home.queue_declare(name, durable=True)
    for body in "abc":
        home.basic_publish("", name, body)
    assert (depth(away, name), get_one(away, name).body) == (3, b"a")
    assert away.queue_purge(name).method.message_count == 2
    home.basic_publish("", name, "d")
    assert away.queue_delete(name).method.message_count == 1
    with channel_refused(404):
        depth(home, name)


def test_a_consumer_is_told_that_its_queue_is_deleted(home, away, name):
    home.queue_declare(name)
    inbox = Inbox(away, name)
    home.queue_delete(name)
    pump_until(away.connection, lambda: inbox.cancelled)


def test_an_exclusive_queue_is_locked_everywhere(home, away, name):
    home.queue_declare(name, exclusive=True)
    with channel_refused(405):
        away.queue_declare(name, exclusive=True)


def test_a_full_queue_refuses(home, away, name):
    home.queue_declare(name, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    away.basic_publish("", name, "fits")
    with pytest.raises(pika.exceptions.NackError):
        away.basic_publish("", name, "does not")


def test_dead_letters_reach_the_other_node(home, away, name):
    away.queue_declare(f"{name}.dead", durable=True)
    home.queue_declare(name, durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{name}.dead"})
    away.basic_publish("", name, "rejected", PERSISTENT)
    away.basic_reject(get_one(away, name, auto_ack=False).method.delivery_tag, requeue=False)
    away.basic_publish("", name, "expired", pika.BasicProperties(expiration="1"))
    letters = [get_one(home, f"{name}.dead") for _ in range(2)]
    assert {it.body: it.properties.headers["x-death"][0]["reason"] for it in letters} == {b"rejected": "rejected", b"expired": "expired"}


def test_a_direct_reply_finds_its_way_back(home, away, name):
    home.queue_declare(name)
    replies = Inbox(away, "amq.rabbitmq.reply-to", auto_ack=True)
    away.basic_publish("", name, "question", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
    home.basic_publish("", get_one(home, name).properties.reply_to, "answer")
    assert replies.wait(1) == [b"answer"]


def test_a_transaction_moves_a_message_between_queues_of_the_other_node(pair, home, name):
    for queue in (name, f"{name}.to"):
        home.queue_declare(queue, durable=True)
    home.basic_publish("", name, "job", PERSISTENT)
    channel = pair[1].channel(confirms=False)
    channel.tx_select()
    tag = get_one(channel, name, auto_ack=False).method.delivery_tag
    for body, end in (("undone", channel.tx_rollback), ("done", channel.tx_commit)):
        channel.basic_ack(tag)
        channel.basic_publish("", f"{name}.to", body, PERSISTENT)
        assert is_empty(channel, f"{name}.to")
        end()
    channel.close()
    assert get_bodies(home, f"{name}.to", 1) == [b"done"]
    assert is_empty(home, name) and is_empty(home, f"{name}.to")


def test_a_transaction_over_two_nodes_is_refused_as_a_whole(pair, home, away, name):
    home.queue_declare(name)
    away.queue_declare(f"{name}.other")
    channel = pair[1].channel(confirms=False)
    channel.tx_select()
    with pytest.raises(pika.exceptions.AMQPError, match="node"):
        channel.basic_publish("", name, "one")
        channel.basic_publish("", f"{name}.other", "two")
        channel.tx_commit()
    assert is_empty(home, name) and is_empty(away, f"{name}.other")


def test_a_message_longer_than_any_window_goes_there_and_back(home, away, name):
    home.queue_declare(name, durable=True)
    bodies = [random.randbytes(20 << 20), b"behind it"]
    for body in bodies:
        away.basic_publish("", name, body, PERSISTENT)
    unchanged = Inbox(away, name, auto_ack=True).wait(2) == bodies
    assert unchanged
