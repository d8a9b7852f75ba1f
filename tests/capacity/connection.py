"""An AMQP 0-9-1 connection with one channel that writes and reads frames in bulk, because pika would take too long."""

import select
import struct
from collections import deque
from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

from pika import spec

from support.node import Node
from support.raw import HEARTBEAT, METHOD, Raw, decode_method, encode_frame, encode_method
from support.waiting import TIMEOUT

FRAME_HEADER = struct.Struct(">BHI")
# A client fails after this many seconds without progress. A publisher may have to wait for several others.
STALL_SECONDS = 2 * TIMEOUT


class Closed(Exception):
    """The broker has closed the channel or the connection with an error."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(code, text)
        self.code, self.text = code, text


def method_frame(method: Any) -> bytes:
    return encode_frame(METHOD, 1, encode_method(method))


class Connection:
    """Subclasses override `handle` for the frames that they get in bulk."""

    def __init__(self, node: Node) -> None:
        raw = Raw.open(SimpleNamespace(host="127.0.0.1", port=node.port, user="guest", password="guest", vhost="/"))
        raw.open_channel()
        self.socket, self.frame_size = raw.sock, raw.tune.frame_max
        self.socket.setblocking(False)
        # The reason of the `connection.blocked` that is in effect.
        self.blocked: str | None = None
        self._unparsed, self._replies = raw.buffer, deque()

    def __enter__(self) -> Any:
        return self

    def __exit__(self, *_: Any) -> None:
        self.socket.close()

    def _poll(self, events: int, seconds: float) -> int:
        poll = select.poll()
        poll.register(self.socket, events)
        return sum(found for _, found in poll.poll(seconds * 1000))

    def write(self, data: bytes) -> None:
        """Keeps reading meanwhile, so that neither side waits for the other."""
        rest = memoryview(data)
        while rest:
            events = self._poll(select.POLLIN | select.POLLOUT, STALL_SECONDS)
            assert events, f"the broker read nothing for {STALL_SECONDS} s (blocked: {self.blocked})"
            if events & ~select.POLLOUT:
                self.read()
            if events & select.POLLOUT:
                rest = rest[self.socket.send(rest) :]

    def read(self) -> None:
        assert self.try_read(STALL_SECONDS), f"the broker sent nothing for {STALL_SECONDS} s (blocked: {self.blocked})"

    def try_read(self, seconds: float) -> bool:
        """Handles the frames that have arrived. Returns False if no data came within this time."""
        if not self._poll(select.POLLIN, seconds):
            return False
        received = self.socket.recv(1 << 19)
        if not received:
            raise ConnectionError("the broker closed the socket")
        data, offset = memoryview(self._unparsed + received), 0
        handle, unpack, length = self.handle, FRAME_HEADER.unpack_from, len(data)
        while offset + 7 < length:
            kind, _, size = unpack(data, offset)
            end = offset + 7 + size
            if end >= length:
                break
            handle(kind, data[offset + 7 : end])
            offset = end + 1
        self._unparsed = bytes(data[offset:])
        return True

    def handle(self, kind: int, payload: memoryview) -> None:
        if kind == HEARTBEAT:
            return
        method = decode_method(bytes(payload))
        if isinstance(method, (spec.Channel.Close, spec.Connection.Close)):
            raise Closed(method.reply_code, method.reply_text)
        assert not isinstance(method, spec.Basic.Cancel), "the broker cancelled a consumer"
        if isinstance(method, (spec.Connection.Blocked, spec.Connection.Unblocked)):
            self.blocked = getattr(method, "reason", None)
        else:
            self._replies.append(method)

    def call_all(self, methods: Iterable[Any]) -> list[Any]:
        """Sends these methods together, and returns their replies."""
        frames = [method_frame(method) for method in methods]
        self.write(b"".join(frames))
        while len(self._replies) < len(frames):
            self.read()
        return [self._replies.popleft() for _ in frames]

    def call(self, method: Any) -> Any:
        return self.call_all([method])[0]

    def depth(self, queues: Iterable[str]) -> int:
        """The number of messages that are ready in these queues."""
        return sum(reply.message_count for reply in self.call_all(spec.Queue.Declare(queue=queue, passive=True) for queue in queues))
