"""Dead-lettering: when it happens, and the headers that record it."""

import pika
import pytest

from support.publishing import publish_and_wait
from support.steps import Inbox, channel_refused, confirming, depth, get_bodies, get_one, is_empty
from support.waiting import until


def dead_lettered(channel, names, **arguments):
    """A queue whose dead letters go to a second one: (source, target)."""
    source, target = names.queue(), names.queue()
    channel.queue_declare(target)
    channel.queue_declare(
        source,
        arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target, **arguments},
    )
    return source, target


def test_x_death_of_a_rejected_message(channel, names):
    source, target = dead_lettered(channel, names)
    publish_and_wait(channel, source, b"m")
    channel.basic_reject(get_one(channel, source, auto_ack=False).method.delivery_tag, requeue=False)
    headers = get_one(channel, target).properties.headers
    (death,) = headers["x-death"]
    assert death["time"].year > 2000
    assert {name: death[name] for name in death if name != "time"} == {
        "count": 1,
        "reason": "rejected",
        "queue": source,
        "exchange": "",
        "routing-keys": [source],
    }
    assert headers["x-first-death-queue"] == source
    assert headers["x-first-death-reason"] == "rejected"
    assert headers["x-first-death-exchange"] == ""


def test_x_death_of_an_expired_message_keeps_the_expiration(channel, names):
    source, target = dead_lettered(channel, names)
    channel.basic_publish("", source, b"m", pika.BasicProperties(expiration="1"))
    message = get_one(channel, target)
    (death,) = message.properties.headers["x-death"]
    assert (death["reason"], death["original-expiration"]) == ("expired", "1")
    assert message.properties.expiration is None


def test_x_death_of_an_expired_queue_ttl_has_no_expiration(channel, names):
    source, target = dead_lettered(channel, names, **{"x-message-ttl": 1})
    channel.basic_publish("", source, b"m")
    (death,) = get_one(channel, target).properties.headers["x-death"]
    assert death["reason"] == "expired" and "original-expiration" not in death


def test_x_death_of_a_displaced_message(channel, names):
    source, target = dead_lettered(channel, names, **{"x-max-length": 1})
    channel.basic_publish("", source, b"old")
    channel.basic_publish("", source, b"new")
    message = get_one(channel, target)
    assert (message.body, message.properties.headers["x-death"][0]["reason"]) == (b"old", "maxlen")


def test_routing_keys_have_the_cc(channel, names):
    source, target = dead_lettered(channel, names)
    headers = {"CC": ["copy"]}
    channel.basic_publish("", source, b"m", pika.BasicProperties(headers=headers))
    channel.basic_reject(get_one(channel, source, auto_ack=False).method.delivery_tag, requeue=False)
    (death,) = get_one(channel, target).properties.headers["x-death"]
    assert death["routing-keys"] == [source, "copy"]


def test_one_entry_a_queue_and_reason_latest_first(channel, names):
    first, second = names.queue(), names.queue()
    channel.queue_declare(
        first, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": second}
    )
    channel.queue_declare(
        second, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": first}
    )
    publish_and_wait(channel, first, b"m")
    for queue in (first, second, first):
        channel.basic_reject(get_one(channel, queue, auto_ack=False).method.delivery_tag, requeue=False)
    headers = get_one(channel, second).properties.headers
    deaths = [(death["queue"], death["reason"], death["count"]) for death in headers["x-death"]]
    assert deaths == [(first, "rejected", 2), (second, "rejected", 1)]
    assert headers["x-first-death-queue"] == first


@pytest.mark.fairlead_only("x-last-death-* came with RabbitMQ 3.13")
def test_x_last_death(channel, names):
    source, target = dead_lettered(channel, names)
    publish_and_wait(channel, source, b"m")
    channel.basic_reject(get_one(channel, source, auto_ack=False).method.delivery_tag, requeue=False)
    headers = get_one(channel, target).properties.headers
    assert headers["x-last-death-queue"] == source
    assert headers["x-last-death-reason"] == "rejected"
    assert headers["x-last-death-exchange"] == ""


def with_dlx(channel, names, exchange="", key=None, **arguments):
    """A queue that dead-letters to `exchange` (and with `key`, if given)."""
    queue = names.queue()
    dead = {"x-dead-letter-exchange": exchange}
    if key is not None:
        dead["x-dead-letter-routing-key"] = key
    channel.queue_declare(queue, arguments={**dead, **arguments})
    return queue


def reject_one(channel, queue):
    """Gets a message and rejects it for good."""
    channel.basic_reject(get_one(channel, queue, auto_ack=False).method.delivery_tag, requeue=False)


def test_cc_stays_without_a_new_routing_key_and_bcc_goes(channel, names):
    exchange, target = names.exchange(), names.queue()
    channel.exchange_declare(exchange, "fanout")
    channel.queue_declare(target)
    channel.queue_bind(target, exchange)
    source = with_dlx(channel, names, exchange)
    headers = {"CC": ["copy"], "BCC": ["blind"]}
    channel.basic_publish("", source, b"m", pika.BasicProperties(headers=headers))
    reject_one(channel, source)
    message = get_one(channel, target)
    assert message.method.routing_key == source
    assert message.properties.headers["CC"] == ["copy"]
    assert "BCC" not in message.properties.headers


def test_without_a_new_routing_key_all_keys_count(channel, names):
    exchange, copy, blind = names.exchange(), names.queue(), names.queue()
    channel.exchange_declare(exchange, "direct")
    for queue, key in ((copy, "copy"), (blind, "blind")):
        channel.queue_declare(queue)
        channel.queue_bind(queue, exchange, key)
    source = with_dlx(channel, names, exchange)
    channel.basic_publish("", source, b"m", pika.BasicProperties(headers={"CC": ["copy"], "BCC": ["blind"]}))
    reject_one(channel, source)
    for queue in (copy, blind):
        message = get_one(channel, queue)
        assert message.method.routing_key == source
        assert message.properties.headers["x-death"][0]["routing-keys"] == [source, "copy"], "BCC is a secret"


