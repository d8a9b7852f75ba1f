"""Limits and lifetimes: length and overflow, time to live, priorities, dead-lettering chains."""

import pika
import pytest
from pika import spec

from support.publishing import arguments, publish_and_wait, publish_confirmed
from support.raw import BODY
from support.steps import Inbox, confirming, depth, get_bodies, get_one, is_empty, wait_depth
from support.waiting import until


def new_queue(channel, names, **settings):
    """Declares a transient queue with a new name, and returns the name."""
    queue = names.queue()
    channel.queue_declare(queue, arguments=arguments(**settings))
    return queue


def test_drop_head_keeps_the_newest(connection, channel, names):
    queue = new_queue(channel, names, max_length=3)
    publish_confirmed(connection, queue, b"1", b"2", b"3", b"4", b"5")
    assert get_bodies(channel, queue, 3) == [b"3", b"4", b"5"]


def test_max_length_0_keeps_nothing(connection, channel, names):
    queue = new_queue(channel, names, max_length=0)
    publish_confirmed(connection, queue, b"1")
    assert depth(channel, queue) == 0


def test_both_limits_hold(connection, channel, names):
    queue = new_queue(channel, names, max_length=3, max_length_bytes=10)
    publish_confirmed(connection, queue, b"aaaa", b"bbbb", b"cccc")
    assert get_bodies(channel, queue, 2) == [b"bbbb", b"cccc"]
    publish_confirmed(connection, queue, b"1", b"2", b"3", b"4")
    assert get_bodies(channel, queue, 3) == [b"2", b"3", b"4"]


def test_body_larger_than_max_length_bytes(connection, channel, names):
    queue = new_queue(channel, names, max_length_bytes=10)
    publish_confirmed(connection, queue, b"x" * 11)
    assert depth(channel, queue) == 0


def test_reject_publish_keeps_the_oldest(connection, channel, names):
    queue = new_queue(channel, names, max_length=2, overflow="reject-publish")
    publish_confirmed(connection, queue, b"1", b"2")
    with pytest.raises(pika.exceptions.NackError):
        publish_confirmed(connection, queue, b"3")
    assert get_bodies(channel, queue, 2) == [b"1", b"2"]
    publish_confirmed(connection, queue, b"4")
    assert get_one(channel, queue).body == b"4"


def test_reject_publish_dlx_dead_letters_the_newest(connection, channel, names):
    target = names.queue()
    channel.queue_declare(target)
    queue = new_queue(
        channel,
        names,
        max_length=1,
        overflow="reject-publish-dlx",
        dead_letter_exchange="",
        dead_letter_routing_key=target,
    )
    publish_confirmed(connection, queue, b"1")
    with pytest.raises(pika.exceptions.NackError):
        publish_confirmed(connection, queue, b"2")
    message = get_one(channel, target)
    assert (message.body, message.properties.headers["x-death"][0]["reason"]) == (b"2", "maxlen")
    assert get_bodies(channel, queue, 1) == [b"1"]


def test_queue_ttl_drops_the_old(connection, channel, names):
    queue = new_queue(channel, names, message_ttl=50)
    publish_confirmed(connection, queue, b"1", b"2")
    until(lambda: depth(channel, queue) == 0, "expiry")
    assert is_empty(channel, queue)


def test_queue_ttl_0_delivers_now_or_drops(connection, channel, names):
    queue = new_queue(channel, names, message_ttl=0)
    publish_confirmed(connection, queue, b"nobody waits")
    assert depth(channel, queue) == 0
    inbox = Inbox(channel, queue)
    publish_confirmed(connection, queue, b"somebody waits")
    assert inbox.wait(1) == [b"somebody waits"]


def test_expiration_of_a_message(connection, channel, queue):
    publish_confirmed(connection, queue, b"short", expiration="50")
    publish_confirmed(connection, queue, b"long", expiration="600000")
    wait_depth(channel, queue, 1)
    assert get_one(channel, queue).body == b"long"


def test_the_shorter_of_both_ttls_wins(connection, channel, names):
    patient, hasty = new_queue(channel, names, message_ttl=600000), new_queue(channel, names, message_ttl=50)
    publish_confirmed(connection, patient, b"m", expiration="50")
    publish_confirmed(connection, hasty, b"m", expiration="600000")
    until(lambda: depth(channel, patient) == depth(channel, hasty) == 0, "expiry of both")


