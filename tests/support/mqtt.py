"""A blocking client for MQTT 3.1, 3.1.1 and 5 that sends only the packets that a test asks for.

It checks the form of every packet that it reads, so each test also covers the rules for flags, lengths, strings,
properties and reason codes. Properties are keywords, with the names in `PROPERTIES`.

    with Mqtt(port) as client:
        assert client.connect("sensor").reason == 0
        assert client.subscribe("rooms/+") == [1]
        assert client.publish("rooms/hall", b"21", content_type="text/plain") == 0
        assert client.receive().payload == b"21"
"""

import itertools
import re
import socket
import uuid
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum

from support.waiting import TIMEOUT

# The protocol levels.
V31, V311, V5 = 3, 4, 5
Kind = IntEnum("Kind", "CONNECT CONNACK PUBLISH PUBACK PUBREC PUBREL PUBCOMP SUBSCRIBE SUBACK UNSUBSCRIBE UNSUBACK PINGREQ PINGRESP DISCONNECT AUTH")
CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK, UNSUBSCRIBE, UNSUBACK, PINGREQ, PINGRESP, DISCONNECT, AUTH = Kind
PING = bytes([PINGREQ << 4, 0])
# The identifier of each property, and its type or its width in bytes.
PROPERTIES = {
    "payload_format": (0x01, 1),
    "message_expiry": (0x02, 4),
    "content_type": (0x03, "string"),
    "response_topic": (0x08, "string"),
    "correlation_data": (0x09, "binary"),
    "subscription_ids": (0x0B, "varint"),
    "session_expiry": (0x11, 4),
    "assigned_id": (0x12, "string"),
    "server_keep_alive": (0x13, 2),
    "authentication_method": (0x15, "string"),
    "authentication_data": (0x16, "binary"),
    "request_problem_information": (0x17, 1),
    "will_delay": (0x18, 4),
    "request_response_information": (0x19, 1),
    "response_information": (0x1A, "string"),
    "server_reference": (0x1C, "string"),
    "reason_string": (0x1F, "string"),
    "receive_maximum": (0x21, 2),
    "topic_alias_maximum": (0x22, 2),
    "topic_alias": (0x23, 2),
    "maximum_qos": (0x24, 1),
    "retain_available": (0x25, 1),
    "user_properties": (0x26, "pair"),
    "maximum_packet_size": (0x27, 4),
    "wildcards_available": (0x28, 1),
    "subscription_ids_available": (0x29, 1),
    "shared_available": (0x2A, 1),
}
PROPERTY_NAMES = {identifier: name for name, (identifier, _) in PROPERTIES.items()}
# libmosquitto closes its connection at these characters.
DISALLOWED = re.compile("[\0-\x1f\x7f-\x9f\ufdd0-\ufdef\ufffe\uffff]")
# The values of these properties are lists.
REPEATABLE = ("subscription_ids", "user_properties")
# The reason codes that a server may send.
REASONS_5 = {
    CONNACK: bytes.fromhex("00 80 81 82 83 84 85 86 87 88 89 8A 8C 90 95 97 99 9A 9B 9C 9D 9F"),
    **dict.fromkeys((PUBACK, PUBREC), bytes.fromhex("00 10 80 83 87 90 91 97 99")),
    **dict.fromkeys((PUBREL, PUBCOMP), bytes.fromhex("00 92")),
    SUBACK: bytes.fromhex("00 01 02 80 83 87 8F 91 97 9E A1 A2"),
    UNSUBACK: bytes.fromhex("00 11 80 83 87 8F 91"),
    DISCONNECT: bytes.fromhex("00 80 81 82 83 87 89 8B 8D 8E 8F 90 93 94 95 96 97 98 99 9A 9B 9C 9D 9E 9F A0 A1 A2"),
}
REASONS_3 = {CONNACK: range(6), SUBACK: (0, 1, 2, 0x80)}


def as_bytes(value):
    return value.encode() if isinstance(value, str) else value


def integer(value, width=2):
    return value.to_bytes(width, "big")


