"""A publisher that pipelines its messages, and records them and their confirms in a ledger."""

import struct
from collections.abc import Iterable
from functools import cache

from pika import spec

from capacity.connection import FRAME_HEADER, Connection, method_frame
from capacity.ledger import CONFIRMED, NACKED, UNSETTLED, Ledger
from support.node import Node
from support.raw import BODY, HEADER, METHOD

# The queue, the size of the body, and whether the message is persistent.
Message = tuple[str, int, bool]
BATCH_BYTES, BATCH_MESSAGES = 1 << 18, 250
# A whole content header frame, whose only property is the delivery mode.
CONTENT_HEADER = struct.Struct(">BHIHHQHBB")
# The same with a priority.
PRIORITY_HEADER = struct.Struct(">BHIHHQHBBB")
CONFIRM = struct.Struct(">IQB")
OUTCOMES = {spec.Basic.Ack.INDEX: CONFIRMED, spec.Basic.Nack.INDEX: NACKED}


@cache
def publish_frame(queue: str) -> bytes:
    return method_frame(spec.Basic.Publish(routing_key=queue))


class Publisher(Connection):
    """`window` is the number of unconfirmed messages at which it waits. With None, it does not use confirms."""

    def __init__(self, node: Node, ledger: Ledger, window: int | None = 5000, priority: int | None = None) -> None:
        super().__init__(node)
        self.book, self.window, self.priority = ledger.open_book(), window, priority
        # All messages before this sequence number have an outcome.
        self.settled = 0
        if window:
            self.call(spec.Confirm.Select())

    def publish(self, messages: Iterable[Message]) -> None:
        """Sends the messages, waits for their confirms, and disconnects."""
        with self:
            self.send(messages)
            self.await_confirms(0)

    def send(self, messages: Iterable[Message]) -> None:
        parts, batch_bytes, batch_messages = [], 0, 0
        for queue, size, is_persistent in messages:
            parts += self.encode(queue, size, is_persistent)
            batch_bytes += size
            batch_messages += 1
            if batch_bytes >= BATCH_BYTES or batch_messages >= BATCH_MESSAGES:
                self.write(b"".join(parts))
                parts, batch_bytes, batch_messages = [], 0, 0
                if self.window:
                    self.await_confirms(self.window - 1)
        self.write(b"".join(parts))

    def encode(self, queue: str, size: int, is_persistent: bool) -> list[bytes | memoryview]:
        """Records the next message, and returns the parts of its frames. The caller must send them."""
        body, step = memoryview(self.book.body(queue, size)), self.frame_size - 8
        parts = [publish_frame(queue), self._content_header(size, is_persistent)]
        for offset in range(0, size, step):
            piece = body[offset : offset + step]
            parts += FRAME_HEADER.pack(BODY, 1, len(piece)), piece, b"\xce"
        return parts

    def _content_header(self, size: int, is_persistent: bool) -> bytes:
        if self.priority is None:
            return CONTENT_HEADER.pack(HEADER, 1, 15, 60, 0, size, 0x1000, 1 + is_persistent, 0xCE)
        return PRIORITY_HEADER.pack(HEADER, 1, 16, 60, 0, size, 0x1800, 1 + is_persistent, self.priority, 0xCE)

    def await_confirms(self, outstanding: int) -> None:
        while len(self.book) - self.settled > outstanding:
            self.read()

    def handle(self, kind: int, payload: memoryview) -> None:
        if kind == METHOD and len(payload) == CONFIRM.size:
            method, tag, flags = CONFIRM.unpack(payload)
            if method in OUTCOMES:
                self.book.settle(self.settled if flags & 1 else tag - 1, tag, OUTCOMES[method])
                first = self.book.outcomes.find(UNSETTLED, self.settled)
                self.settled = len(self.book) if first < 0 else first
                return
        super().handle(kind, payload)