def test_held_message_does_not_expire(connection, channel, names):
    queue, control = new_queue(channel, names, message_ttl=50), new_queue(channel, names, message_ttl=100)
    publisher = confirming(connection)

    def publish_and_get():
        """On a busy machine, a message can expire before it is fetched."""
        publisher.basic_publish("", queue, b"held")
        return channel.basic_get(queue)[0]

    held = until(publish_and_get, "a delivery")
    publish_confirmed(connection, control, b"control")
    until(lambda: depth(channel, control) == 0, "expiry of the control message")
    channel.basic_ack(held.delivery_tag)
    assert channel.queue_declare("", exclusive=True).method.queue


def test_expired_message_dead_letters_in_order(connection, channel, names):
    target = names.queue()
    channel.queue_declare(target)
    queue = new_queue(channel, names, message_ttl=50, dead_letter_exchange="", dead_letter_routing_key=target)
    publish_confirmed(connection, queue, b"1", b"2", b"3")
    assert get_bodies(channel, target, 3) == [b"1", b"2", b"3"]


def test_a_chain_of_dead_letters_is_told_in_full(connection, channel, names):
    target = names.queue()
    channel.queue_declare(target)
    second = new_queue(channel, names, message_ttl=10, dead_letter_exchange="", dead_letter_routing_key=target)
    first = new_queue(channel, names, max_length=0, dead_letter_exchange="", dead_letter_routing_key=second)
    publish_confirmed(connection, first, b"m")
    headers = get_one(channel, target).properties.headers
    assert [(d["queue"], d["reason"]) for d in headers["x-death"]] == [(second, "expired"), (first, "maxlen")]
    assert (headers["x-first-death-queue"], headers["x-first-death-reason"]) == (first, "maxlen")


