"""Publishes delayed messages, and checks that they arrive and are not early."""

import itertools
import time

import pika

from support.steps import Inbox

TIME, DELAY = "x-opt-delivery-time", "x-opt-delivery-delay"
HOUR = 3_600_000


def now():
    """Milliseconds since 1970."""
    return int(time.time() * 1000)


def send(channel, queue, body, headers=None, delivery_mode=2, **properties):
    channel.basic_publish("", queue, str(body), pika.BasicProperties(headers=headers, delivery_mode=delivery_mode, **properties))


def receive(channel, queue, count):
    """The body and the redelivered flag of the next messages. Fails if one arrives before its time."""
    received = []
    for method, properties, body in itertools.islice(channel.consume(queue, inactivity_timeout=30), count):
        assert method, f"only {len(received)} of {count} messages have arrived"
        assert now() >= (properties.headers or {}).get(TIME, 0), f"{body} is early"
        received.append((body.decode().strip(), method.redelivered))
        channel.basic_ack(method.delivery_tag)
    channel.cancel()
    return received


def bodies(channel, queue, count):
    return [body for body, _ in receive(channel, queue, count)]


def burst_into_limited_queues(channel, **arguments):
    """A consumer with credit gets all messages that are due together, although their bodies are on disk."""
    for queue, limit in {"short": {"x-max-length": 5}, "immediate": {"x-message-ttl": 0}}.items():
        channel.queue_declare(queue, durable=True, arguments=limit | arguments)
        inbox, due = Inbox(channel, queue), now() + 1500
        for number in range(20):
            send(channel, queue, number, {TIME: due})
        assert sorted(map(int, inbox.wait(20))) == list(range(20))
