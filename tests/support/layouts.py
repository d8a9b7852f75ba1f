"""The dead-letter layouts that RabbitMQ's users have, and the repairs that must work on each.

Orders reach a work queue through `amq.topic` with the key `order.created`, and failed ones end in a queue of dead letters.
"""

import shlex
import subprocess

import pika

from support.client import Client
from support.node import binary
from support.steps import get_one, wait_depth
from support.waiting import TIMEOUT, until

KINDS = ["direct", "topic", "fanout", "loop", "quorum"]
ADDRESS = ("amq.topic", "order.created")
DELAY = "x-opt-delivery-delay"
WEEK = 7 * 86_400_000


def ctl(node, line, code=0, user="guest:guest"):
    """Runs a command that must end with `code`, and returns all of its output."""
    command = [binary(), "ctl", "--url", node.http, "--user", user, *shlex.split(line)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert ended.returncode == code, f"{line}: {ended.stdout}{ended.stderr}"
    return ended.stdout + ended.stderr


class Layout:
    """`worker` is the node of the AMQP client, and `operator` the one that receives the repairs."""

    def __init__(self, kind, worker, operator=None, name="orders"):
        self.kind, self.operator, self.channel = kind, operator or worker, worker.channel()
        self.api = Client(self.operator)
        self.work, self.dead, self.aside, self.wait, self.dlx = (f"{name}.{it}" for it in ("work", "dead", "aside", "wait", "dlx"))
        self.channel.exchange_declare(self.dlx, kind if kind in ("topic", "fanout") else "direct", durable=True)
        self.declare(self.dead)
        self.declare(self.aside)
        self.arguments = {"x-dead-letter-exchange": self.dlx}
        if kind == "quorum":
            self.arguments |= {"x-queue-type": "quorum", "x-delivery-limit": 1}
        self.declare(self.work, **self.arguments)
        self.channel.queue_bind(self.work, *ADDRESS)
        if kind == "loop":
            self.declare(self.wait, **{"x-message-ttl": 1, "x-dead-letter-exchange": ADDRESS[0]})
        self.channel.queue_bind(self.wait if kind == "loop" else self.dead, self.dlx, "order.*" if kind == "topic" else ADDRESS[1])
        until(lambda: self.api.post(f"exchanges/%2F/{self.dlx}/route", routing_key=ADDRESS[1])["queues"], "the last binding")

    def declare(self, queue, **arguments):
        self.channel.queue_declare(queue, durable=True, arguments=arguments)

    def close(self):
        self.channel.queue_delete(self.work)

    def publish(self, body, **headers):
        self.channel.basic_publish(*ADDRESS, body, pika.BasicProperties(delivery_mode=2, headers=headers))

    def take(self):
        """Receives the next order, which must have its original address."""
        got = get_one(self.channel, self.work, auto_ack=False)
        assert (got.method.exchange, got.method.routing_key) == ADDRESS
        return got

    def fail(self):
        """Fails one order as this layout's worker does, until it is among the dead letters."""
        self.channel.basic_nack(self.take().method.delivery_tag, requeue=self.kind == "quorum")
        if self.kind == "quorum":
            self.channel.basic_nack(self.take().method.delivery_tag)
        elif self.kind == "loop":
            got = self.take()
            got.properties.headers.pop(DELAY, None)
            self.channel.basic_publish("", self.dead, got.body, got.properties)
            self.channel.basic_ack(got.method.delivery_tag)
        wait_depth(self.channel, self.dead, 1)

    def repair(self, line):
        assert ctl(self.operator, f"queues {line}").startswith("moved 1 message ")

    def assert_is_dead(self, body):
        assert get_one(self.channel, self.dead).body == body


def retry(layout):
    layout.publish(b"order")
    layout.fail()
    layout.repair(f"retry {layout.dead}")
    layout.fail()
    assert layout.api.post(f"queues/%2F/{layout.dead}/retry") == {"moved": 1, "skipped": 0, "stopped": None}
    layout.fail()
    [message] = layout.api.post(f"queues/%2F/{layout.dead}/browse", paged=True)["items"]
    assert layout.api.post(f"queues/%2F/{layout.dead}/edit", id=message["id"], payload="edited") == {"destination": layout.work}
    layout.fail()
    layout.assert_is_dead(b"edited")


def move(layout):
    """A message is set aside and returned, first before it has failed and then as a dead letter."""
    layout.publish(b"order")
    for source in (layout.work, layout.dead):
        layout.repair(f"move {source} {layout.aside}")
        layout.repair(f"move {layout.aside} {layout.work}")
        layout.fail()
    layout.repair(f"move {layout.dead} {layout.work}")
    layout.fail()
    layout.assert_is_dead(b"order")


def deliver(layout):
    path = f"queues/%2F/{layout.work}"
    layout.api.accepted("PATCH", path, {"arguments": {"x-delayed-retry-min": WEEK}})
    layout.publish(b"retried")
    layout.publish(b"scheduled", **{DELAY: WEEK})
    layout.channel.basic_nack(layout.take().method.delivery_tag)
    until(lambda: len(layout.api.post(f"{path}/browse", paged=True, state="delayed", count=9)["items"]) == 2, "the delay of the retry")
    output = ctl(layout.operator, f"queues deliver {layout.work}")
    assert output.startswith("ended the delay of 1 message ") and "left 1 scheduled; add --include-scheduled" in output
    assert layout.api.post(f"{path}/deliver") == {"moved": 0, "skipped": 0, "scheduled": 1, "stopped": None}
    layout.api.accepted("PATCH", path, {"arguments": {"x-delayed-retry-min": None}})
    if layout.kind == "quorum":
        # The first failure has used up the delivery limit.
        layout.channel.basic_nack(layout.take().method.delivery_tag)
    else:
        layout.fail()
    layout.assert_is_dead(b"retried")
    assert "left" not in ctl(layout.operator, f"queues deliver {layout.work} --include-scheduled")
    layout.fail()
    layout.assert_is_dead(b"scheduled")


REPAIRS = [retry, move, deliver]
