"""Clients that audit the guarantees of replicated queues: no loss, no unflagged duplicate, and no change of order."""

import itertools
import random
import time
from collections import Counter

import pika

from cluster.counting import WINDOW, Client
from support.publishing import PERSISTENT


class AuditedClient(Client):
    """Counts its connections, and keeps the reason why each has ended."""

    def __init__(self, host, queue):
        self.connections, self.connected_at, self.endings = 0, 0, []
        super().__init__(host, queue)

    def begin(self, channel):
        self.connections, self.connected_at = self.connections + 1, time.monotonic()
        channel.add_on_close_callback(lambda _, reason: self.endings.append(repr(reason)))

    def __str__(self):
        return f"the {type(self).__name__.lower()} of {self.queue} on {self.host.name}"


class Publisher(AuditedClient):
    """After reconnecting, it publishes again whatever was not answered. A message is known by (node, number)."""

    def __init__(self, host, queue):
        self.numbers, self.random = itertools.count(), random.Random(f"{host.name} {queue}")
        self.open, self.republished, self.nacked = {}, set(), 0
        # The key of each confirmed message, and the times of its first publish and of its confirm.
        self.confirmed = []
        super().__init__(host, queue)

    def begin(self, channel):
        super().begin(channel)
        unanswered, self.open, self.tags = self.open.values(), {}, itertools.count(1)
        channel.confirm_delivery(self.answered)
        for number, published_at in unanswered:
            self.republished.add((self.host.name, number))
            self.publish(channel, number, published_at)

    def work(self, channel):
        for _ in range(min(self.random.choices([1, 20], [50, 1])[0], WINDOW - len(self.open))):
            self.publish(channel, next(self.numbers), time.monotonic())

    def publish(self, channel, number, published_at):
        self.open[next(self.tags)] = number, published_at
        size = self.random.choices([0, 5000, 300_000], [500, 50, 1])[0]
        channel.basic_publish("", self.queue, f"{self.host.name} {number} {published_at}".ljust(size), PERSISTENT)

    def answered(self, frame):
        last, now = frame.method.delivery_tag, time.monotonic()
        answered = [self.open.pop(tag) for tag in ([tag for tag in self.open if tag <= last] if frame.method.multiple else [last])]
        if isinstance(frame.method, pika.spec.Basic.Ack):
            self.confirmed += [((self.host.name, number), published_at, now) for number, published_at in answered]
        else:
            self.nacked += len(answered)

    def first_confirm_after(self, moment):
        """When the first message that was published after this moment was confirmed. None if there is none yet."""
        newer = itertools.takewhile(lambda it: it[1] > moment, reversed(self.confirmed))
        return min((confirmed_at for _, _, confirmed_at in newer), default=None)


class Consumer(AuditedClient):
    """The only consumer of the messages of `publishers`. It settles late, so that every fault finds it holding some."""

    def __init__(self, host, queue, publishers, rejects=False):
        self.publishers, self.rejects = {it.host.name: it for it in publishers}, rejects
        self.seen, self.highest, self.violations, self.checked = Counter(), {}, [], Counter()
        self.is_settling = True
        super().__init__(host, queue)

    def begin(self, channel):
        super().begin(channel)
        self.held = None
        channel.add_on_cancel_callback(lambda _: self.violations.append("the broker has cancelled the consumer"))
        channel.basic_qos(prefetch_count=WINDOW)
        channel.basic_consume(self.queue, self.delivered)

    def delivered(self, _channel, method, properties, body):
        node, number, published_at = body.decode().split()
        key, is_dead_letter = (node, int(number)), "x-death" in (properties.headers or {})
        if key in self.seen:
            if not (method.redelivered or is_dead_letter or key in self.publishers[node].republished):
                self.violations.append(f"{key} has arrived again without the redelivered flag")
        elif key < self.highest.get(node, key):
            # The broker's first delivery may have gone to this consumer's previous connection.
            was_delivered = method.redelivered and float(published_at) < self.connected_at
            if not (was_delivered or is_dead_letter):
                self.violations.append(f"{key} has arrived after {self.highest[node]}, with redelivered={method.redelivered}")
        self.highest[node] = max(key, self.highest.get(node, key))
        self.seen[key] += 1
        self.held = method.delivery_tag

    def work(self, channel):
        if self.held and self.is_settling:
            if self.rejects:
                channel.basic_nack(self.held, multiple=True, requeue=False)
            else:
                channel.basic_ack(self.held, multiple=True)
            self.held = None

    def missing(self, before):
        """The messages that were confirmed before this moment and have not arrived."""
        missing = []
        for node, publisher in self.publishers.items():
            unchecked = publisher.confirmed[self.checked[node] :]
            self.checked[node] += len(list(itertools.takewhile(lambda it: it[0] in self.seen, unchecked)))
            missing += [key for key, _, confirmed_at in unchecked if confirmed_at < before and key not in self.seen]
        return missing
