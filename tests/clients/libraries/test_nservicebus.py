"""What NServiceBus declares when an endpoint starts, declared here by pika, so that no .NET is needed.

The references are ConnectionExtensions.cs and DelayInfrastructure.cs in Particular/NServiceBus.RabbitMQ. A delay in seconds
is written as binary digits in the routing key, and each digit 1 makes the message wait in the queue of its level.
"""

import signal
import time

import pika
from pika.data import LongLong

from support.steps import get_one
from support.streams import STREAM

LEVELS, DELIVERY = 28, "nsb.v2.delay-delivery"


def level(number):
    return f"nsb.v2.delay-level-{number:02}" if number >= 0 else DELIVERY


def start_endpoint(channel, name):
    channel.queue_declare("nsb.v2.verify-stream-flag-enabled", durable=True, arguments=STREAM)
    safe = {"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
    channel.exchange_declare(DELIVERY, "topic", durable=True)
    for number in range(LEVELS):
        here, below, higher_digits = level(number), level(number - 1), "*." * (LEVELS - 1 - number)
        channel.exchange_declare(here, "topic", durable=True)
        channel.queue_declare(here, durable=True, arguments=safe | {"x-message-ttl": LongLong(1000 << number), "x-dead-letter-exchange": below})
        channel.queue_bind(here, here, f"{higher_digits}1.#")
        channel.exchange_bind(below, here, f"{higher_digits}0.#")
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    channel.queue_bind(name, DELIVERY, f"#.{name}")


def test_an_endpoint_starts_twice_and_gets_a_delayed_message(node):
    assert tuple(map(int, node.connect()._impl.server_properties["version"].split("."))) >= (3, 10, 0)
    start_endpoint(channel := node.channel(), "sales")
    sent = time.time()
    channel.basic_publish(level(1), ".".join(f"{2:0{LEVELS}b}") + ".sales", b"timeout", pika.BasicProperties(delivery_mode=2))
    node.restart(signal.SIGKILL)
    start_endpoint(channel := node.channel(), "sales")
    assert get_one(channel, "sales").body == b"timeout" and time.time() >= sent + 2
