"""Exclusive queues, reserved and empty names, and deleting what is missing."""

import re

import pytest
from pika import spec

from support.publishing import publish_and_wait
from support.steps import channel_refused, closed_later, confirming, get_one

LOCKED = (
    "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue '{queue}' in vhost '/'. "
    "It could be originally declared on another connection or the exclusive property value does not match "
    "that of the original declaration."
)


@pytest.mark.parametrize(
    "operation",
    [
        pytest.param(lambda ch, q: ch.queue_declare(q, exclusive=True), id="declare"),
        pytest.param(lambda ch, q: ch.queue_declare(q, passive=True), id="passive"),
        pytest.param(lambda ch, q: ch.basic_consume(q, lambda *_: None), id="consume"),
        pytest.param(lambda ch, q: ch.basic_get(q), id="get"),
        pytest.param(lambda ch, q: ch.queue_bind(q, "amq.direct", "k"), id="bind"),
        pytest.param(lambda ch, q: ch.queue_unbind(q, "amq.direct", "k"), id="unbind"),
        pytest.param(lambda ch, q: ch.queue_purge(q), id="purge"),
        pytest.param(lambda ch, q: ch.queue_delete(q), id="delete"),
    ],
)
def test_exclusive_queue_from_another_connection(connect, channel, names, operation):
    queue = names("exclusive")
    channel.queue_declare(queue, exclusive=True)
    channel.queue_bind(queue, "amq.direct", "k")
    with channel_refused(405, LOCKED.format(queue=queue)):
        operation(connect().channel(), queue)


def test_exclusive_flag_that_differs(channel, names):
    queue = names.queue()
    channel.queue_declare(queue)
    with channel_refused(405, LOCKED.format(queue=queue)):
        channel.queue_declare(queue, exclusive=True)


def test_another_connection_may_publish_to_it(connect, channel, names):
    queue = names("exclusive")
    channel.queue_declare(queue, exclusive=True)
    confirming(connect()).basic_publish("", queue, b"hello", mandatory=True)
    assert get_one(channel, queue).body == b"hello"


def test_durable_exclusive_dies_with_its_connection(connect, channel, names):
    queue = names("exclusive")
    owner = connect()
    owner.channel().queue_declare(queue, durable=True, exclusive=True)
    owner.close()
    with channel_refused(404, f"NOT_FOUND - no queue '{queue}' in vhost '/'"):
        channel.queue_declare(queue, passive=True)


def test_reserved_queue_name(connection):
    with channel_refused(403, "ACCESS_REFUSED - queue name 'amq.foo' contains reserved prefix 'amq.*'"):
        connection.channel().queue_declare("amq.foo")
    with channel_refused(404, "NOT_FOUND - no queue 'amq.foo' in vhost '/'"):
        connection.channel().queue_declare("amq.foo", passive=True)


def test_reserved_exchange_name(channel):
    with channel_refused(403, "ACCESS_REFUSED - exchange name 'amq.foo' contains reserved prefix 'amq.*'"):
        channel.exchange_declare("amq.foo", "direct")


def test_system_exchange_is_not_deleted(channel):
    with channel_refused(
        403, "ACCESS_REFUSED - deletion of system exchange 'amq.direct' in vhost '/' not allowed"
    ):
        channel.exchange_delete("amq.direct")


@pytest.mark.parametrize(
    "operation",
    [
        pytest.param(lambda ch, q: ch.queue_bind(q, "", "k"), id="bind"),
        pytest.param(lambda ch, q: ch.queue_unbind(q, "", "k"), id="unbind"),
        pytest.param(lambda ch, q: ch.exchange_declare("", "direct"), id="declare"),
        pytest.param(lambda ch, q: ch.exchange_delete(""), id="delete"),
        pytest.param(lambda ch, q: ch.exchange_bind("", "amq.direct", "k"), id="bind as destination"),
        pytest.param(lambda ch, q: ch.exchange_bind("amq.direct", "", "k"), id="bind as source"),
    ],
)
def test_default_exchange_is_untouchable(channel, queue, connection, operation):
    with channel_refused(403, "ACCESS_REFUSED - operation not permitted on the default exchange"):
        operation(connection.channel(), queue)


