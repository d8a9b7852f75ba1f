"""An export that falls behind. Its backlog exceeds the memory that a default pod has for messages."""

import random
from contextlib import suppress

from pika import spec

from capacity.connection import Closed, Connection
from capacity.consumer import Consumer
from capacity.ledger import Ledger, Receipts
from capacity.publisher import Publisher

QUEUE = "export"
# The sizes of one round of messages, which has about 50 MB.
SIZES = [100] * 2000 + [10_000] * 1000 + [1_000_000] * 30 + [10_000_000]


class Backlog:
    """It has a ledger of its own, which keeps checksums instead of bodies."""

    def __init__(self, deployment):
        self.deployment, self.ledger = deployment, Ledger()
        self.call(spec.Queue.Declare(queue=QUEUE, durable=True))

    def call(self, method):
        with Connection(self.deployment.node) as connection:
            connection.call(method)

    def grow(self):
        """Publishes a round of persistent and transient messages."""
        sizes = random.sample(SIZES, len(SIZES))
        Publisher(self.deployment.node, self.ledger).publish((QUEUE, size, random.random() < 0.5) for size in sizes)

    def try_to_grow(self):
        """Like `grow`, while nodes restart. A lost connection leaves the rest of its round unconfirmed."""
        with suppress(Closed, OSError):
            self.grow()

    def drain(self):
        """A worker takes all that it can get without acknowledging, and leaves. Then another one must get every message."""
        node, confirmed = self.deployment.node, self.ledger.count()
        with Connection(node) as observer:
            depth = observer.depth([QUEUE])
        assert depth >= confirmed > 0
        with Consumer(node, Receipts(self.ledger), [QUEUE], prefetch=0) as hoarder:
            hoarder.hold(lambda: hoarder.count > 0)
        receipts = Receipts(self.ledger, is_ordered=False)
        Consumer(node, receipts, [QUEUE], prefetch=200).consume(depth)
        receipts.check_complete()
        self.call(spec.Queue.Delete(queue=QUEUE, if_empty=True))
