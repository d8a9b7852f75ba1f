"""Records of what was sent, confirmed and received, which do not depend on the broker's counters."""

import random
import struct
from array import array
from collections import Counter
from zlib import crc32

from support import SEED

# A body begins with its publisher, its sequence number and its size, so the smallest one has 10 bytes.
IDENTITY = struct.Struct(">HII")
# The rest is a part of this block. It is random, so that neither compression nor a misplaced range goes unnoticed.
BLOCK = random.Random(SEED).randbytes(1_000_003)
UNSETTLED, CONFIRMED, NACKED, REFUSED = range(4)


class Book:
    """The messages of one publisher, by their sequence number. Arrays keep millions of them small."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.queues: list[str] = []
        self.sizes, self.checksums, self.outcomes = array("I"), array("I"), bytearray()

    def __len__(self) -> int:
        return len(self.outcomes)

    def body(self, queue: str, size: int) -> bytes:
        """Records the next message, and returns its body."""
        sequence, length = len(self.outcomes), size - IDENTITY.size
        offset = (sequence * 7919 + self.number * 104_729) % len(BLOCK)
        filler = BLOCK if offset + length <= len(BLOCK) else BLOCK * (length // len(BLOCK) + 2)
        body = IDENTITY.pack(self.number, sequence, size) + filler[offset : offset + length]
        self.queues.append(queue)
        self.sizes.append(size)
        self.checksums.append(crc32(body))
        self.outcomes.append(UNSETTLED)
        return body

    def settle(self, start: int, end: int, outcome: int) -> None:
        """Gives this outcome to the messages of the range that have none yet."""
        self.outcomes[start:end] = self.outcomes[start:end].replace(bytes([UNSETTLED]), bytes([outcome]))


class Ledger:
    """The books of all publishers. A confirmed message must arrive, a refused one must not, and any other one may."""

    def __init__(self) -> None:
        self.books: list[Book] = []

    def open_book(self) -> Book:
        """Only the test's own thread may call this."""
        self.books.append(Book(len(self.books)))
        return self.books[-1]

    def count(self, outcome: int = CONFIRMED) -> int:
        return sum(book.outcomes.count(outcome) for book in self.books)

    def redirect(self, queue: str) -> None:
        """Expects all messages in this queue, to which the broker has moved them."""
        for book in self.books:
            book.queues = [queue] * len(book)

    def check_all_confirmed(self) -> None:
        sent = sum(map(len, self.books))
        assert 0 < self.count() == sent, f"{self.count()} of {sent} messages were confirmed, and {self.count(NACKED)} nacked"


class Receipts:
    """The arrivals of a ledger's messages, once its publishers have finished.

    If `is_ordered`, the confirmed messages of each publisher must leave each queue in the order in which they were sent.
    """

    def __init__(self, ledger: Ledger, is_ordered: bool = True) -> None:
        self.books, self.is_ordered = ledger.books, is_ordered
        self.count = 0
        self._arrived = [bytearray(len(book)) for book in self.books]
        self._latest: list[dict[str, int]] = [{} for _ in self.books]

    def add(self, queue: str, beginning: bytes | memoryview, size: int, checksum: int, is_redelivered: bool) -> None:
        """Checks one arrival. It takes only the beginning of the body, so that consumers need not assemble large bodies."""
        publisher, sequence, _ = IDENTITY.unpack_from(beginning)
        book, arrived = self.books[publisher], self._arrived[publisher]
        # These are not `assert` statements, because pytest's rewriting would slow down millions of calls.
        sent = book.queues[sequence], book.sizes[sequence], book.checksums[sequence]
        if (queue, size, checksum) != sent:
            raise AssertionError(f"message {publisher}/{sequence} was sent as {sent}, and arrived as {queue, size, checksum}")
        if arrived[sequence]:
            # A new leader repeats the deliveries whose acknowledgements it lacks.
            if is_redelivered:
                return
            raise AssertionError(f"message {publisher}/{sequence} arrived twice from {queue}, and was not marked as redelivered")
        if self.is_ordered and book.outcomes[sequence] == CONFIRMED:
            latest = self._latest[publisher]
            if latest.get(queue, -1) > sequence:
                raise AssertionError(f"message {publisher}/{sequence} arrived from {queue} after {publisher}/{latest[queue]}")
            latest[queue] = sequence
        arrived[sequence] = 1
        self.count += 1

    def check_complete(self) -> None:
        for book, arrived in zip(self.books, self._arrived):
            pairs = Counter(zip(book.outcomes, arrived))
            assert not pairs[CONFIRMED, 0], f"{pairs[CONFIRMED, 0]} confirmed messages of publisher {book.number} did not arrive"
            assert not pairs[REFUSED, 1], f"{pairs[REFUSED, 1]} refused messages of publisher {book.number} arrived"
