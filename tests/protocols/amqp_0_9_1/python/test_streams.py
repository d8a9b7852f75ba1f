"""Streams, as far as RabbitMQ behaves the same. storage/durability/test_streams.py tests the rest."""

import time
from datetime import UTC, datetime

import pytest
from pika import BasicProperties

from support.node import after
from support.steps import Inbox, channel_refused, confirming, connection_refused
from support.streams import OFFSET, STREAM, Reader, append
from support.waiting import pump_until

FILTER_VALUE = "x-stream-filter-value"


@pytest.fixture
def stream(channel, names):
    name = names.queue()
    channel.queue_declare(name, durable=True, arguments=STREAM)
    return name


@pytest.fixture
def publisher(connection):
    return confirming(connection)


@pytest.mark.parametrize(
    ("flags", "word"),
    [({}, "non-durable"), ({"durable": True, "exclusive": True}, "exclusive-owner"), ({"durable": True, "auto_delete": True}, "auto-delete")],
)
def test_a_stream_is_durable_and_shared(channel, names, flags, word):
    name = names.queue()
    with channel_refused(406, f"PRECONDITION_FAILED - invalid property '{word}' for queue '{name}' in vhost '/'"):
        channel.queue_declare(name, arguments=STREAM, **flags)


def test_accepted_arguments(channel, names):
    arguments = STREAM | {"x-max-length-bytes": 0, "x-max-age": "7D", "x-stream-max-segment-size-bytes": 100_000, "x-stream-filter-size-bytes": 32}
    arguments |= {"x-initial-cluster-size": 1, "x-queue-leader-locator": "balanced", "x-consumer-timeout": 60_000, "x-unknown": 1}
    name = names.queue()
    assert [channel.queue_declare(name, durable=True, arguments=arguments).method.message_count for _ in range(2)] == [0, 0]


@pytest.mark.parametrize(
    ("argument", "value"),
    [
        *((f"x-{name}", 5) for name in ("message-ttl", "expires", "max-length", "max-priority", "delivery-limit")),
        ("x-overflow", "drop-head"),
        ("x-dead-letter-exchange", "dead"),
        ("x-single-active-consumer", True),
        ("x-queue-mode", "lazy"),
    ],
)
def test_refused_arguments(channel, names, argument, value):
    name = names.queue()
    with channel_refused(406, f"PRECONDITION_FAILED - invalid arg '{argument}' for queue '{name}' in vhost '/'..."):
        channel.queue_declare(name, durable=True, arguments=STREAM | {argument: value})


@pytest.mark.parametrize(
    ("argument", "value"),
    [
        *(("x-max-age", age) for age in ("7d", "10", "0s", "1h30m", 10)),
        ("x-stream-filter-size-bytes", 15),
        ("x-stream-filter-size-bytes", 256),
        ("x-stream-max-segment-size-bytes", 4_000_000_000),
        ("x-initial-cluster-size", 0),
    ],
)
def test_bad_values(channel, names, argument, value):
    with channel_refused(406):
        channel.queue_declare(names.queue(), durable=True, arguments=STREAM | {argument: value})


@pytest.mark.parametrize("change", [{"x-queue-type": "quorum"}, {"x-max-age": "24h"}, {"x-stream-max-segment-size-bytes": 200_000}], ids=str)
def test_a_redeclaration_must_be_equivalent(channel, names, change):
    name, arguments = names.queue(), STREAM | {"x-max-age": "1D", "x-stream-max-segment-size-bytes": 100_000}
    channel.queue_declare(name, durable=True, arguments=arguments)
    with channel_refused(406, "PRECONDITION_FAILED - inequivalent arg..."):
        channel.queue_declare(name, durable=True, arguments=change if "x-queue-type" in change else arguments | change)


def test_a_consumer_needs_a_prefetch_and_acknowledgements(connection, stream):
    with channel_refused(406, f"PRECONDITION_FAILED - consumer prefetch count is not set for stream queue '{stream}' in vhost '/'"):
        Inbox(connection.channel(), stream)
    with channel_refused(406):
        Reader(connection, stream, arguments={"x-priority": 1})
    with connection_refused(540, f"NOT_IMPLEMENTED - automatic acknowledgement not supported by stream queue '{stream}' in vhost '/'"):
        Reader(connection, stream, auto_ack=True)


def test_where_a_consumer_starts(connection, publisher, stream):
    append(publisher, stream, range(5))
    starts = [(None, 5), ("next", 5), ("first", 0), ("last", 4), (2, 2), (-1, 0), ("1h", 0), (datetime(2020, 1, 1, tzinfo=UTC), 0)]
    readers = [(Reader(connection, stream, offset), first) for offset, first in starts]
    append(publisher, stream, range(5, 8))
    for reader, first in readers:
        assert reader.through(7) == reader.offsets == list(range(first, 8))
    with channel_refused(406):
        Reader(connection, stream, "3")


