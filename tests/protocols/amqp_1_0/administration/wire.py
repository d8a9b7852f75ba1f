"""SASL frames and WebSockets written byte by byte, for exchanges that client libraries do not allow."""

import base64
import http.client
import os
import struct

from proton import Data, Described, ulong

SASL_HEADER, AMQP_HEADER = b"AMQP\x03\x01\x00\x00", b"AMQP\x00\x01\x00\x00"
MECHANISMS, INIT, CHALLENGE, RESPONSE, OUTCOME = range(0x40, 0x45)
BINARY, CLOSE, PING, PONG = 0x82, 0x88, 0x89, 0x8A


def read(stream, count):
    data = b""
    while len(data) < count:
        if not (more := stream.recv(count - len(data))):
            raise EOFError
        data += more
    return data


class Sasl:
    """An exchange in which the broker has `offered` its mechanisms."""

    def __init__(self, stream):
        self.stream = stream
        stream.send(SASL_HEADER)
        assert read(stream, 8) == SASL_HEADER
        self.offered = list(self.expect(MECHANISMS)[0].elements)

    def send(self, descriptor, *fields):
        data = Data()
        data.put_object(Described(ulong(descriptor), list(fields)))
        body = data.encode()
        self.stream.send(struct.pack(">IBBH", len(body) + 8, 2, 1, 0) + body)
        return self

    def expect(self, descriptor):
        data = Data()
        data.decode(read(self.stream, int.from_bytes(read(self.stream, 8)[:4], "big") - 8))
        frame = data.get_object()
        assert frame.descriptor == descriptor, frame
        return [bytes(field) if isinstance(field, memoryview) else field for field in frame.value]


def masked(first_byte, payload=b"", length=None):
    """A client's frame. With `length`, it announces more payload than it has."""
    mask, length = os.urandom(4), length or len(payload)
    size = bytes([0x80 | length]) if length < 126 else struct.pack(">BH", 0xFE, length) if length < 2**16 else struct.pack(">BQ", 0xFF, length)
    return bytes([first_byte]) + size + mask + bytes(byte ^ mask[index % 4] for index, byte in enumerate(payload))


class WebSocket:
    """Performs the handshake on a socket, and then stands in for it. `status` and `reason` are from the response."""

    def __init__(self, socket, headers=None):
        self.socket, self.remaining = socket, 0
        headers = {
            "Host": "localhost:1",
            "Connection": "keep-alive, Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Protocol": "binary, amqp",
            **(headers or {}),
        }
        socket.sendall("\r\n".join(["GET /ws HTTP/1.1", *map(": ".join, headers.items()), "", ""]).encode())
        with http.client.HTTPResponse(socket) as response:
            response.begin()
            self.status, self.reason = response.status, response.read().decode()

    def __getattr__(self, name):
        return getattr(self.socket, name)

    def header(self):
        first_byte, length = read(self.socket, 2)
        return first_byte, length if length < 126 else int.from_bytes(read(self.socket, 2 if length == 126 else 8), "big")

    def frame(self):
        first_byte, length = self.header()
        return first_byte, read(self.socket, length)

    def send(self, data):
        self.socket.sendall(masked(BINARY, data))
        return len(data)

    def recv(self, count):
        if not self.remaining:
            first_byte, self.remaining = self.header()
            if first_byte == CLOSE:
                return b""
        data = self.socket.recv(min(count, self.remaining))
        self.remaining -= len(data)
        return data