def test_retry_with_a_waiting_queue(connection, channel, names):
    work = names.queue()
    wait = new_queue(channel, names, message_ttl=20, dead_letter_exchange="", dead_letter_routing_key=work)
    channel.queue_declare(work, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": wait})
    publish_confirmed(connection, work, b"task")
    for attempt in range(3):
        message = get_one(channel, work, auto_ack=False)
        deaths = (message.properties.headers or {}).get("x-death", [])
        counts = {(death["queue"], death["reason"]): death["count"] for death in deaths}
        assert counts.get((work, "rejected"), 0) == attempt
        channel.basic_nack(message.method.delivery_tag, requeue=False)


def test_dead_letter_keeps_properties_and_headers(connection, channel, names):
    target = names.queue()
    channel.queue_declare(target)
    queue = new_queue(channel, names, max_length=0, dead_letter_exchange="", dead_letter_routing_key=target)
    publish_confirmed(connection, queue, b"m", message_id="7", headers={"mine": "kept"}, delivery_mode=2, priority=3)
    properties = get_one(channel, target).properties
    assert (properties.message_id, properties.delivery_mode, properties.priority) == ("7", 2, 3)
    assert properties.headers["mine"] == "kept"


def test_dead_letter_through_a_topic_keeps_the_key(connection, channel, names, queue):
    exchange = names.exchange()
    channel.exchange_declare(exchange, "topic")
    source = new_queue(channel, names, max_length=0, dead_letter_exchange=exchange)
    channel.queue_bind(queue, exchange, source)
    publish_confirmed(connection, source, b"m")
    message = get_one(channel, queue)
    assert (message.method.exchange, message.method.routing_key) == (exchange, source)


def test_dead_letter_to_an_exchange_that_routes_nowhere_is_dropped(connection, channel, names):
    exchange = names.exchange()
    channel.exchange_declare(exchange, "direct")
    queue = new_queue(channel, names, max_length=1, dead_letter_exchange=exchange)
    publish_confirmed(connection, queue, b"1", b"2")
    assert get_bodies(channel, queue, 1) == [b"2"]


def test_nack_multiple_dead_letters_all(connection, channel, names):
    target = names.queue()
    channel.queue_declare(target)
    queue = new_queue(channel, names, dead_letter_exchange="", dead_letter_routing_key=target)
    publish_confirmed(connection, queue, b"1", b"2", b"3")
    tags = [get_one(channel, queue, auto_ack=False).method.delivery_tag for _ in range(3)]
    channel.basic_nack(tags[2], multiple=True, requeue=False)
    assert sorted(get_bodies(channel, target, 3)) == [b"1", b"2", b"3"]


def test_priority_orders_what_waits_fifo_within_a_level(connection, channel, names):
    queue = new_queue(channel, names, max_priority=10)
    for body, priority in ((b"a1", 1), (b"b9", 9), (b"c5", 5), (b"d9", 9), (b"e1", 1)):
        publish_confirmed(connection, queue, body, priority=priority)
    assert get_bodies(channel, queue, 5) == [b"b9", b"d9", b"c5", b"a1", b"e1"]


def test_priority_to_a_consumer(connection, channel, names):
    queue = new_queue(channel, names, max_priority=5)
    for body, priority in ((b"low", 0), (b"high", 5)):
        publish_confirmed(connection, queue, body, priority=priority)
    assert Inbox(channel, queue).wait(2) == [b"high", b"low"]


def test_priority_and_requeue_keep_the_level(connection, channel, names):
    queue = new_queue(channel, names, max_priority=5)
    publish_confirmed(connection, queue, b"low", priority=1)
    publish_confirmed(connection, queue, b"high", priority=4)
    held = get_one(channel, queue, auto_ack=False)
    channel.basic_nack(held.method.delivery_tag, requeue=True)
    wait_depth(channel, queue, 2)
    assert get_bodies(channel, queue, 2) == [b"high", b"low"]


def test_overflow_of_a_priority_queue_drops_its_head(connection, channel, names):
    queue = new_queue(channel, names, max_priority=5, max_length=2)
    for body, priority in ((b"high", 5), (b"low", 1), (b"middle", 3)):
        publish_confirmed(connection, queue, body, priority=priority)
    assert get_bodies(channel, queue, 2) == [b"middle", b"low"]


def test_limits_survive_a_purge(connection, channel, names):
    queue = new_queue(channel, names, max_length=2)
    publish_confirmed(connection, queue, b"1", b"2")
    channel.queue_purge(queue)
    publish_confirmed(connection, queue, b"3", b"4", b"5")
    assert get_bodies(channel, queue, 2) == [b"4", b"5"]


def test_requeue_over_the_limit_drops_from_the_head(connection, channel, names):
    queue = new_queue(channel, names, max_length=1)
    publish_confirmed(connection, queue, b"1")
    held = get_one(channel, queue, auto_ack=False)
    publish_and_wait(channel, queue, b"2")
    channel.basic_nack(held.method.delivery_tag, requeue=True)
    assert get_one(channel, queue).body == b"2"
    assert depth(channel, queue) == 0


def test_max_length_counts_ready_messages(connection, names):
    channel, queue = connection.channel(), names.queue()
    channel.queue_declare(queue, arguments={"x-max-length": 2})
    publish_and_wait(channel, queue, b"1", b"2")
    held = get_one(channel, queue, auto_ack=False)
    publish_and_wait(channel, queue, b"3")
    assert held.body == b"1"
    assert depth(channel, queue) == 2
    assert get_bodies(channel, queue, 2) == [b"2", b"3"]


def test_max_length_bytes_counts_bodies_only(connection, names):
    channel, queue = confirming(connection), names.queue()
    channel.queue_declare(queue, arguments={"x-max-length-bytes": 10})
    bulky = pika.BasicProperties(headers={"filler": "x" * 1000})
    for body in (b"12345", b"67890"):
        channel.basic_publish("", queue, body, bulky)
    assert depth(channel, queue) == 2
    channel.basic_publish("", queue, b"!", bulky)
    assert get_bodies(channel, queue, 2) == [b"67890", b"!"]


def test_max_priority_n_gives_levels_0_to_n(connection, names):
    channel, queue = confirming(connection), names.queue()
    channel.queue_declare(queue, arguments={"x-max-priority": 3})
    for body, priority in ((b"none", None), (b"1", 1), (b"3", 3), (b"200", 200), (b"2", 2), (b"0", 0)):
        channel.basic_publish("", queue, body, pika.BasicProperties(priority=priority))
    assert get_bodies(channel, queue, 6) == [b"3", b"200", b"2", b"1", b"none", b"0"]


def test_body_over_the_limit(raw, queue, bystander):
    one = raw()
    one.open_channel()
    one.method(1, spec.Basic.Publish(exchange="", routing_key=queue))
    one.header(1, 134217729)
    part = bytes(131064)
    for _ in range(1024):
        one.frame(BODY, 1, part)
    one.frame(BODY, 1, bytes(134217729 - 1024 * len(part)))
    text, limit = one.channel_closed_with(1, 406).reply_text.rsplit(" ", 1)
    assert text == "PRECONDITION_FAILED - message size 134217729 is larger than configured max size"
    # The suite also runs on cluster nodes, which accept a sixteenth of their 512 MiB.
    assert limit in ("134217728", "33554432")
