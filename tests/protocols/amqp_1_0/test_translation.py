"""The table of docs/clients/translation.md in all nine directions, with Proton, pika and qpid.messaging."""

import datetime
import decimal
import uuid

import proton
import pytest
from proton import UNDESCRIBED, Array, Data, Delivery, Described, Message, symbol, ulong

from protocols.amqp_1_0.sections import DATA, SEQUENCE, VALUE, section
from protocols.crossing.clients import Messaging, Pika
from support.node import OPEN, Nodes

PROTOCOLS = ["1.0", "0-9-1", "0-10"]
ID = uuid.UUID("00112233-4455-6677-8899-aabbccddeeff")
SECONDS = 1_700_000_000
DATE = datetime.datetime.fromtimestamp(SECONDS, datetime.timezone.utc)
TEXT = "Grüße, 世界 \U0001f6a2"
TOPIC = "; {node: {type: topic}}"
LONG = "i" * 300
MAP, LIST = {"a": [1, {"b": None}], "c": TEXT}, [1, "a", [True]]


def raw(data):
    """Bytes in the notation of messaging.py."""
    return {"bytes": data.hex()}


def row(*views, senders=PROTOCOLS):
    """The fields of one message in each of PROTOCOLS. Whichever of `senders` sends its view, each receiver gets its own."""
    return dict(zip(PROTOCOLS, views, strict=True)), senders


def header(in_1_0, in_0_9_1, in_0_10, name="h", annotation=None, senders=PROTOCOLS):
    view = {"annotations": {symbol(annotation): in_1_0}} if annotation else {"properties": {name: in_1_0}}
    return row(view, {"headers": {name: in_0_9_1}}, {"properties": {name: in_0_10}}, senders=senders)


def encoded(*sections, in_0_10=None):
    body = b"".join(sections)
    opaque = {"content": raw(body), "properties": {"x-amqp-type": "amqp-1.0"}}
    return row({"sections": body}, {"body": body, "type": "amqp-1.0"}, in_0_10 or opaque, senders=["1.0"] if in_0_10 else PROTOCOLS)


