"""Clients of the kill test for queues that choose what they keep and give: limits, priorities, last values, groups, expiry.

Flow: each fills its own queue, confirm by confirm, until the broker ends -> in a later life it reads the queue and compares
that with what the queue's rule makes of the ledger -> it settles all, and fills the queue anew.
"""

import time
from collections import namedtuple

import pika

from storage.durability.ledger import Ledger
from storage.durability.load import Client, get_all
from support.publishing import PERSISTENT

# A message's mark is its priority, its key and its group, and says whether it expires.
MARKS = 3
Message = namedtuple("Message", "number mark")
LIMIT = 3


class Filled(Ledger):
    """What was published since the queue was empty."""

    def __init__(self):
        super().__init__()
        self.number = 0
        # The confirmed messages, each with the time of its confirm; and the one that waits for it.
        self.confirmed, self.unconfirmed = {}, []
        # What was read and checked, until it is settled for sure.
        self.settling = []


class Filler(Client):
    """`QUEUE` is also the kind of its faults and the name of its count."""

    SHARE = 0.3

    def __init__(self, shared, seed):
        super().__init__(shared, seed, Filled())

    def set_up(self, node):
        node.channel().queue_declare(self.QUEUE, durable=True, arguments=self.ARGUMENTS)

    def live(self, port):
        channel, ledger = self.confirming(port), self.ledger
        self.empty(channel)
        while True:
            ledger.number += 1
            message = Message(ledger.number, self.rng.randrange(MARKS))
            ledger.unconfirmed = [message]
            channel.basic_publish("", self.QUEUE, b"%d %d" % message, self.properties(message.mark))
            ledger.confirmed[message], ledger.unconfirmed = time.time(), []
            if len(ledger.confirmed) == 30:
                # More could not be read in one life.
                self.rest(channel)

    def finish(self, node):
        self.empty(node.channel())

    def empty(self, channel):
        ledger, began = self.ledger, time.time()
        deliveries = self.read(channel)
        found = [Message(*map(int, body.split())) for _, body in deliveries]
        if ledger.settling:
            for message, (method, _) in zip(found, deliveries):
                if message not in ledger.settling:
                    ledger.fault("came back", f"{message} had left {self.QUEUE}")
                elif not method.redelivered:
                    ledger.fault("unflagged", f"{message} of {self.QUEUE} was delivered before")
        else:
            confirmed = list(ledger.confirmed)
            wanted = [self.kept(confirmed), self.kept(confirmed + ledger.unconfirmed)]
            if self.comparable(found, began) not in wanted:
                ledger.fault(self.QUEUE, f"found {found}, expected {wanted[0]} or {wanted[1]}")
            ledger.counts[self.QUEUE] += len(confirmed)
        ledger.confirmed, ledger.unconfirmed = {}, []
        ledger.settling = found
        if found:
            channel.basic_ack(0, multiple=True)
            channel.basic_publish("", "barrier", b"barrier", PERSISTENT)
        ledger.settling = []

    def properties(self, mark):
        return pika.BasicProperties(delivery_mode=2, priority=mark, headers={"mark": str(mark)})

    def read(self, channel):
        return get_all(channel, self.QUEUE)

    def kept(self, messages):
        """What the queue gives after these were published."""
        raise NotImplementedError

    def comparable(self, found, _began):
        """What was read from that time on, without what the queue is free to choose."""
        return found


class Limits(Filler):
    QUEUE, ARGUMENTS = "limits", {"x-max-length": LIMIT}

    def kept(self, messages):
        return messages[-LIMIT:]


class Priorities(Filler):
    QUEUE, ARGUMENTS = "priorities", {"x-max-priority": MARKS}

    def kept(self, messages):
        return sorted(messages, key=lambda message: -message.mark)


class LastValues(Filler):
    QUEUE, ARGUMENTS = "last values", {"x-last-value-key": "mark"}

    def kept(self, messages):
        return sorted({message.mark: message for message in messages}.values())


class Groups(Filler):
    """Two consumers hold all they get: each group goes to one of them, in order."""

    QUEUE, ARGUMENTS = "groups", {"x-group-key": "mark"}

    def read(self, channel):
        deliveries, tags = [], []
        # The first has room for one message. The second has room for all, and must leave that one's group alone.
        for room in (1, 0):
            channel.basic_qos(prefetch_count=room)
            tags.append(channel.basic_consume(self.QUEUE, lambda _channel, method, _, body: deliveries.append((method, body))))
        channel.queue_declare(self.QUEUE, passive=True)
        channel.connection.process_data_events()
        for tag in tags:
            channel.basic_cancel(tag)
        holders = {(body.split()[1], method.consumer_tag) for method, body in deliveries}
        if len(holders) != len(dict(holders)):
            self.ledger.fault(self.QUEUE, f"two consumers hold one group: {sorted(holders)}")
        # `basic.get` ignores groups.
        return deliveries + get_all(channel, self.QUEUE)

    def kept(self, messages):
        return sorted(messages, key=lambda message: message.mark)

    def comparable(self, found, _began):
        return self.kept(found)


class Expiry(Filler):
    """Messages with the mark 0 expire soon, often while no broker runs; the others after a day."""

    QUEUE, ARGUMENTS = "expiry", {"x-message-ttl": 86_400_000}
    # In milliseconds. The slack is for the broker's clock, which is not ours.
    SOON, SLACK = 50, 50

    def properties(self, mark):
        return pika.BasicProperties(delivery_mode=2, expiration=None if mark else str(self.SOON))

    def kept(self, messages):
        return [message for message in messages if message.mark]

    def comparable(self, found, began):
        young = [message for message, at in self.ledger.confirmed.items() if (began - at) * 1000 < self.SOON + self.SLACK]
        return [message for message in found if message.mark or message not in young + self.ledger.unconfirmed]
