"""A client that sends arbitrary frames. Proton encodes and decodes the values, but keeps no protocol state."""

import socket
import struct
from enum import IntEnum

from proton import Data, Described, symbol, uint, ulong

from support.waiting import TIMEOUT

SASL_HEADER, AMQP_HEADER = b"AMQP\3\1\0\0", b"AMQP\0\1\0\0"


class Code(IntEnum):
    OPEN, BEGIN, ATTACH, FLOW, TRANSFER, DISPOSITION, DETACH, END, CLOSE = range(0x10, 0x19)
    ACCEPTED, REJECTED, SOURCE, TARGET = 0x24, 0x25, 0x28, 0x29
    MECHANISMS, INIT, CHALLENGE, RESPONSE, OUTCOME = range(0x40, 0x45)


def composite(code, *fields):
    """Plain integers are encoded as `uint`."""
    return Described(ulong(code), [uint(field % 2**32) if type(field) is int else field for field in fields])


def encode(value):
    data = Data()
    data.put_object(value)
    return bytes(data.encode())


def frame(body, channel=0, kind=0):
    return struct.pack(">IBBH", len(body) + 8, 2, kind, channel) + body


def message(body):
    return encode(Described(ulong(0x75), body))


class Raw:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def close(self):
        self.input.close()
        self.socket.close()

    def header(self, header):
        self.socket.sendall(header)
        return self.input.read(8)

    def open(self, **session):
        """Logs in, and begins a session on channel 0."""
        self.header(SASL_HEADER)
        self.send(Code.INIT, symbol("PLAIN"), b"\0guest\0guest")
        assert self.expect(Code.OUTCOME) == [0]
        self.header(AMQP_HEADER)
        self.send(Code.OPEN, "raw")
        self.begin(**session)
        return self

    def begin(self, channel=0, first=0, window=100_000):
        self.send(Code.BEGIN, None, first, window, 100_000, channel=channel)
        self.expect(Code.BEGIN)

    def send(self, code, *fields, channel=0, payload=b""):
        self.socket.sendall(frame(encode(composite(code, *fields)) + payload, channel, int(code >= Code.MECHANISMS)))

    def sender(self, handle, address, first=0):
        self.send(Code.ATTACH, f"s{handle}", handle, False, None, None, None, composite(Code.TARGET, address), None, None, first)

    def receiver(self, handle, address, credit, channel=0, window=100_000):
        self.send(Code.ATTACH, f"r{handle}", handle, True, None, None, composite(Code.SOURCE, address), channel=channel)
        self.send(Code.FLOW, 0, window, 0, 100_000, handle, 0, credit, channel=channel)

    def transfer(self, handle, delivery, payload, more=False):
        self.send(Code.TRANSFER, handle, delivery, b"tag", 0, False, more, payload=payload)

    def expect(self, code):
        """The fields of the next frame of this kind. An error that comes before it fails the test."""
        while True:
            size, offset, _, self.channel = struct.unpack(">IBBH", self.input.read(8))
            data = Data()
            data.decode(self.input.read(size - 8)[offset * 4 - 8 :])
            found = data.get_object()
            if found.descriptor == code:
                return found.value
            assert found.descriptor not in (Code.DETACH, Code.END, Code.CLOSE), found

    def error(self, code):
        """The condition of the next `detach`, `end` or `close`."""
        return self.expect(code)[-1].value[0]