def test_a_new_routing_key_removes_the_cc(channel, names):
    target = names.queue()
    channel.queue_declare(target)
    source = with_dlx(channel, names, key=target)
    channel.basic_publish("", source, b"m", pika.BasicProperties(headers={"CC": ["copy"]}))
    reject_one(channel, source)
    assert "CC" not in get_one(channel, target).properties.headers


def test_a_cycle_without_a_reject_drops_the_message(connection, channel, names):
    queue, witness, exchange = names.queue(), names.queue(), names.exchange()
    channel.exchange_declare(exchange, "fanout")
    channel.queue_declare(queue, arguments={"x-dead-letter-exchange": exchange, "x-message-ttl": 1})
    channel.queue_declare(witness)
    for bound in (queue, witness):
        channel.queue_bind(bound, exchange)
    confirming(connection).basic_publish("", queue, b"round")
    assert get_one(channel, witness).body == b"round"
    assert depth(channel, queue) == 0
    assert is_empty(channel, witness)


def test_a_cycle_with_a_reject_goes_on(channel, names):
    queue = names.queue()
    channel.queue_declare(queue, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue})
    publish_and_wait(channel, queue, b"round")
    for _ in range(3):
        reject_one(channel, queue)
    (death,) = get_one(channel, queue).properties.headers["x-death"]
    assert death["count"] == 3


def test_a_missing_dlx_drops_silently(channel, names):
    queue = with_dlx(channel, names, exchange=names("missing"))
    publish_and_wait(channel, queue, b"m")
    reject_one(channel, queue)
    assert is_empty(channel, queue)


def test_purge_and_deletion_of_the_queue_dead_letter_nothing(connection, channel, names):
    target = names.queue()
    channel.queue_declare(target)
    source = with_dlx(channel, names, key=target)
    publish_and_wait(channel, source, b"1", b"2")
    channel.queue_purge(source)
    publish_and_wait(channel, source, b"3")
    channel.queue_delete(source)
    confirming(connection).basic_publish("", target, b"marker")
    assert get_one(channel, target).body == b"marker"


def test_expiry_of_the_queue_dead_letters_nothing(connection, channel, names):
    target = names.queue()
    channel.queue_declare(target)
    source = with_dlx(channel, names, key=target, **{"x-expires": 50})
    confirming(connection).basic_publish("", source, b"m")

    def gone():
        try:
            connection.channel().queue_declare(source, passive=True)
        except pika.exceptions.ChannelClosedByBroker as closed:
            return closed.reply_code == 404
        return False

    # A passive declare counts as use: look less often than the queue expires.
    until(gone, "expiry of the queue", pause=0.2)
    confirming(connection).basic_publish("", target, b"marker")
    assert get_one(channel, target).body == b"marker"


def test_overflow_drop_head_dead_letters(channel, names):
    target = names.queue()
    channel.queue_declare(target)
    source = with_dlx(channel, names, key=target, **{"x-max-length": 2})
    for body in (b"1", b"2", b"3", b"4"):
        channel.basic_publish("", source, body)
    assert get_bodies(channel, target, 2) == [b"1", b"2"]
    assert get_bodies(channel, source, 2) == [b"3", b"4"]


def test_deaths_are_counted_on_when_a_message_is_published_again(channel, names):
    """The usual delayed retry: the consumer publishes what it got to a waiting queue, and reads how often it has tried."""
    work = names.queue()
    channel.queue_declare(work)
    wait = with_dlx(channel, names, key=work, **{"x-message-ttl": 1})
    channel.basic_publish("", work, b"job")
    tries = []
    for _ in range(5):
        message = get_one(channel, work)
        tries.append((message.properties.headers or {}).get("x-death", [{"count": 0}])[0]["count"])
        channel.basic_publish("", wait, message.body, message.properties)
    assert tries == [0, 1, 2, 3, 4]


def test_delivery_limit_on_a_classic_queue(channel, names):
    queue = names.queue()
    with channel_refused(
        406,
        f"PRECONDITION_FAILED - invalid arg 'x-delivery-limit' for queue '{queue}' in vhost '/' "
        "of queue type rabbit_classic_queue",
    ):
        channel.queue_declare(queue, arguments={"x-delivery-limit": 3})


def test_quorum_counts_deliveries_from_the_second_on(connection, channel, names):
    queue = names.queue()
    channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum"})
    inbox = Inbox(channel, queue)
    confirming(connection).basic_publish("", queue, b"m")
    inbox.wait(1)
    channel.basic_nack(inbox.messages[0].method.delivery_tag, requeue=True)
    inbox.wait(2)
    first, again = (message.properties.headers or {} for message in inbox.messages)
    assert "x-delivery-count" not in first
    assert again["x-delivery-count"] == 1


def test_quorum_dead_letters_when_the_limit_is_exceeded(channel, names):
    queue, target = names.queue(), names.queue()
    channel.queue_declare(target)
    dead = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
    channel.queue_declare(
        queue, durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 2, **dead}
    )
    publish_and_wait(channel, queue, b"m")
    for _ in range(3):
        channel.basic_nack(get_one(channel, queue, auto_ack=False).method.delivery_tag, requeue=True)
    (death,) = get_one(channel, target).properties.headers["x-death"]
    assert death["reason"] == "delivery_limit"