ROWS = {
    "durable": row({"durable": True}, {"delivery_mode": 2}, {"durable": True}),
    "transient": row({"durable": False}, {"delivery_mode": 1}, {"durable": False}),
    "priority": row(*[{"priority": 7}] * 3),
    "priority 0": row(*[{"priority": 0}] * 3),
    "time to live": row({"ttl": 600.0}, {"expiration": "600000"}, {"ttl": 600.0}),
    # qpid.messaging cannot set the timestamp.
    "creation time": row(
        {"creation_time": float(SECONDS)},
        {"timestamp": SECONDS},
        {"properties": {"x-amqp-0-10.timestamp": {"timestamp": SECONDS}}},
        senders=["1.0", "0-9-1"],
    ),
    "content type": row({"content_type": symbol("a/b")}, {"content_type": "a/b"}, {"content_type": "a/b"}),
    "content encoding": row(
        {"content_encoding": symbol("gzip")}, {"content_encoding": "gzip"}, {"properties": {"x-amqp-0-10.content-encoding": "gzip"}}
    ),
    "user": row({"user_id": b"guest"}, {"user_id": "guest"}, {"user_id": raw(b"guest")}),
    "application": row({"annotations": {"x-basic-app-id": "shop"}}, {"app_id": "shop"}, {"properties": {"x-amqp-0-10.app-id": raw(b"shop")}}),
    "type": row({"annotations": {"x-basic-type": "quote"}}, {"type": "quote"}, {"properties": {"x-amqp-type": "quote"}}),
    "subject": row({"subject": "news"}, {"headers": {"qpid.subject": "news"}}, {"subject": "news"}),
    "group": row(
        {"group_id": "g", "group_sequence": 3},
        {"headers": {"JMSXGroupID": "g", "JMSXGroupSeq": 3}},
        {"properties": {"JMSXGroupID": "g", "JMSXGroupSeq": 3}},
    ),
    "fields of 1.0 only": row({"address": "a", "reply_to_group_id": "g", "expiry_time": 4e9}, {}, {}, senders=["1.0"]),
    "reply to a queue": row({"reply_to": "/queues/a%24b"}, {"reply_to": "a$b"}, {"reply_to": "a$b"}),
    "empty reply address": row({"reply_to": None}, {"reply_to": ""}, {"reply_to": None}, senders=["0-9-1"]),
    "reply to a name": row(*[{"reply_to": "answers"}] * 3, senders=["1.0"]),
    "reply to an exchange": row({"reply_to": "/exchanges/e/k"}, {"reply_to": "e/k"}, {"reply_to": f"e/k{TOPIC}"}, senders=["1.0", "0-10"]),
    "reply to a topic": row({"reply_to": "topic://t"}, {"reply_to": "amq.topic/t"}, {"reply_to": f"amq.topic/t{TOPIC}"}, senders=["1.0"]),
    "string id": row({"id": "m"}, {"message_id": "m"}, {"properties": {"x-amqp-message-id": "m"}}),
    "numeric id": row({"id": 7}, {"message_id": "7"}, {"properties": {"x-amqp-message-id": "7"}}, senders=["1.0"]),
    "UUID of 1.0": row({"id": ID}, {"message_id": ID.urn}, {"id": {"uuid": str(ID)}}, senders=["1.0"]),
    "UUID of 0-9-1": row({"id": ID}, {"message_id": ID.urn}, {"properties": {"x-amqp-message-id": ID.urn}}, senders=["0-9-1"]),
    "UUID of 0-10": row({"id": ID}, {"message_id": str(ID)}, {"id": {"uuid": str(ID)}}, senders=["0-10"]),
    "long id": row({"id": LONG}, {"headers": {"x-message-id": LONG}}, {"properties": {"x-amqp-message-id": LONG}}, senders=["1.0"]),
    "long id in a header": row({"id": LONG}, {"headers": {"x-message-id": LONG}}, {}, senders=["0-9-1"]),
    "string correlation": row({"correlation_id": "c"}, {"correlation_id": "c"}, {"correlation_id": raw(b"c")}),
    "UUID correlation": row({"correlation_id": ID}, {"correlation_id": ID.urn}, {"correlation_id": raw(ID.urn.encode())}),
    "binary correlation": row(
        {"correlation_id": b"\xff"}, {"headers": {"x-correlation-id": b"\xff"}}, {"correlation_id": raw(b"\xff")}, senders=["1.0"]
    ),
    "annotation": header("v", "v", "v", "x-note", "x-note"),
    "JMS annotation": header(proton.byte(3), 3, 3, "x-opt-jms-msg-type", "x-opt-jms-msg-type"),
    "further keys": header(["k"], ["k"], ["k"], "CC", "x-cc"),
    "null": header(None, None, None),
    "boolean": header(True, True, True),
    "long": header(*[-(2**40)] * 3),
    "int": header(proton.int32(-7), -7, -7, senders=["1.0", "0-9-1"]),
    **{
        kind.__name__: header(kind(number), number, number, senders=["1.0"])
        for kind, number in [(proton.byte, 7), (proton.ubyte, 7), (proton.short, -300), (proton.ushort, 60000), (proton.uint, 2**31), (ulong, 7)]
    },
    "large ulong": header(ulong(2**63), str(2**63), 2**63, senders=["1.0"]),
    "double": header(2.0, 2, 2.0, senders=["1.0", "0-10"]),
    "float": header(proton.float32(2), 2, 2.0, senders=["1.0"]),
    "decimal": header(2.5, decimal.Decimal("2.5"), 2.5, senders=["0-9-1"]),
    "decimal32": header(proton.decimal32(0x33000007), 70, 70.0, senders=["1.0"]),
    "decimal64": header(proton.decimal64(0x31C0000000000007), 7, 7.0, senders=["1.0"]),
    "decimal128": header(proton.decimal128(b"\x30\x40" + bytes(13) + b"\x07"), 7, 7.0, senders=["1.0"]),
    "string": header(TEXT, TEXT, TEXT),
    "long string": header("s" * 70_000, "s" * 70_000, raw(b"s" * 70_000), senders=["1.0", "0-9-1"]),
    "symbol": header(symbol("s"), "s", "s", senders=["1.0"]),
    "char": header(proton.char("世"), "世", "世", senders=["1.0"]),
    "binary": header(b"\0\xff", b"\0\xff", raw(b"\0\xff")),
    "uuid of 1.0": header(ID, str(ID), str(ID), senders=["1.0"]),
    "uuid of 0-10": header(ID.bytes, ID.bytes, {"uuid": str(ID)}, senders=["0-10"]),
    "timestamp": header(proton.timestamp(SECONDS * 1000), DATE, {"timestamp": SECONDS}),
    "list": header(LIST, LIST, LIST, annotation="x-opt-header-h"),
    "map": header(MAP, MAP, MAP, annotation="x-opt-header-h"),
    "array": header(Array(UNDESCRIBED, Data.INT, 1, 2), [1, 2], [1, 2], "x-a", "x-a", senders=["1.0"]),
    "described": header(Described(symbol("url"), "u"), "u", "u", senders=["1.0"]),
    **{
        f"{len(data)} bytes": row({"sections": section(DATA, data)}, {"body": data}, {"content": raw(data)})
        for data in [b"", b"\0\xff", bytes(range(256)) * 600]
    },
    "binary value": row({"sections": section(VALUE, b"\xff")}, {"body": b"\xff"}, {"content": raw(b"\xff")}, senders=["1.0"]),
    "string value": row({"body": TEXT}, {"body": TEXT.encode(), "content_type": "text/plain"}, {"content": TEXT}, senders=["1.0"]),
    "text": row(
        {"sections": section(DATA, TEXT.encode()), "content_type": symbol("text/plain")},
        {"body": TEXT.encode(), "content_type": "text/plain"},
        {"content": TEXT},
    ),
    "no body": row({"body": None}, {"body": b"", "type": None}, {"content": raw(b"")}, senders=["1.0"]),
    "null value": row({"sections": section(VALUE, None)}, {"body": b"", "type": None}, {"content": raw(b"")}, senders=["1.0"]),
    "no body of 0-10": row({"sections": section(VALUE, None)}, {"body": b""}, {"content": None}, senders=["0-10"]),
    "map value": encoded(section(VALUE, MAP), in_0_10={"content": MAP, "content_type": "amqp/map"}),
    "list value": encoded(section(VALUE, LIST), in_0_10={"content": LIST, "content_type": "amqp/list"}),
    "sequence": encoded(section(SEQUENCE, LIST), in_0_10={"content": LIST}),
    "number value": encoded(section(VALUE, 7)),
    "map with numeric keys": encoded(section(VALUE, {1: 2})),
    "two data sections": encoded(section(DATA, b"a"), section(DATA, b"b")),
    "two sequences": encoded(section(SEQUENCE, [1]), section(SEQUENCE, [2])),
    "not sections": row({"sections": section(DATA, b"\0S")}, {"body": b"\0S", "type": "amqp-1.0"}, {"content": raw(b"\0S")}, senders=["0-9-1"]),
    **{
        kind: row(
            {"body": body, "annotations": {"x-opt-jms-msg-type": proton.byte(jms)}}, {"content_type": kind}, {"content": body}, senders=["0-10"]
        )
        for kind, body, jms in [("amqp/map", MAP, 2), ("amqp/list", LIST, 4)]
    },
}


