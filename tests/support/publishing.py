"""Declares queues and publishes to them with pika. tests/README.md says which function to choose."""

from collections.abc import Iterable
from typing import Any

import pika
from pika.adapters.blocking_connection import BlockingChannel

from support.node import Node
from support.steps import confirming, depth, wait_depth

PERSISTENT = pika.BasicProperties(delivery_mode=2)


def arguments(**settings: Any) -> dict[str, Any]:
    """The keyword `max_length` is the argument `x-max-length`."""
    return {f"x-{name.replace('_', '-')}": value for name, value in settings.items()}


def declare(node: Node, name: str = "q", **settings: Any) -> BlockingChannel:
    """Declares a durable queue, and returns a channel with confirms. `settings` are the keywords of `arguments`."""
    channel = node.channel()
    channel.queue_declare(name, durable=True, arguments=arguments(**settings))
    return channel


def publish(channel: BlockingChannel, key: str, *bodies: bytes | str, exchange: str = "", mandatory: bool = False, **properties: Any) -> None:
    """Publishes one message per body. The messages are transient unless `properties` has `delivery_mode=2`."""
    for body in bodies:
        channel.basic_publish(exchange, key, body, pika.BasicProperties(**properties), mandatory)


def publish_confirmed(connection: pika.BlockingConnection, key: str, *bodies: bytes | str, **options: Any) -> None:
    """Calls `publish` on a new channel with confirms, and closes that channel."""
    channel = confirming(connection)
    publish(channel, key, *bodies, **options)
    channel.close()


def publish_and_wait(channel: BlockingChannel, queue: str, *bodies: bytes | str, **properties: Any) -> None:
    """Calls `publish`, and waits until all of the messages are ready in the queue."""
    before = depth(channel, queue)
    publish(channel, queue, *bodies, **properties)
    wait_depth(channel, queue, before + len(bodies))


def publish_numbers(
    channel: BlockingChannel, queue: str, numbers: Iterable[int], size: int = 0, properties: pika.BasicProperties = PERSISTENT
) -> list[bytes]:
    """Publishes one message per number, and returns the bodies. A body is its number, padded with spaces to `size` bytes."""
    bodies = [str(number).encode().ljust(size) for number in numbers]
    for body in bodies:
        channel.basic_publish("", queue, body, properties)
    return bodies


def fill(node: Node, queue: str, count: int = 0, first: int = 0, **arguments: Any) -> str:
    """Declares a durable queue, and adds persistent messages whose bodies are their numbers. Returns its path in the HTTP API."""
    with node.connect() as connection:
        channel = connection.channel()
        channel.queue_declare(queue, durable=True, arguments=arguments)
        for number in range(first, first + count):
            if number == first + count - 1:
                # Its confirm means that all of them are on disk, so that a test can kill the broker.
                channel.confirm_delivery()
            priority = number % 3 if "x-max-priority" in arguments else None
            publish(channel, queue, b"%d" % number, delivery_mode=2, priority=priority)
        wait_depth(channel, queue, first + count)
    return f"queues/%2F/{queue}"
