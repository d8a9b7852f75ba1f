"""Arguments: field types, redeclaration with other arguments, and arguments that are refused."""

import struct

import pika
import pytest
from pika import spec

from protocols.amqp_0_9_1.python.fields import entry, read_table, shortstr, table, value
from support.steps import channel_refused, closed_later, confirming, is_empty
from support.waiting import pump_until

EVERY_TYPE = {
    "bool": ("t", True),
    "int8": ("b", -8),
    "uint8": ("B", 200),
    "int16": ("s", -1600),
    "uint16": ("u", 60000),
    "int32": ("I", -320000),
    "uint32": ("i", 4_000_000_000),
    "int64": ("l", -(2**60)),
    "float": ("f", 0.5),
    "double": ("d", 616.47),
    "decimal": ("D", (2, 61647)),
    "string": ("S", b"GOOG"),
    "bytes": ("x", b"\x00\xff"),
    "timestamp": ("T", 1_700_000_000),
    "void": ("V", None),
}
HEADERS_FLAG = struct.pack(">H", 1 << 13)


def declare_with(one, queue, arguments):
    """Sends queue.declare with encoded arguments."""
    one.raw_method(1, 50, 10, struct.pack(">H", 0) + shortstr(queue) + b"\x00" + arguments)


def test_every_field_type_comes_back_as_sent(raw, queue):
    one = raw()
    one.open_channel()
    entries = [entry(name, kind, content) for name, (kind, content) in EVERY_TYPE.items()]
    nested = entry("table", "F", entries)
    array = entry("array", "A", [value(kind, content) for kind, content in EVERY_TYPE.values()])
    one.publish(1, "", queue, b"m", HEADERS_FLAG + table(*entries, nested, array))
    one.method(1, spec.Basic.Get(queue=queue, no_ack=True))
    properties = one.expect_content(1, spec.Basic.GetOk).properties
    assert properties[:2] == HEADERS_FLAG
    found, _ = read_table(properties, 2)
    assert found == {**EVERY_TYPE, "table": ("F", EVERY_TYPE), "array": ("A", list(EVERY_TYPE.values()))}


@pytest.mark.parametrize("kind", ["b", "B", "s", "u", "I", "i", "l"])
def test_arguments_take_integers_of_any_width(raw, names, kind):
    one, queue = raw(), names.queue()
    one.open_channel()
    declare_with(one, queue, table(entry("x-max-length", kind, 1)))
    one.expect(1, spec.Queue.DeclareOk)
    one.publish(1, "", queue, b"first")
    one.publish(1, "", queue, b"second")
    one.method(1, spec.Basic.Get(queue=queue, no_ack=True))
    assert one.expect_content(1, spec.Basic.GetOk).body == b"second"


def test_names_take_any_utf8_up_to_255_octets(channel, names):
    name = names("a name, with: \u00fc & \u4e2d ")
    name += "x" * (255 - len(name.encode()))
    names.queues.append(name)
    assert channel.queue_declare(name).method.queue == name
    channel.queue_bind(name, "amq.direct", routing_key="k" * 255)


@pytest.mark.parametrize(
    "argument, received, current",
    [("durable", "true", "false"), ("auto_delete", "true", "false")],
)
def test_redeclared_with_another_flag(channel, names, argument, received, current):
    queue = names.queue()
    channel.queue_declare(queue)
    with channel_refused(
        406,
        f"PRECONDITION_FAILED - inequivalent arg '{argument}' for queue '{queue}' in vhost '/': "
        f"received '{received}' but current is '{current}'",
    ):
        channel.queue_declare(queue, **{argument: True})


@pytest.mark.parametrize(
    "first, second, difference",
    [
        ({"x-max-length": 1}, {}, "received none but current is the value '1' of type 'signedint'"),
        ({}, {"x-max-length": 5}, "received the value '5' of type 'signedint' but current is none"),
        ({"x-message-ttl": 1000}, {"x-message-ttl": 2000}, "received '2000' but current is '1000'"),
        (
            {"x-overflow": "drop-head"},
            {"x-overflow": "reject-publish"},
            "received 'reject-publish' but current is 'drop-head'",
        ),
        (
            {"x-overflow": "drop-head"},
            {},
            "received none but current is the value 'drop-head' of type 'longstr'",
        ),
        (
            {"x-dead-letter-exchange": ""},
            {"x-dead-letter-exchange": "amq.direct"},
            "received 'amq.direct' but current is ''",
        ),
        (
            {"x-single-active-consumer": True},
            {},
            "received none but current is the value 'true' of type 'bool'",
        ),
        ({"x-max-priority": 3}, {"x-max-priority": 4}, "received '4' but current is '3'"),
        ({"x-expires": 60000}, {"x-expires": 50000}, "received '50000' but current is '60000'"),
    ],
)
def test_redeclared_with_another_argument(channel, names, first, second, difference):
    queue = names.queue()
    channel.queue_declare(queue, arguments=first)
    (argument,) = {**first, **second}
    with channel_refused(
        406,
        f"PRECONDITION_FAILED - inequivalent arg '{argument}' for queue '{queue}' in vhost '/': {difference}",
    ):
        channel.queue_declare(queue, arguments=second)