@pytest.fixture(scope="module")
def open_node(tmp_path_factory):
    with Nodes(tmp_path_factory.mktemp("open")) as nodes:
        yield nodes.make(OPEN).start()


@pytest.fixture(scope="module")
def pika(open_node):
    return Pika(open_node.channel())


@pytest.fixture(scope="module")
def messaging(open_node):
    client = Messaging(open_node.port)
    yield client
    client.close()


@pytest.fixture
def peer(connect, open_node, pika, name):
    """A connection to a broker that has the queue `name`."""
    pika.channel.queue_declare(name)
    return connect(open_node)


def plain(value):
    """Copies Proton's binary values, which are views that become invalid when their message is freed."""
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    return bytes(value) if isinstance(value, memoryview) else value


@pytest.fixture
def send(peer, pika, messaging, name):
    def by_proton(queue, sections=b"", **fields):
        peer.publish(queue, bytes(Message(**fields).encode()) + sections)

    return lambda protocol, fields: {"1.0": by_proton, "0-9-1": pika.send, "0-10": messaging.send}[protocol](name, **fields)


@pytest.fixture
def expect(peer, pika, messaging, name):
    """Receives a message, and checks these fields. Proton's values must also have the expected AMQP type."""

    def receive(protocol, fields):
        if protocol == "0-10":
            return messaging.receive(name)
        if protocol == "0-9-1":
            _, properties, body = pika.receive(name)
            return vars(properties) | {"body": body}
        received = peer.receiver(name).receive().accept()
        return {
            field: received.encoded[-len(value) :] if field == "sections" else plain(getattr(received.message, field))
            for field, value in fields.items()
        }

    def expect(protocol, fields):
        found = receive(protocol, fields)
        for field, wanted in fields.items():
            is_table = field in ("properties", "annotations", "headers")
            for got, value in [(found[field][key], wanted[key]) for key in wanted] if is_table else [(found[field], wanted)]:
                assert got == (pytest.approx(value, abs=60) if field == "ttl" else value), (protocol, field)
                assert protocol != "1.0" or type(got) is type(value), field

    return expect


