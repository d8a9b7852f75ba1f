"""Bad input gets the standard's error, at the smallest scope, and another connection continues to work."""

import struct

import pytest
from proton import symbol

from protocols.amqp_1_0.raw import SASL_HEADER, Code, composite, frame, message

ACCEPTED = composite(Code.ACCEPTED)


def compound(code, count, contents):
    return struct.pack(">BII", code, len(contents) + 4, count) + contents


def nested(depth):
    value = b"\x40"
    for _ in range(depth):
        value = compound(0xD0, 1, value)
    return value


BAD_VALUES = {
    "deep lists": nested(5_000),
    "deep descriptors": b"\0" * 50_000,
    "a chain of descriptors": b"\0\x44" * 25_000 + b"\x40",
    "four billion nulls": compound(0xF0, 2**32 - 1, b"\x40"),
    "four billion empty lists": compound(0xF0, 2**32 - 1, b"\x45"),
    "a count beyond the size": compound(0xD0, 2**31, b"\x40"),
    "a size beyond the frame": b"\xb0\xff\xff\xff\xff",
    "a key without a value": compound(0xD1, 1, b"\x40"),
    "an unknown type": b"\x57\0",
    "invalid UTF-8": b"\xa1\x01\xff",
}


@pytest.fixture(autouse=True)
def bystander(peer, name):
    yield
    peer.publish(f"{name}-bystander", "alive")
    assert peer.take(f"{name}-bystander") == ["alive"]


@pytest.mark.parametrize(("size", "offset", "kind"), [(2**32 - 1, 2, 0), (7, 2, 0), (0, 2, 0), (9, 1, 0), (9, 200, 0), (9, 2, 7)])
def test_a_wrong_frame_header_closes_the_connection(raw, size, offset, kind):
    client = raw().open()
    client.socket.sendall(struct.pack(">IBBHB", size, offset, kind, 0, 0x40))
    assert client.error(Code.CLOSE) == "amqp:connection:framing-error"


@pytest.mark.parametrize("value", BAD_VALUES)
def test_a_bad_value_rejects_its_message_or_closes_the_connection(raw, queue, value):
    client = raw().open()
    client.sender(0, queue)
    client.transfer(0, 0, b"\0\x53\x74" + compound(0xD1, 2, b"\xa1\x01k" + BAD_VALUES[value]) + message(b""))
    assert client.expect(Code.DISPOSITION)[4].value[0].value[0] == "amqp:decode-error"
    client.socket.sendall(frame(b"\0\x53\x15" + compound(0xD0, 5, b"\x41\x43\x40\x41" + BAD_VALUES[value])))
    assert client.error(Code.CLOSE) == "amqp:decode-error"


@pytest.mark.parametrize(
    ("fields", "condition"),
    [
        ((Code.TRANSFER, 7, 0, b"tag", 0), "amqp:session:unattached-handle"),
        ((Code.FLOW, 0, 9, 0, 9, 7, 0, 1), "amqp:session:unattached-handle"),
        ((Code.DETACH, 7), "amqp:session:unattached-handle"),
        ((Code.ATTACH, "again", 0, False), "amqp:session:handle-in-use"),
        ((Code.FLOW, 500, 9, 0, 9), "amqp:session:window-violation"),
        ((Code.FLOW, 0, 9, 2**30, 9), "amqp:session:window-violation"),
        ((Code.TRANSFER, 0, 0, b"tag", 0), "amqp:illegal-state"),
        ((Code.DISPOSITION, True, 5, 4, True, ACCEPTED), "amqp:invalid-field"),
    ],
)
def test_a_session_error_returns_the_deliveries_and_spares_the_connection(raw, peer, queue, fields, condition):
    peer.publish(queue, "held")
    client = raw().open()
    client.receiver(0, queue, credit=1)
    client.expect(Code.TRANSFER)
    client.send(*fields)
    assert client.error(Code.END) == condition
    client.send(Code.END)
    client.begin()
    assert peer.receiver(queue).receive().message.delivery_count == 1


@pytest.mark.parametrize(
    ("channel", "fields", "condition"),
    [
        (0, (Code.OPEN, "again"), "amqp:illegal-state"),
        (0, (Code.BEGIN, None, 0, 9, 9), "amqp:illegal-state"),
        (1, (Code.END,), "amqp:illegal-state"),
        (65535, (Code.BEGIN, None, 0, 9, 9), "amqp:connection:framing-error"),
        (0, (Code.ATTACH, "high", 2**32 - 1, False), "amqp:connection:framing-error"),
        (0, (Code.ATTACH, "no handle"), "amqp:decode-error"),
        (0, (Code.ACCEPTED,), "amqp:decode-error"),
    ],
)
def test_a_misplaced_frame_closes_the_connection(raw, channel, fields, condition):
    client = raw().open()
    client.send(*fields, channel=channel)
    assert client.error(Code.CLOSE) == condition


def test_ranges_of_two_billion_deliveries_settle_those_that_exist(raw, peer, queue):
    peer.publish(queue, "first", "second")
    client = raw().open()
    client.receiver(0, queue, credit=2**32 - 1)
    assert [client.expect(Code.TRANSFER)[1] for _ in range(2)] == [0, 1]
    for _ in range(1000):
        client.send(Code.DISPOSITION, True, 1, 2**31, True, ACCEPTED)
    client.send(Code.CLOSE)
    assert client.expect(Code.CLOSE) == []
    assert peer.take(queue) == ["first"]


def test_counters_wrap_around(raw, queue):
    client = raw().open(first=-2)
    client.sender(0, queue, first=-2)
    for delivery in range(-2, 2):
        client.transfer(0, delivery, message(b""))
        assert client.expect(Code.DISPOSITION)[1] == delivery % 2**32
    client.send(Code.FLOW, 0, 9, 2, 9, 0, 2, 0, None, False, True)
    flow = client.expect(Code.FLOW)
    assert (flow[0], flow[5]) == (2, 2)


def test_an_endless_message_detaches_its_link(raw, make_node):
    client = raw(make_node("limits: {message_size: 1 MiB}").start()).open()
    client.sender(0, "orders")
    for _ in range(20):
        client.transfer(0, 0, bytes(100_000), more=True)
    assert client.error(Code.DETACH) == "amqp:link:message-size-exceeded"


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "UNKNOWN"])
def test_a_sasl_exchange_cannot_be_prolonged(raw, mechanism):
    client = raw()
    client.header(SASL_HEADER)
    client.send(Code.INIT, symbol(mechanism))
    for _ in range(20):
        client.send(Code.RESPONSE, b"")
    assert client.expect(Code.OUTCOME) == [1]
    assert client.input.read() == b""


@pytest.mark.parametrize("header", [b"AMQP\2\1\0\0", b"AMQP\0\1\0\0"])
def test_other_layers_are_answered_with_the_sasl_header(raw, header):
    client = raw()
    assert client.header(header) == SASL_HEADER
    assert client.input.read() == b""
