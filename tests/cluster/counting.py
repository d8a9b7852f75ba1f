"""Clients that count. Each message is published once; they connect again whenever their connection ends."""

import itertools
import threading
from collections import Counter
from contextlib import nullcontext

import pika

from cluster.network import inside
from support.publishing import PERSISTENT
from support.waiting import until

# A publisher sends up to BURST messages each TICK seconds, and has at most WINDOW without an answer.
BURST, TICK, WINDOW = 5, 0.05, 200


class Client(threading.Thread):
    def __init__(self, host, queue):
        super().__init__(daemon=True)
        self.host, self.queue, self.stopped = host, queue, threading.Event()
        self.start()

    def run(self):
        with inside(self.host.namespace) if hasattr(self.host, "namespace") else nullcontext():
            while not self.stopped.wait(0.2):
                self.live_once()

    def live_once(self):
        self.channel = None

        def end(*_):
            connection.ioloop.stop()

        def opened(channel):
            channel.add_on_close_callback(lambda *_: connection.is_open and connection.close())
            self.begin(channel)
            self.channel = channel

        def tick():
            if self.stopped.is_set():
                end()
            elif self.channel and self.channel.is_open:
                self.work(self.channel)
            connection.ioloop.call_later(TICK, tick)

        parameters = pika.ConnectionParameters("127.0.0.1", self.host.port, heartbeat=0)
        connection = pika.SelectConnection(parameters, lambda it: it.channel(on_open_callback=opened), end, end)
        connection.ioloop.call_later(TICK, tick)
        connection.ioloop.start()
        connection.ioloop.close()

    def stop(self):
        self.stopped.set()
        self.join()


class Publisher(Client):
    def __init__(self, host, queue):
        self.numbers, self.confirmed, self.refused = itertools.count(), [], []
        super().__init__(host, queue)

    def begin(self, channel):
        self.tags, self.open = itertools.count(1), {}
        channel.confirm_delivery(self.answered)

    def work(self, channel):
        for _ in range(min(BURST, WINDOW - len(self.open))):
            body = self.open[next(self.tags)] = f"{self.host.name} {self.queue} {next(self.numbers)}"
            channel.basic_publish("", self.queue, body, PERSISTENT)

    def answered(self, frame):
        last = frame.method.delivery_tag
        tags = [tag for tag in self.open if tag <= last] if frame.method.multiple else [last]
        (self.confirmed if isinstance(frame.method, pika.spec.Basic.Ack) else self.refused).extend(map(self.open.pop, tags))


class Consumer(Client):
    """The only one of its queue. It acknowledges late, so that every fault finds it holding something."""

    def __init__(self, host, queue):
        self.seen, self.doubled_unflagged = Counter(), []
        super().__init__(host, queue)

    def begin(self, channel):
        self.held = None
        channel.basic_qos(prefetch_count=WINDOW)
        channel.basic_consume(self.queue, self.delivered)

    def delivered(self, _channel, method, _properties, body):
        if body.decode() in self.seen and not method.redelivered:
            self.doubled_unflagged.append(body)
        self.seen[body.decode()] += 1
        self.held = method.delivery_tag

    def work(self, channel):
        if self.held:
            channel.basic_ack(self.held, multiple=True)
            self.held = None


def flows_again(publishers, consumers, after):
    """Every publisher gets confirms again, and all that was confirmed so far arrives."""
    goals = [len(publisher.confirmed) + 50 for publisher in publishers]
    until(lambda: all(len(it.confirmed) >= goal for it, goal in zip(publishers, goals)), f"confirms after {after}", pause=0.1)
    confirmed = [(body, consumers[it.queue].seen) for it in publishers for body in list(it.confirmed)]
    until(lambda: all(body in seen for body, seen in confirmed), f"nothing confirmed is lost after {after}", pause=0.1)
    assert [body for it in consumers.values() for body in it.doubled_unflagged] == [], after
    return len(confirmed)