def test_integers_compare_by_value_whatever_their_width(raw, names):
    one, queue = raw(), names.queue()
    one.open_channel()
    for kind in "bsIl":
        declare_with(one, queue, table(entry("x-max-length", kind, 7)))
        assert one.expect(1, spec.Queue.DeclareOk).queue == queue


def test_unknown_arguments_may_differ(channel, names):
    queue = names.queue()
    channel.queue_declare(queue, arguments={"x-our-own-note": "one"})
    assert channel.queue_declare(queue, arguments={"x-our-own-note": "two"}).method.queue == queue
    assert channel.queue_declare(queue).method.queue == queue


@pytest.mark.parametrize(
    "flag, other",
    [
        ("durable", {"durable": True}),
        ("auto_delete", {"auto_delete": True}),
        ("internal", {"internal": True}),
    ],
)
def test_redeclared_exchange_with_another_flag(channel, names, flag, other):
    exchange = names.exchange()
    channel.exchange_declare(exchange, "direct")
    with channel_refused(
        406,
        f"PRECONDITION_FAILED - inequivalent arg '{flag}' for exchange '{exchange}' in vhost '/': "
        "received 'true' but current is 'false'",
    ):
        channel.exchange_declare(exchange, "direct", **other)


def test_redeclared_exchange_with_another_type(channel, names):
    exchange = names.exchange()
    channel.exchange_declare(exchange, "direct")
    with channel_refused(
        406,
        f"PRECONDITION_FAILED - inequivalent arg 'type' for exchange '{exchange}' in vhost '/': "
        "received 'fanout' but current is 'direct'",
    ):
        channel.exchange_declare(exchange, "fanout")


@pytest.mark.parametrize(
    "arguments, fault",
    [
        (
            {"x-message-ttl": "1000"},
            "invalid arg 'x-message-ttl' for queue '{queue}' in vhost '/': \"expected integer, got longstr\"",
        ),
        (
            {"x-message-ttl": -1},
            "invalid arg 'x-message-ttl' for queue '{queue}' in vhost '/': {value_negative,-1}",
        ),
        ({"x-expires": 0}, "invalid arg 'x-expires' for queue '{queue}' in vhost '/': {value_zero,0}"),
        (
            {"x-max-length": -1},
            "invalid arg 'x-max-length' for queue '{queue}' in vhost '/': {value_negative,-1}",
        ),
        (
            {"x-max-length-bytes": "1"},
            "invalid arg 'x-max-length-bytes' for queue '{queue}' in vhost '/': \"expected integer, got longstr\"",
        ),
        (
            {"x-max-priority": 256},
            "invalid arg 'x-max-priority' for queue '{queue}' in vhost '/': {max_value_exceeded,256}",
        ),
        (
            {"x-overflow": "explode"},
            "invalid arg 'x-overflow' for queue '{queue}' in vhost '/': invalid_overflow",
        ),
        (
            {"x-dead-letter-routing-key": "k"},
            "invalid arg 'x-dead-letter-routing-key' for queue '{queue}' in vhost '/': routing_key_but_no_dlx_defined",
        ),
        (
            {"x-dead-letter-exchange": 1},
            "invalid type 'signedint' for arg 'x-dead-letter-exchange' in queue '{queue}' in vhost '/'",
        ),
        (
            {"x-single-active-consumer": "yes"},
            "invalid arg 'x-single-active-consumer' for queue '{queue}' in vhost '/': {unacceptable_type,longstr}",
        ),
        (
            {"x-overflow": 1},
            "invalid arg 'x-overflow' for queue '{queue}' in vhost '/': {unacceptable_type,signedint}",
        ),
        (
            {"x-message-ttl": 2**40},
            "invalid arg 'x-message-ttl' for queue '{queue}' in vhost '/': {value_too_large,1099511627776}",
        ),
        (
            {"x-queue-type": "nonsense"},
            "invalid arg 'x-queue-type' for queue '{queue}' in vhost '/': \"unsupported queue type 'nonsense'\"",
        ),
    ],
    ids=lambda value: " ".join(f"{k}={v}" for k, v in value.items()) if isinstance(value, dict) else "",
)
def test_bad_queue_argument(channel, names, arguments, fault):
    queue = names.queue()
    with channel_refused(406, "PRECONDITION_FAILED - " + fault.replace("{queue}", queue)):
        channel.queue_declare(queue, arguments=arguments)


@pytest.mark.parametrize(
    "expiration, fault", [("abc", "no_integer"), ("-1", "{value_negative,-1}"), ("1.5", "...")]
)
def test_expiration_is_a_string_of_milliseconds(channel, queue, expiration, fault):
    channel.basic_publish("", queue, b"m", pika.BasicProperties(expiration=expiration))
    closed_later(channel, 406, f"PRECONDITION_FAILED - invalid expiration '{expiration}': {fault}")


def test_expiration_0_is_deliver_now_or_drop(connection, queue):
    channel = confirming(connection)
    soon = pika.BasicProperties(expiration="0")
    channel.basic_publish("", queue, b"nobody waits", soon)
    assert is_empty(channel, queue)
    taken = []
    channel.basic_consume(queue, lambda _c, _m, _p, body: taken.append(body), auto_ack=True)
    channel.basic_publish("", queue, b"somebody waits", soon)
    pump_until(connection, lambda: taken)
    assert taken == [b"somebody waits"]
