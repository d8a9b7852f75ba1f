"""Services that connect anew for each visit, and never reuse a name. What the broker keeps of a past visit is a leak."""

import time
import uuid

from shop.clients import Mqtt, Pika
from shop.services import Service
from support.publishing import PERSISTENT

VISIT_INTERVAL_SECONDS = 0.5
# This is longer than any outage, and removes the objects of visits that an outage has interrupted.
EXPIRY_SECONDS = 90


class Visitor(Service):
    def __init__(self, shop):
        super().__init__(shop.ledger, shop.deployment, self.CLIENT, type(self).__name__)

    def serve(self, client):
        self.visit(client, uuid.uuid4().hex)
        self.ready.set()
        self.stopping.wait(VISIT_INTERVAL_SECONDS)


class BatchJob(Visitor):
    """Fills a queue of its own, and leaves with an unacknowledged message. Its volume makes the journal reuse its space."""

    CLIENT = Pika

    def visit(self, client, name):
        channel, ending = client.channel, self.random.choice(["deleted", "exclusive", "expired"])
        is_exclusive = ending == "exclusive"
        channel.queue_declare(name, durable=not is_exclusive, exclusive=is_exclusive, arguments={"x-expires": EXPIRY_SECONDS * 1000})
        channel.queue_bind(name, "amq.direct", name)
        for size in (500_000, 10_000, 100):
            channel.basic_publish("amq.direct", name, bytes(size), PERSISTENT)
        channel.basic_get(name, auto_ack=True)
        channel.basic_get(name)
        if ending == "deleted":
            channel.queue_delete(name)


class Device(Visitor):
    """Leaves a stored session and a retained message, which both expire, and disappears so that its will is published."""

    CLIENT = Mqtt

    def visit(self, client, name):
        device = client.client
        connack = device.connect(name, stored=True, session_expiry=EXPIRY_SECONDS, will={"topic": f"gone/{name}"})
        if (
            connack.reason
            or device.subscribe(f"commands/{name}") != [1]
            or device.publish(f"state/{name}", b"on", qos=2, retain=True, message_expiry=EXPIRY_SECONDS) >= 0x80
        ):
            raise ConnectionRefusedError("the broker refused a request")


class Probe(Visitor):
    """Measures the time from a publish to its delivery through a replicated queue."""

    CLIENT = Pika

    def __init__(self, shop, periods):
        super().__init__(shop)
        self.periods = periods

    def visit(self, client, name):
        channel = client.channel
        channel.queue_declare("probes", durable=True)
        begun = time.monotonic()
        channel.basic_publish("", "probes", name, PERSISTENT)
        for method, _, body in channel.consume("probes"):
            channel.basic_ack(method.delivery_tag)
            if body == name.encode():
                self.periods[-1].values["latency"].append(time.monotonic() - begun)
                return