def varint(value):
    return bytes([value]) if value < 128 else bytes([value % 128 + 128]) + varint(value // 128)


def string(value):
    """A string or binary data with its length. Bytes are not checked, so they can be invalid UTF-8."""
    return integer(len(as_bytes(value))) + as_bytes(value)


def packet(kind, *parts, flags=None):
    """A whole packet. Without `flags`, it has the reserved flags of its kind."""
    body = b"".join(parts)
    flags = 2 * (kind in (PUBREL, SUBSCRIBE, UNSUBSCRIBE)) if flags is None else flags
    return bytes([kind << 4 | flags]) + varint(len(body)) + body


def property_value(form, value):
    if isinstance(form, int):
        return integer(value, form)
    if form == "pair":
        return string(value[0]) + string(value[1])
    return varint(value) if form == "varint" else string(value)


class Encoder:
    """Builds the packets of one version. MQTT 3 has no properties or reason codes, so they are left out."""

    def __init__(self, version):
        self.version = version

    def properties(self, **properties):
        encoded = b""
        for name, values in properties.items():
            identifier, form = PROPERTIES[name]
            encoded += b"".join(bytes([identifier]) + property_value(form, it) for it in (values if isinstance(values, list) else [values]))
        return varint(len(encoded)) + encoded if self.version == V5 else b""

    def will(self, topic, payload=b"gone", qos=1, retain=False, **properties):
        """The connect flags and the fields of a will."""
        return 4 | qos << 3 | retain << 5, self.properties(**properties) + string(topic) + string(payload)

    def connect(
        self, client_id="", stored=False, clean=None, keep_alive=0, user="guest", password="guest", will=None, flip=0, protocol=None, **properties
    ):
        """A `stored` session is resumed, and lasts an hour, unless `clean` or `session_expiry` is given.

        `will` is a dictionary with the arguments of `Encoder.will`. For invalid packets, `flip` inverts connect flags, and
        `protocol` replaces the pair of protocol name and level.
        """
        name, level = protocol or ("MQIsdp" if self.version == V31 else "MQTT", self.version)
        flags, will_fields = self.will(**will) if will else (0, b"")
        flags |= (not stored if clean is None else clean) << 1 | (password is not None) << 6 | (user is not None) << 7
        if stored:
            properties.setdefault("session_expiry", 3600)
        head = string(name) + bytes([level, flags ^ flip]) + integer(keep_alive) + self.properties(**properties)
        return packet(CONNECT, head, string(client_id), will_fields, *(string(it) for it in (user, password) if it is not None))

    def publish(self, topic, payload=b"", qos=1, retain=False, dup=False, id=1, **properties):
        parts = string(topic), integer(id) if qos else b"", self.properties(**properties), as_bytes(payload)
        return packet(PUBLISH, *parts, flags=dup << 3 | qos << 1 | retain)

    def ack(self, kind, id, reason=0):
        """PUBACK, PUBREC, PUBREL or PUBCOMP."""
        return packet(kind, integer(id), bytes([reason]) if reason and self.version == V5 else b"")

    def subscribe(self, *filters, qos=1, no_local=False, retain_as_published=False, retain_handling=0, id=1, **properties):
        """A filter is a string, or a pair of a string and its own byte of options."""
        common = qos | no_local << 2 | retain_as_published << 3 | retain_handling << 4
        pairs = [it if isinstance(it, tuple) else (it, common) for it in filters]
        return packet(SUBSCRIBE, integer(id), self.properties(**properties), *(string(text) + bytes([options]) for text, options in pairs))

    def unsubscribe(self, *filters, id=1):
        return packet(UNSUBSCRIBE, integer(id), self.properties(), *map(string, filters))

    def disconnect(self, reason=0, **properties):
        return packet(DISCONNECT, bytes([reason]) + self.properties(**properties) if self.version == V5 else b"")


@dataclass
class Packet:
    """A packet from the server. `reasons` has one code for each filter of a SUBACK or UNSUBACK."""

    kind: Kind
    id: int | None = None
    reasons: list = field(default_factory=list)
    properties: dict = field(default_factory=dict)
    session_present: bool = False
    topic: str | None = None
    payload: bytes | None = None
    qos: int = 0
    retain: bool = False
    dup: bool = False

    @property
    def reason(self):
        return self.reasons[0] if self.reasons else 0


class Reader:
    """Decodes the fields of one packet, which `source(count)` supplies."""

    def __init__(self, source):
        self.source, self.offset = source, 0

    def take(self, count):
        self.offset += count
        return self.source(self.offset)[self.offset - count : self.offset]

    def integer(self, width=2):
        return int.from_bytes(self.take(width), "big")

    def varint(self):
        digits = [self.integer(1)]
        while digits[-1] >= 128:
            digits.append(self.integer(1))
        assert len(digits) == 1 or (digits[-1] and len(digits) <= 4), f"an integer is not in its shortest form: {digits}"
        return sum(digit % 128 << 7 * place for place, digit in enumerate(digits))

    def binary(self):
        return bytes(self.take(self.integer()))

    def string(self):
        text = self.binary().decode()
        assert not DISALLOWED.search(text), text
        return text

    def pair(self):
        return self.string(), self.string()

    def properties(self):
        found, length = {}, self.varint()
        end = self.offset + length
        while self.offset < end:
            name = PROPERTY_NAMES[self.varint()]
            form = PROPERTIES[name][1]
            value = self.integer(form) if isinstance(form, int) else getattr(self, form)()
            assert name in REPEATABLE or name not in found, f"{name} is repeated"
            found[name] = [*found.get(name, []), value] if name in REPEATABLE else value
        assert self.offset == end, "a property is longer than the properties"
        return found

    def packet(self, version):
        first_byte, length = self.integer(1), self.varint()
        end, flags, found = self.offset + length, first_byte % 16, Packet(Kind(first_byte // 16))
        if found.kind == PUBLISH:
            found.dup, found.qos, found.retain, found.topic = bool(flags & 8), flags >> 1 & 3, bool(flags & 1), self.string()
            assert found.qos < 3 and (found.qos or not found.dup) and not {"+", "#"} & set(found.topic), found
        else:
            assert flags == 2 * (found.kind == PUBREL), f"{found.kind.name} has the flags {flags}"
        if found.kind == CONNACK:
            found.session_present = {0: False, 1: True}[self.integer(1)]
        elif found.qos or PUBACK <= found.kind <= UNSUBACK:
            found.id = self.integer()
            assert found.id, found
        has_lists = found.kind in (PUBLISH, SUBACK, UNSUBACK)
        if not has_lists and self.offset < end:
            found.reasons = [self.integer(1)]
        if version == V5 and (has_lists or self.offset < end):
            found.properties = self.properties()
        assert self.offset == end or (has_lists and self.offset < end), f"the length of {found} is wrong"
        if found.kind == PUBLISH:
            found.payload = bytes(self.take(end - self.offset))
        else:
            found.reasons += self.take(end - self.offset)
        assert all(it in (REASONS_5 if version == V5 else REASONS_3).get(found.kind, ()) for it in found.reasons), found
        return found


class Closed(Exception):
    """The server has closed the connection."""


class Mqtt:
    """A connection on which nothing was sent yet. `stream` is a port on loopback, or a connected socket.

    `encode` builds packets for `send`. `inbox` has the packets that were read while the client waited for another one.
    """

    def __init__(self, stream, version=V5):
        if isinstance(stream, int):
            stream = socket.create_connection(("127.0.0.1", stream), TIMEOUT)
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket, self.version, self.encode = stream, version, Encoder(version)
        self.buffer, self.inbox, self.connack, self.options = bytearray(), [], None, {}
        # Tests that choose their own ids use small ones.
        self.ids = itertools.cycle(range(1000, 65536))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        """Closes the socket without a DISCONNECT."""
        self.socket.close()

    def send(self, *packets):
        """Writes the packets together. If the server has closed the connection, the next `read` reports it."""
        data = memoryview(b"".join(packets))
        with suppress(ConnectionError):
            while data:
                data = data[self.socket.send(data) :]

    def fill(self, count):
        while len(self.buffer) < count:
            try:
                data = self.socket.recv(65536)
            except ConnectionError:
                data = b""
            if not data:
                raise Closed(f"the last packets were {self.inbox[-3:]}")
            self.buffer += data
        return self.buffer

    def read(self):
        """The next packet from the socket. After a timeout, it can be called again."""
        reader = Reader(self.fill)
        found = reader.packet(self.version)
        del self.buffer[: reader.offset]
        assert (found.kind == CONNACK) == (self.connack is None), f"{found} follows {self.connack}"
        assert reader.offset <= self.options.get("maximum_packet_size", reader.offset), f"{found} has {reader.offset} bytes"
        assert found.kind != DISCONNECT or (self.version == V5 and "session_expiry" not in found.properties), found
        self.connack = self.connack or found
        return found

    def expect(self, *kinds, id=None):
        """The first packet of one of these kinds, with this packet id if one is given."""
        for index in itertools.count():
            if index == len(self.inbox):
                self.inbox.append(self.read())
            if self.inbox[index].kind in kinds and id in (None, self.inbox[index].id):
                break
        return self.inbox.pop(index)

    def connect(self, client_id="", **options):
        """Returns the CONNACK, even if it is a refusal. See `Encoder.connect`."""
        self.options = options
        self.send(self.encode.connect(client_id, **options))
        return self.expect(CONNACK)

    def publish(self, topic, payload=b"", qos=1, id=None, **options):
        """Completes the exchange of this QoS, and returns the reason code of its PUBACK or PUBREC."""
        id = id or next(self.ids)
        self.send(self.encode.publish(topic, payload, qos, id=id, **options))
        reason = self.expect(PUBACK if qos == 1 else PUBREC, id=id).reason if qos else None
        if qos == 2 and reason < 0x80:
            self.release(id)
        return reason

    def release(self, id):
        """Sends PUBREL, and returns the reason code of the PUBCOMP."""
        self.send(self.encode.ack(PUBREL, id))
        return self.expect(PUBCOMP, id=id).reason

    def subscribe(self, *filters, **options):
        """Returns the reason codes. See `Encoder.subscribe`."""
        self.send(self.encode.subscribe(*filters, id=(id := next(self.ids)), **options))
        return self.expect(SUBACK, id=id).reasons

    def unsubscribe(self, *filters):
        self.send(self.encode.unsubscribe(*filters, id=(id := next(self.ids))))
        return self.expect(UNSUBACK, id=id).reasons

    def acknowledge(self, message):
        """Completes the exchange of a received message, and returns the message."""
        if message.qos:
            self.send(self.encode.ack(PUBACK if message.qos == 1 else PUBREC, message.id))
        if message.qos == 2:
            self.expect(PUBREL, id=message.id)
            self.send(self.encode.ack(PUBCOMP, message.id))
        return message

    def receive(self):
        """The next message, acknowledged."""
        return self.acknowledge(self.expect(PUBLISH))

    def drain(self):
        """Receives the messages that the session has now. A marker that the client sends to itself shows where they end."""
        marker = f"marker/{uuid.uuid4().hex[:12]}"
        assert self.subscribe(marker) == [1]
        assert self.publish(marker) == 0
        messages = list(itertools.takewhile(lambda it: it.topic != marker, iter(self.receive, None)))
        self.unsubscribe(marker)
        return messages

    def payloads(self):
        """The payloads of `drain`."""
        return [message.payload for message in self.drain()]

    def ping(self):
        self.send(PING)
        return self.expect(PINGRESP)

    def ending(self):
        """Waits until the server closes the connection. Returns the reason code of its last CONNACK or DISCONNECT, or None."""
        with suppress(Closed):
            while True:
                self.inbox.append(self.read())
        assert DISCONNECT not in [it.kind for it in self.inbox[:-1]], self.inbox
        return self.inbox[-1].reason if self.inbox and self.inbox[-1].kind in (CONNACK, DISCONNECT) else None

    def disconnect(self, reason=0, **properties):
        """Sends DISCONNECT, and waits until the server has closed the connection."""
        self.send(self.encode.disconnect(reason, **properties))
        self.ending()
        self.close()