def test_internal_exchange_takes_no_publish(channel, names):
    exchange = names.exchange()
    channel.exchange_declare(exchange, "direct", internal=True)
    channel.basic_publish(exchange, "k", b"m")
    closed_later(
        channel, 403, f"ACCESS_REFUSED - cannot publish to internal exchange '{exchange}' in vhost '/'"
    )


def test_unknown_exchange_type(channel):
    with channel_refused(406, "PRECONDITION_FAILED - unknown exchange type 'x-nonsense'"):
        channel.exchange_declare("whatever", "x-nonsense")


def test_deleting_what_is_missing(channel, names):
    assert channel.queue_delete(names("missing")).method.message_count == 0
    channel.exchange_delete(names("missing"))
    channel.queue_declare("", exclusive=True)


def test_unbinding_what_is_missing(channel, queue, names):
    channel.queue_unbind(queue, "amq.direct", "never bound")
    channel.queue_unbind(names("missing"), "amq.direct", "k")
    channel.queue_unbind(queue, names("missing"), "k")
    channel.exchange_unbind("amq.fanout", names("missing"), "k")
    channel.queue_declare("", exclusive=True)


def test_cancelling_an_unknown_tag(raw):
    one = raw()
    one.open_channel()
    assert one.call(1, spec.Basic.Cancel("never used"), spec.Basic.CancelOk).consumer_tag == "never used"


def test_binding_what_is_missing(connection, queue, names):
    missing = names("missing")
    with channel_refused(404, f"NOT_FOUND - no queue '{missing}' in vhost '/'"):
        connection.channel().queue_bind(missing, "amq.direct", "k")
    with channel_refused(404, f"NOT_FOUND - no exchange '{missing}' in vhost '/'"):
        connection.channel().queue_bind(queue, missing, "k")


def test_publish_to_a_missing_exchange_closes_later(channel, names):
    missing = names("missing")
    channel.basic_publish(missing, "k", b"m")
    closed_later(channel, 404, f"NOT_FOUND - no exchange '{missing}' in vhost '/'")


def test_delete_if_unused_and_if_empty(connection, queue):
    consumer = connection.channel()
    consumer.basic_consume(queue, lambda *_: None)
    with channel_refused(406, f"PRECONDITION_FAILED - queue '{queue}' in vhost '/' in use"):
        connection.channel().queue_delete(queue, if_unused=True)
    consumer.close()
    publish_and_wait(connection.channel(), queue, b"m")
    with channel_refused(406, f"PRECONDITION_FAILED - queue '{queue}' in vhost '/' not empty"):
        connection.channel().queue_delete(queue, if_empty=True)


def test_empty_name_is_the_last_declared_queue(channel, queue):
    channel.queue_bind("", "amq.direct", queue)
    channel.basic_publish("amq.direct", queue, b"m")
    assert get_one(channel, "").body == b"m"
    assert channel.queue_purge("").method.message_count == 0
    assert channel.queue_delete("").method.message_count == 0


def test_empty_name_and_key_bind_the_queue_by_its_name(channel, queue):
    channel.queue_bind("", "amq.direct", "")
    channel.basic_publish("amq.direct", queue, b"m")
    assert get_one(channel, queue).body == b"m"


def test_empty_name_with_nothing_declared(connection):
    for operation in (
        lambda ch: ch.queue_bind("", "amq.direct", "k"),
        lambda ch: ch.basic_get(""),
        lambda ch: ch.queue_purge(""),
        lambda ch: ch.queue_delete(""),
    ):
        with channel_refused(404, "NOT_FOUND - no previously declared queue"):
            operation(connection.channel())


def test_generated_names(raw, queue):
    one = raw()
    one.open_channel()
    declared = one.call(1, spec.Queue.Declare(queue="", exclusive=True), spec.Queue.DeclareOk).queue
    assert re.fullmatch(r"amq\.gen-[A-Za-z0-9_-]{22}", declared)
    tag = one.call(1, spec.Basic.Consume(queue=queue), spec.Basic.ConsumeOk).consumer_tag
    assert re.fullmatch(r"amq\.ctag-[A-Za-z0-9_-]{22}", tag)
