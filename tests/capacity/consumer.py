"""A consumer that checks each delivery against a ledger without assembling its body."""

import struct
from collections.abc import Callable, Iterable
from typing import Any
from zlib import crc32

from pika import spec

from capacity.connection import Connection, method_frame
from capacity.ledger import Receipts
from support.node import Node
from support.raw import BODY, HEADER, METHOD
from support.waiting import until

DELIVER = struct.pack(">I", spec.Basic.Deliver.INDEX)
BODY_SIZE = struct.Struct(">4xQ")
# A broker may pause a consumer that holds too much, and only silence shows that it has done so.
PAUSED_AFTER_SECONDS = 3


class Consumer(Connection):
    """`prefetch` applies to each queue, and 0 means no limit."""

    def __init__(self, node: Node, receipts: Receipts, queues: Iterable[str], prefetch: int, arguments: dict[str, Any] | None = None) -> None:
        super().__init__(node)
        self.receipts, self.count = receipts, 0
        self._queue, self._beginning, self._is_redelivered = "", b"", False
        self._size = self._missing = self._checksum = 0
        self.call(spec.Basic.Qos(prefetch_count=prefetch))
        self.call_all(spec.Basic.Consume(queue=queue, consumer_tag=queue, arguments=arguments) for queue in queues)

    def handle(self, kind: int, payload: memoryview) -> None:
        if kind == BODY:
            if self._missing == self._size:
                self._beginning = payload
            self._checksum = crc32(payload, self._checksum)
            self._missing -= len(payload)
            if not self._missing:
                self.receipts.add(self._queue, self._beginning, self._size, self._checksum, self._is_redelivered)
                self.count += 1
        elif kind == HEADER:
            self._size = self._missing = BODY_SIZE.unpack_from(payload)[0]
            self._checksum = 0
        elif kind == METHOD and payload[:4] == DELIVER:
            tag_end = 5 + payload[4]
            self._queue, self._is_redelivered = str(payload[5:tag_end], "ascii"), bool(payload[tag_end + 8])
        else:
            super().handle(kind, payload)

    def consume(self, count: int) -> None:
        """Acknowledges until this many different messages have arrived, and disconnects."""
        with self:
            acknowledged = 0
            while self.receipts.count < count or acknowledged < self.count:
                if self.count == acknowledged:
                    self.read()
                else:
                    # The delivery tags of a channel count its deliveries.
                    acknowledged = self.count
                    self.write(method_frame(spec.Basic.Ack(acknowledged, multiple=True)))
            self.call(spec.Channel.Close(200, "", 0, 0))

    def hold(self, have_begun: Callable[[], bool]) -> None:
        """Reads without acknowledging, until the deliveries to this consumer or its competitors have begun and stopped."""
        until(have_begun, "the first delivery", idle=self.try_read)
        while self.try_read(PAUSED_AFTER_SECONDS):
            pass
