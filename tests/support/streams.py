"""Steps that the tests of streams and delayed exchanges share."""

import pika

from support.steps import Inbox
from support.waiting import pump_until

STREAM = {"x-queue-type": "stream"}
OFFSET, NAME = "x-stream-offset", "x-stream-consumer-name"


def append(channel, stream, bodies, **properties):
    for body in bodies:
        channel.basic_publish("", stream, str(body), pika.BasicProperties(**properties))


class Reader(Inbox):
    """A consumer of a stream on a channel of its own. It acknowledges each message unless `acks` is false."""

    def __init__(self, connection, stream, offset=None, arguments=None, prefetch=100, acks=True, **options):
        channel, self.acks = connection.channel(), acks
        channel.basic_qos(prefetch_count=prefetch)
        super().__init__(channel, stream, arguments={**({} if offset is None else {OFFSET: offset}), **(arguments or {})}, **options)

    def _on_message(self, channel, method, properties, body):
        super()._on_message(channel, method, properties, body)
        if self.acks:
            channel.basic_ack(method.delivery_tag)

    @property
    def offsets(self):
        return [message.properties.headers[OFFSET] for message in self.messages]

    def numbers(self, count):
        """Waits for this many messages, whose bodies begin with a number."""
        return [int(body.split()[0]) for body in self.wait(count)]

    def through(self, last):
        """The numbers of all messages, once the one with this number has arrived."""
        pump_until(self.channel.connection, lambda: self.messages and int(self.messages[-1].body.split()[0]) >= last, f"message {last}")
        return self.numbers(0)


def declare_delayed(channel, exchange, inner="direct", **arguments):
    channel.exchange_declare(exchange, "x-delayed-message", durable=True, arguments={"x-delayed-type": inner, **arguments})


def send_delayed(channel, exchange, key, body, delay, **properties):
    channel.basic_publish(exchange, key, str(body), pika.BasicProperties(headers={"x-delay": delay}, delivery_mode=2, **properties))
