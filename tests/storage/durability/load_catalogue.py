"""The kill test's client that keeps a thousand queues with their bindings: more than one part of a checkpoint holds.

Flow: it declares and binds a burst of queues and deletes the oldest, without waiting -> a confirm behind them says that all
is on disk -> each life begins with a look at the bindings. It has a virtual host of its own, so that others' lists stay short.
"""

from storage.durability.ledger import Ledger
from storage.durability.load import Client
from support.publishing import PERSISTENT

HOST = "catalogue"
QUEUES, BURST = 1000, 5


class Catalogued(Ledger):
    """Queues by their numbers: those that are there and bound, and those of which nothing is known."""

    def __init__(self):
        super().__init__()
        self.there, self.unknown, self.number = set(), set(), 0

    def check(self, kind, names):
        found = {int(name) for name in names if name != "barrier"} - self.unknown
        if found != self.there:
            self.fault("declaration", f"{HOST}: the {kind} {sorted(self.there - found)} are lost, {sorted(found - self.there)} are back")


class Cataloguer(Client):
    SHARE = 0.5

    def __init__(self, shared, seed):
        super().__init__(shared, seed, Catalogued())

    def set_up(self, node):
        node.put(f"/api/vhosts/{HOST}", {})
        node.put(f"/api/queues/{HOST}/barrier", {"durable": True, "arguments": {"x-max-length": 1}})
        channel = self.confirming(node.port, HOST)
        self.burst(channel, QUEUES)
        channel.connection.close()

    def live(self, port):
        channel = self.confirming(port, HOST)
        self.check_bindings()
        while True:
            self.burst(channel, BURST)
            self.has_worked.value = True

    def burst(self, channel, count):
        # Only the channel behind pika's blocking one can send without waiting for answers.
        ledger, hasty = self.ledger, channel._impl
        new = set(range(ledger.number, ledger.number + count))
        old = ledger.unknown | set(sorted(ledger.there)[:-QUEUES])
        ledger.there -= old
        ledger.unknown = old | new
        for number in sorted(old):
            hasty.queue_delete(str(number))
        for number in sorted(new):
            hasty.queue_declare(str(number), durable=True)
            hasty.queue_bind(str(number), "amq.direct")
        channel.basic_publish("", "barrier", b"barrier", PERSISTENT)
        ledger.there |= new
        ledger.unknown = set()
        ledger.number += count
        ledger.counts["queues declared in bursts"] += count

    def check_bindings(self):
        self.ledger.check("bindings", [one["destination"] for one in self.ask(f"bindings/{HOST}")])

    def finish(self, _node):
        self.check_bindings()
        self.ledger.check("queues", [one["name"] for one in self.ask(f"queues/{HOST}")])