@pytest.mark.parametrize(("case", "sender"), [(case, sender) for case, (_, senders) in ROWS.items() for sender in senders])
def test_each_protocol_receives(send, expect, case, sender):
    views, _ = ROWS[case]
    for receiver in PROTOCOLS:
        send(sender, views[sender])
        expect(receiver, views[receiver])


@pytest.mark.parametrize("receiver", PROTOCOLS)
@pytest.mark.parametrize("sender", PROTOCOLS)
def test_the_annotations_of_a_modified_outcome_reach_each_protocol(peer, send, expect, name, sender, receiver):
    send(sender, ROWS["annotation"][0][sender])
    link = peer.receiver(name)
    received = link.receive()
    assert received.message.annotations == {"x-note": "v", "x-exchange": "", "x-routing-key": name}
    received.settle(Delivery.MODIFIED, annotations={symbol("x-note"): LIST})
    link.close()
    expect(receiver, header(LIST, LIST, LIST, "x-note", "x-note")[0][receiver])


def test_headers_that_0_9_1_cannot_carry_are_omitted(peer, pika, name):
    deep = []
    for _ in range(15):
        deep = [deep]
    annotations = {"x-deep": deep, "x-fits": deep[0], "x-keys": {1: 2}}
    peer.publish(name, Message(properties={"huge": "h" * 200_000, LONG: 1, "kept": 1}, annotations=annotations))
    assert pika.receive(name)[1].headers == {"kept": 1, "x-fits": deep[0], "x-omitted-headers": 1}


def test_a_header_that_grows_beyond_the_largest_table_is_omitted(peer, pika, name):
    """Each string takes 17 bytes in AMQP 1.0, and 20 in AMQP 0-9-1."""
    peer.publish(name, Message(properties={"huge": "h" * 140_000, "kept": 1}, annotations={"x-list": ["s" * 15] * 53_000}))
    headers = pika.receive(name)[1].headers
    assert (sorted(headers), headers.get("x-omitted-headers")) == (["kept", "x-omitted-headers"], 2)


def test_properties_that_0_10_cannot_carry_are_not_truncated(peer, messaging, name):
    huge = "h" * 70_000
    fields = {"content_type": LONG, "content_encoding": LONG, "correlation_id": huge, "annotations": {"x-basic-app-id": huge}}
    peer.publish(name, Message(body=b"x", **fields))
    received = messaging.receive(name)
    assert (received["content_type"], received["correlation_id"]) == (None, None)
    assert received["properties"]["x-correlation-id"] == raw(huge.encode())
    assert not {"x-amqp-0-10.content-encoding", "x-amqp-0-10.app-id"} & set(received["properties"])


def test_hidden_routing_keys_stay_hidden(peer, pika, name):
    pika.send(name, headers={"BCC": ["secret"]})
    assert b"secret" not in peer.receiver(name).receive().encoded
