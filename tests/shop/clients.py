"""One third-party client per protocol, behind the same methods.

`publish` returns when the message is confirmed. `receive` returns a message, or None after a short wait. `accept` and
`fail` settle the last received message. Every method may raise one of `CONNECTION_ERRORS`.
"""

import json
import subprocess
from contextlib import suppress
from pathlib import Path

import pika
import proton
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from proton.reactor import Container, DurableSubscription
from proton.utils import BlockingConnection

from shop.ledger import Message
from support import qpid_clients
from support.waiting import TIMEOUT

CONNECTION_ERRORS = (OSError, pika.exceptions.AMQPError, AMQPConnectorException, proton.ProtonException)
POLL_SECONDS = 0.2
PREFETCH = 5


class Pika:
    """AMQP 0-9-1 with publisher confirms. A failure is a rejection without requeue."""

    def __init__(self, port):
        try:
            self.connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, heartbeat=0))
        except ValueError as error:
            # pika raises this if the broker is killed just after the TCP handshake.
            raise ConnectionResetError(error) from error
        self.channel = self.connection.channel()
        self.select_mode()

    def select_mode(self):
        self.channel.confirm_delivery()

    def publish(self, exchange, message, reply_to=None, headers=None):
        properties = pika.BasicProperties(
            correlation_id=message.id,
            priority=message.priority,
            headers={"failures": message.failures, **(headers or {})},
            user_id=message.user,
            content_type=message.content_type,
            reply_to=reply_to,
            delivery_mode=2,
        )
        self.channel.basic_publish(exchange, message.key, message.body, properties)

    def subscribe(self, queue, arguments=None):
        self.channel.basic_qos(prefetch_count=PREFETCH)
        self.deliveries = self.channel.consume(queue, arguments=arguments, inactivity_timeout=POLL_SECONDS)

    def receive(self):
        delivery = next(self.deliveries, None)
        if delivery is None:
            raise ConnectionError("the broker cancelled the consumer")
        method, properties, body = delivery
        if method is None:
            return None
        self.tag, self.reply_to = method.delivery_tag, properties.reply_to
        return Message(
            properties.correlation_id,
            method.routing_key,
            body.decode(),
            properties.priority,
            properties.headers["failures"],
            properties.user_id,
            properties.content_type,
        )

    def accept(self):
        self.channel.basic_ack(self.tag)

    def fail(self):
        self.channel.basic_reject(self.tag, requeue=False)

    def close(self):
        with suppress(*CONNECTION_ERRORS):
            self.connection.close()


class DelayingPika(Pika):
    """Asks a delayed exchange to hold each message for a moment."""

    def publish(self, exchange, message, reply_to=None, headers=None):
        super().publish(exchange, message, reply_to, {"x-delay": 300, **(headers or {})})


class TransactedPika(Pika):
    """AMQP 0-9-1 with transactions. A publish is confirmed only by the commit that the next settlement makes."""

    def select_mode(self):
        self.channel.tx_select()

    def accept(self):
        super().accept()
        self.channel.tx_commit()

    def fail(self):
        super().fail()
        self.channel.tx_commit()


class Proton:
    """AMQP 1.0. A failure is the outcome `released`. A `topic://` source is a durable subscription."""

    def __init__(self, port):
        container = Container()
        container.container_id = "shop"
        self.connection = BlockingConnection(f"amqp://guest:guest@127.0.0.1:{port}", TIMEOUT, container, allow_insecure_mechs=True)
        self.senders = {}

    def publish(self, exchange, message):
        address = exchange if "://" in exchange else f"/exchanges/{exchange}/{message.key}"
        if address not in self.senders:
            self.senders[address] = self.connection.create_sender(address)
        encoded = proton.Message(
            message.body.encode(),
            inferred=True,
            subject=message.key,
            correlation_id=message.id,
            priority=message.priority,
            properties={"failures": message.failures},
            user_id=message.user.encode(),
            content_type=message.content_type,
            durable=True,
        )
        self.senders[address].send(encoded)

    def subscribe(self, source):
        if "://" in source:
            self.receiver = self.connection.create_receiver(source, PREFETCH, name="reader", options=DurableSubscription())
        else:
            self.receiver = self.connection.create_receiver(f"/queues/{source}", PREFETCH)

    def receive(self):
        try:
            message = self.receiver.receive(POLL_SECONDS)
        except proton.Timeout:
            return None
        return Message(
            message.correlation_id,
            message.annotations["x-routing-key"],
            bytes(message.body).decode(),
            message.priority,
            message.properties["failures"],
            bytes(message.user_id).decode(),
            str(message.content_type),
        )

    def accept(self):
        self.receiver.accept()

    def fail(self):
        self.receiver.release(delivered=False)

    def close(self):
        with suppress(*CONNECTION_ERRORS):
            self.connection.close()


class Qpid:
    """AMQP 0-10, by qpid.messaging in a process of its own. Its consumers do not fail."""

    def __init__(self, port):
        self.process = qpid_clients.start(port, Path(__file__).with_name("qpid_client.py"), stdin=subprocess.PIPE, stderr=subprocess.PIPE)

    def call(self, *request):
        print(json.dumps(request), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if not line:
            raise ConnectionError(self.process.stderr.read().splitlines()[-1:])
        return json.loads(line)

    def publish(self, exchange, message):
        self.call("publish", exchange, vars(message))

    def subscribe(self, queue):
        self.call("subscribe", queue)

    def receive(self):
        fields = self.call("receive", POLL_SECONDS)
        return fields and Message(**fields)

    def accept(self):
        self.call("accept")

    def close(self):
        self.process.kill()
        self.process.communicate()