def test_an_offset_beyond_the_end_waits(connection, publisher, stream):
    reader = Reader(connection, stream, 3)
    append(publisher, stream, range(5))
    assert reader.through(4) == [3, 4]


def test_a_timestamp_selects_by_arrival(connection, publisher, stream):
    append(publisher, stream, range(2))
    second = int(time.time()) + 1
    # Fairlead's clock follows the system clock only to within 0.01 s.
    after(second + 0.01)
    append(publisher, stream, range(2, 4))
    assert Reader(connection, stream, datetime.fromtimestamp(second, UTC)).through(3) == [2, 3]


def test_a_delivery_keeps_its_address_and_properties(connection, publisher, stream):
    publisher.queue_bind(stream, "amq.topic", f"{stream}.*")
    properties = BasicProperties(content_type="text/plain", message_id="m", expiration="1", headers={OFFSET: 99, "region": "eu"})
    publisher.basic_publish("amq.topic", f"{stream}.key", b"body", properties)
    after(time.time() + 0.01)
    reader = Reader(connection, stream, "first")
    assert reader.wait(1) == [b"body"]
    method, received, _ = reader.messages[0]
    assert (method.exchange, method.routing_key, method.redelivered) == ("amq.topic", f"{stream}.key", False)
    assert (received.content_type, received.message_id, received.headers) == ("text/plain", "m", {OFFSET: 0, "region": "eu"})


def test_every_settlement_only_returns_credit(connection, publisher, stream):
    append(publisher, stream, range(4))
    reader = Reader(connection, stream, "first", prefetch=1, acks=False, consumer_tag="mine")
    for tag, settle in enumerate((reader.channel.basic_ack, reader.channel.basic_nack, reader.channel.basic_reject), 1):
        assert reader.numbers(tag) == list(range(tag))
        settle(tag)
    assert reader.numbers(4) == [0, 1, 2, 3]
    reader.channel.close()
    assert Reader(connection, stream, "first", consumer_tag="mine").through(3) == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({"x-stream-filter": "eu"}, [0, 4]),
        ({"x-stream-filter": ["eu", "us"]}, [0, 1, 4]),
        ({"x-stream-filter": "eu", "x-stream-match-unfiltered": True}, [0, 3, 4]),
    ],
    ids=["string", "array", "unfiltered"],
)
def test_filters(connection, publisher, stream, arguments, expected):
    for number, value in enumerate(["eu", "us", "asia", None, "eu"]):
        append(publisher, stream, [number], headers=value and {FILTER_VALUE: value})
    assert Reader(connection, stream, "first", arguments).through(4) == expected


def test_an_empty_filter_value_counts_as_none(connection, publisher, stream):
    for number, value in enumerate(["eu", "", "us", "eu"]):
        append(publisher, stream, [number], headers={FILTER_VALUE: value})
    assert Reader(connection, stream, "first", {"x-stream-filter": "eu", "x-stream-match-unfiltered": True}).through(3) == [0, 1, 3]
    assert Reader(connection, stream, "first", {"x-stream-filter": "eu"}).through(3) == [0, 3]


@pytest.mark.parametrize("operation", ["basic.get", "queue.purge"])
def test_nothing_can_be_taken(channel, stream, operation):
    with connection_refused(540, f"NOT_IMPLEMENTED - {operation} not supported by stream queues queue '{stream}' in vhost '/'"):
        getattr(channel, operation.replace(".", "_"))(stream)


def test_transactions_and_dead_letters_append(connection, publisher, names, stream):
    reader, transacted, source = Reader(connection, stream, "first"), connection.channel(), names.queue()
    transacted.tx_select()
    append(transacted, stream, [9])
    transacted.tx_rollback()
    append(transacted, stream, [0, 1])
    transacted.tx_commit()
    publisher.queue_declare(source, durable=True, arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": stream})
    append(publisher, source, [2])
    assert reader.through(2) == reader.offsets == [0, 1, 2]


def test_a_deletion_cancels_the_consumers_and_the_name_begins_again(connection, publisher, stream):
    append(publisher, stream, range(3))
    reader = Reader(connection, stream, "first", acks=False)
    reader.wait(3)
    publisher.queue_delete(stream)
    pump_until(connection, lambda: reader.cancelled, "basic.cancel")
    publisher.queue_declare(stream, durable=True, arguments=STREAM)
    append(publisher, stream, [7])
    reader = Reader(connection, stream, "first")
    assert (reader.through(7), reader.offsets) == ([7], [0])
