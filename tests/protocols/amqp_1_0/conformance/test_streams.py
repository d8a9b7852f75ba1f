"""Streams, and the filters on properties and in SQL."""

import time

import pytest
from proton import Delivery, Described, Link, Message, Terminus, symbol, timestamp, ulong

from protocols.amqp_1_0.conformance.checks import refused, selector
from protocols.amqp_1_0.peer import contents

OFFSET = symbol("x-stream-offset")


def described(descriptor, value):
    return {descriptor: Described(symbol(descriptor), value)}


def start(offset):
    return described("rabbitmq:stream-offset-spec", offset)


def sql(text):
    return {"sql-filter": Described(ulong(0x120), text)}


def order(number):
    region = ["emea", "apac", "amer"][number % 3]
    annotations = {symbol("x-stream-filter-value"): region} if number < 5 else None
    properties = {"n": number, "region": region, "a b": 1}
    return Message(body=number, subject=f"order.{number}", group_id=region, priority=number, properties=properties, annotations=annotations)


@pytest.fixture
def stream(peer, make_queue, name):
    address = make_queue(name, queue_type="stream")
    peer.publish(address, *map(order, range(6)))
    return address


@pytest.mark.parametrize(
    ("offset", "first"),
    [("first", 0), (symbol("last"), 5), ("next", 6), (ulong(2), 2), (4, 4), ("1h", 0), (timestamp(0), 0), (timestamp(2**42), 6)],
    ids=repr,
)
def test_a_drain_gets_everything_from_an_offset(peer, stream, offset, first):
    received = [it.message for it in peer.receiver(stream, filter=start(offset)).drain()]
    assert [it.body for it in received] == [it.annotations[OFFSET] for it in received] == list(range(first, 6))


def test_a_link_starts_at_the_end_unless_it_copies(peer, stream):
    assert peer.take(stream) == []
    assert peer.take(stream, distribution_mode=Terminus.DIST_MODE_COPY) == list(range(6))
    assert [it.message.body for it in peer.receiver(stream, filter=start(5), link={"snd_settle_mode": Link.SND_SETTLED}).drain()] == [5]


def test_a_link_property_stores_the_offset_and_a_release_holds_it_back(peer, stream):
    named = {"filter": start("first"), "link": {"properties": {symbol("x-stream-consumer-name"): "audit"}}}
    receiver = peer.receiver(stream, **named)
    for received in receiver.drain():
        received.settle(Delivery.RELEASED if received.message.body == 4 else Delivery.ACCEPTED)
    assert receiver.drain() == []
    receiver.close()
    assert [peer.take(stream, **named) for _ in range(2)] == [[4, 5], []]


FILTERS = [
    (sql("p.subject LIKE 'order%' AND region != \"emea\" AND n % 2 = 1 AND h.priority > 3"), [5]),
    (sql("[a b] = 1 AND region < 'b' AND properties.group_id <> 'amer'"), [1, 4]),
    (described("amqp:properties-filter", {symbol("group-id"): "emea", symbol("subject"): "&s:.3"}), [3]),
    (described("amqp:application-properties-filter", {"region": "&p:a"}) | sql("n > 1") | selector("n < 5"), [2, 4]),
]


@pytest.mark.parametrize(("filters", "expected"), FILTERS)
def test_filters_select_on_streams_and_on_queues(peer, stream, make_queue, name, filters, expected):
    receiver = peer.receiver(stream, filter=start("first") | filters)
    assert (receiver.take(), set(contents(receiver.remote.filter))) == (expected, set(start("first") | filters))
    peer.publish(queue := make_queue(f"{name}-queue"), *map(order, range(6)))
    assert peer.take(queue, filter=filters) == expected


def test_stream_filters_and_the_time(peer, stream):
    values = start("first") | described("rabbitmq:stream-filter", ["emea", "apac"])
    assert peer.take(stream, filter=values) == [0, 1, 3, 4]
    assert peer.take(stream, filter=values | described("rabbitmq:stream-match-unfiltered", True)) == [0, 1, 3, 4, 5]
    assert peer.take(stream, filter=start(5) | sql(f"UTC() > {int(time.time() * 1000) - 60_000}")) == [5]


@pytest.mark.parametrize(
    "filters",
    [sql("n ="), sql(""), sql("p.nothing = 1"), sql(7), described("amqp:properties-filter", {symbol("nothing"): 1}), start("bogus")],
    ids=repr,
)
def test_an_invalid_filter_is_refused(peer, stream, filters):
    with refused("amqp:invalid-field"):
        peer.receiver(stream, filter=filters)
