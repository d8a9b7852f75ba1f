"""A STOMP client that writes and reads frames itself, over a socket or a WebSocket."""

import base64
import hashlib
import http.client
import itertools
import os
import re
import struct
from collections import deque, namedtuple
from contextlib import suppress

# `wire` is the frame's command and headers as they arrived, with their escapes.
Frame = namedtuple("Frame", "command headers body wire")
# Version 1.0 has no escapes, and only 1.2 has one for the carriage return.
ESCAPES = {"1.0": {}, "1.1": {"\\": r"\\", "\n": r"\n", ":": r"\c"}}
ESCAPES["1.2"] = {**ESCAPES["1.1"], "\r": r"\r"}
VERSIONS = list(ESCAPES)
TEXT, BINARY, CLOSE = 0x81, 0x82, 0x88


def encode(command, headers=None, body=b"", version="1.0"):
    """Headers whose value is None are left out."""
    table = str.maketrans(ESCAPES[version])
    headers = {"content-length": len(body) or None, **(headers or {})}
    lines = [f"{name.translate(table)}:{str(value).translate(table)}" for name, value in headers.items() if value is not None]
    return "\n".join([command, *lines, "", ""]).encode() + body + b"\0"


class Stomp:
    """One connection. With `checks_causes`, `error` requires that an ERROR names its cause."""

    def __init__(self, socket, checks_causes=True):
        self.socket, self.checks_causes = socket, checks_causes
        self.address = "{}:{}".format(*socket.getsockname())
        self.version, self.buffer, self.messages, self.receipts = "1.0", bytearray(), deque(), itertools.count()

    def greet(self, version="1.2", headers=None, command="CONNECT"):
        offer = {} if version == "1.0" else {"accept-version": version, "host": "/"}
        return self.write(encode(command, {**offer, "login": "guest", "passcode": "guest", **(headers or {})}))

    def log_in(self, *arguments, **keywords):
        self.connected = self.greet(*arguments, **keywords).expect("CONNECTED").headers
        self.version = self.connected.get("version", "1.0")
        return self

    def write(self, data):
        self.socket.sendall(data)
        return self

    def post(self, command, headers=None, body=b""):
        """Writes a frame, and does not wait."""
        return self.write(encode(command, headers, body, self.version))

    def request(self, command, headers=None, body=b""):
        """Writes a frame, and waits for its receipt."""
        receipt = f"receipt-{next(self.receipts)}"
        self.post(command, {**(headers or {}), "receipt": receipt}, body)
        assert self.expect("RECEIPT").headers["receipt-id"] == receipt
        return self

    def send(self, destination, *bodies, headers=None):
        for body in bodies:
            self.request("SEND", {"destination": destination, **(headers or {})}, body)
        return self

    def subscribe(self, destination, headers=None):
        return self.request("SUBSCRIBE", {"destination": destination, "id": "0", **(headers or {})})

    def settle(self, command, message, headers=None):
        """ACK or NACK, with the headers by which this version names a message."""
        names = {"1.0": {"message-id": "message-id"}, "1.1": {"message-id": "message-id", "subscription": "subscription"}, "1.2": {"id": "ack"}}
        return self.request(command, {name: message.headers[source] for name, source in names[self.version].items()} | (headers or {}))

    def fill(self):
        if not (more := self.socket.recv(1 << 16)):
            raise EOFError("the broker closed the connection")
        self.buffer += more

    def read(self):
        """The next frame. Heartbeats are skipped."""
        while not (head := re.match(rb"[\r\n]*([A-Z].*?)\n\n", self.buffer, re.S)):
            self.fill()
        wire, start = bytes(head[1]), head.end()
        command, *lines = wire.decode().split("\n")
        plain = {} if command == "CONNECTED" else {escape: character for character, escape in ESCAPES[self.version].items()}
        pairs = [[re.sub(r"\\.", lambda found: plain.get(found[0], found[0]), part) for part in line.split(":", 1)] for line in lines]
        headers = dict(reversed(pairs))
        length = int(headers.get("content-length", 0))
        while (end := self.buffer.find(0, start + length)) < 0:
            self.fill()
        body, self.buffer = bytes(self.buffer[start:end]), self.buffer[end + 1 :]
        assert "content-length" not in headers or len(body) == length
        return Frame(command, headers, body, wire)

    def expect(self, command):
        """The next frame, which must have this command. Messages that come before it are kept for `message`."""
        while (frame := self.read()).command == "MESSAGE" != command:
            self.messages.append(frame)
        assert frame.command == command, frame
        return frame

    def message(self):
        return self.messages.popleft() if self.messages else self.expect("MESSAGE")

    def bodies(self, count):
        return [self.message().body for _ in range(count)]

    def rest(self):
        """Waits until the broker closes the connection, and returns the unread bytes."""
        with suppress(EOFError, ConnectionResetError):
            while True:
                self.fill()
        return bytes(self.buffer)

    def error(self, cause):
        """Expects an ERROR that matches the pattern `cause`. Fairlead must then close the connection without another frame."""
        frame = self.expect("ERROR")
        assert frame.headers["message"]
        if self.checks_causes:
            assert re.search(cause, f"{frame.headers['message']} {frame.body.decode()}", re.I), frame
            assert not self.rest().strip()
        return frame

    def disconnect(self):
        self.request("DISCONNECT").socket.close()

    def check(self, queue="check"):
        """Asserts that a message can be sent and received."""
        body = os.urandom(8).hex().encode()
        assert self.send(f"/queue/{queue}", body).subscribe(f"/queue/{queue}", {"id": "check"}).bodies(1) == [body]
        self.request("UNSUBSCRIBE", {"id": "check"})


