"""Steps that the tests of streams and delayed exchanges share."""

import socket
import time

import pika

from support.client import Client
from support.node import after
from support.publishing import declare
from support.steps import Inbox
from support.waiting import pump_until, until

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


def release_into_full_and_deduplicating_queues(node, owner):
    """`node` holds 20 delayed jobs, which are each published twice. `owner` declares their queues, and `audit` keeps all 40."""
    channel, jobs = node.channel(), [str(number) for number in range(20)]
    declare_delayed(channel, "spread", "fanout")
    declare(owner, "full", max_length=5, overflow="reject-publish", deduplication_window=600_000).queue_bind("full", "spread")
    declare(owner, "audit").queue_bind("audit", "spread")
    for job in jobs * 2:
        send_delayed(channel, "spread", "", job, 1, message_id=job)
    until(lambda: [owner.queue(name)["messages"] for name in ("full", "audit")] == [5, 40], "the due messages")
    until(lambda: node.queue("amq.delayed.spread")["messages_dlx"] == 30, "the other jobs wait for the full queue")
    assert sorted(Inbox(node.channel(), "full").wait(20)) == sorted(job.encode() for job in jobs)
    until(lambda: owner.queue("full")["message_stats"]["duplicates"] == 20, "the duplicates")
    assert owner.queue("audit")["messages"] == 40


def repeat_with_a_delay_in_one_batch(node):
    channel = node.channel(confirms=False)
    declare(node, "batch", deduplication_window=600_000)
    # The kernel holds the frames for up to 200 ms, so the broker reads them together.
    channel.connection._impl._transport._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    for body, headers in [("original", {}), ("repeat", {"x-opt-delivery-delay": 3_600_000})]:
        channel.basic_publish("", "batch", body, pika.BasicProperties(delivery_mode=2, message_id="job", headers=headers))
    assert Inbox(node.channel(), "batch").wait(1) == [b"original"]


def check_skips_at_startup(nodes, start):
    """Retention passes a stored offset while all `nodes` are stopped. Each must report that after `start`."""
    channel = declare(nodes[0], queue_type="stream", max_age="5s")
    Client(nodes[0]).put("queues/%2F/q/offsets/billing", offset=0)
    append(channel, "q", range(5))
    expiry = time.time() + 5
    # The second start finds the messages already removed, so only the stored state shows the skip.
    for _ in range(2):
        for node in nodes:
            node.kill()
        after(expiry)
        start()
        for api in map(Client, nodes):
            until(lambda api=api: any('5 by "billing"' in it["summary"] for it in api.get("findings")), "the finding", pause=0.2)
        # The reply follows the removal to the disk.
        Client(nodes[0]).put("queues/%2F/q/offsets/current", offset=5)
