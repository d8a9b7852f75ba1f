"""Publishes numbered messages on pika's blocking channels."""

from collections.abc import Iterable

import pika
from pika.adapters.blocking_connection import BlockingChannel

PERSISTENT = pika.BasicProperties(delivery_mode=2)


def publish_numbers(
    channel: BlockingChannel, queue: str, numbers: Iterable[int], size: int = 0, properties: pika.BasicProperties = PERSISTENT
) -> list[bytes]:
    """Publishes one message per number, and returns the bodies. A body is its number, padded with spaces to `size` bytes."""
    bodies = [str(number).encode().ljust(size) for number in numbers]
    for body in bodies:
        channel.basic_publish("", queue, body, properties)
    return bodies