class WebSocket:
    """Stands in for a socket. Each write is one message of the type `kind`, and `received` lists the broker's messages."""

    def __init__(self, socket, protocols=None, kind=TEXT, headers=None):
        self.socket, self.kind, self.received = socket, kind, []
        self.getsockname, self.close = socket.getsockname, socket.close
        key = base64.b64encode(os.urandom(16)).decode()
        lines = {"Host": "localhost", "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": key, "Sec-WebSocket-Version": "13"}
        lines |= ({"Sec-WebSocket-Protocol": protocols} if protocols else {}) | (headers or {})
        socket.sendall("\r\n".join(["GET /ws HTTP/1.1", *map(": ".join, lines.items()), "", ""]).encode())
        with http.client.HTTPResponse(socket) as response:
            response.begin()
            self.status, self.protocol = response.status, response.getheader("Sec-WebSocket-Protocol")

    def sendall(self, data, first_byte=None):
        mask, length = os.urandom(4), len(data)
        size = bytes([0x80 | length]) if length < 126 else struct.pack(">BH", 0xFE, length) if length < 2**16 else struct.pack(">BQ", 0xFF, length)
        self.socket.sendall(bytes([first_byte or self.kind]) + size + mask + bytes(map(int.__xor__, data, itertools.cycle(mask))))

    def send(self, data):
        self.sendall(data)
        return len(data)

    def exactly(self, count):
        data = b""
        while len(data) < count:
            if not (more := self.socket.recv(count - len(data))):
                raise EOFError("the broker closed the socket")
            data += more
        return data

    def recv(self, _count):
        """One whole message, which may have several fragments."""
        fragments = []
        while not fragments or not fragments[-1][0] & 0x80:
            first_byte, length = self.exactly(2)
            length = length if length < 126 else int.from_bytes(self.exactly(2 if length == 126 else 8), "big")
            fragments.append((first_byte, self.exactly(length)))
        kind, payload = fragments[0][0] | 0x80, b"".join(payload for _, payload in fragments)
        self.received.append((kind, payload))
        return b"" if kind == CLOSE else payload


def subscription_queue(key, identifier):
    term = b"\x83\x68\x02" + b"".join(b"\x6b" + len(part).to_bytes(2, "big") + part.encode() for part in (key, identifier))
    return "stomp-subscription-" + base64.urlsafe_b64encode(hashlib.md5(term).digest()).decode().rstrip("=")
