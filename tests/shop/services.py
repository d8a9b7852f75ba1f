"""The shop's publishers and consumers. Each is a thread that reconnects after an error, as a real service does."""

import random
import threading
import traceback
from contextlib import closing

from shop.clients import CONNECTION_ERRORS, MqttSession
from support.waiting import TIMEOUT

RECONNECT_SECONDS = 0.5
PUBLISH_INTERVAL_SECONDS = 0.1


class Service:
    """Connects to a node of `deployment`, which may be replaced while the service is stopped."""

    def __init__(self, ledger, deployment, client_type, name):
        self.ledger, self.deployment, self.client_type, self.name = ledger, deployment, client_type, name
        self.random = random.Random(random.random())
        self.stopping, self.ready = threading.Event(), threading.Event()
        self.thread = self.last_error = None

    def run(self):
        while not self.stopping.is_set():
            try:
                node = self.random.choice(self.deployment.nodes)
                with closing(self.client_type(getattr(node, getattr(self.client_type, "port_name", "port"), node.port))) as client:
                    self.serve(client)
            except CONNECTION_ERRORS as error:
                self.last_error = repr(error)
                self.stopping.wait(RECONNECT_SECONDS)
            except Exception:
                self.ledger.errors.append((f"crash of {self.name}", traceback.format_exc()))
                raise


def start(*services):
    for service in services:
        service.stopping.clear()
        service.ready.clear()
        service.thread = threading.Thread(target=service.run, name=service.name, daemon=True)
        service.thread.start()
    await_ready(*services)


def await_ready(*services):
    for service in services:
        assert service.ready.wait(TIMEOUT), f"{service.name} does not work: {service.last_error}"


def stop(*services):
    for service in services:
        service.stopping.set()
    for service in services:
        if service.thread:
            service.thread.join(TIMEOUT)
            assert not service.thread.is_alive(), f"{service.name} is blocked"


class Publisher(Service):
    """Publishes to its routes in turn. A route is the expected queue, its routing keys, and the most failures of a message."""

    def __init__(self, ledger, deployment, client_type, exchange, routes):
        super().__init__(ledger, deployment, client_type, f"the {client_type.__name__} publisher to {exchange}")
        self.exchange, self.routes = exchange, routes

    def serve(self, client):
        while True:
            for queue, keys, failures in self.routes:
                if self.stopping.wait(PUBLISH_INTERVAL_SECONDS):
                    return
                message = self.ledger.new(queue, self.random.choice(keys), self.random.randint(0, failures))
                client.publish(self.exchange, message)
                self.ledger.confirm(message)
                self.ready.set()


class Scanner(Publisher):
    """An MQTT device. After a lost connection, it repeats its unfinished publish, which must then arrive too."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.session = MqttSession("scanner")

    def serve(self, client):
        if message := client.resume(self.session):
            self.ledger.confirm(message)
        super().serve(client)


class Consumer(Service):
    def __init__(self, ledger, deployment, client_type, queue):
        super().__init__(ledger, deployment, client_type, f"the consumer of {queue}")
        self.queue = queue

    def subscribe(self, client):
        client.subscribe(self.queue)

    def serve(self, client):
        self.subscribe(client)
        while not self.stopping.is_set():
            message = client.receive()
            self.ready.set()
            if message is None:
                continue
            if self.ledger.deliver(self.queue, message):
                self.process(client, message)
            else:
                client.fail()

    def process(self, client, message):
        self.ledger.process(message)
        client.accept()


class Cashier(Consumer):
    """Takes a payment and publishes its receipt in one transaction."""

    def process(self, client, message):
        receipt = self.ledger.new("receipts", "receipt.issued", id=f"receipt-for-{message.id}")
        # The receipt is due even if the commit's outcome is unknown, because a failed commit must return the payment.
        if message.id in self.ledger.confirmed:
            self.ledger.confirm(receipt)
        self.ledger.process(message)
        client.publish("shop", receipt)
        client.accept()
        self.ledger.confirm(receipt)


class Responder(Consumer):
    """Replies to each request."""

    def process(self, client, message):
        reply = self.ledger.new(client.reply_to, client.reply_to, id=f"reply-to-{message.id}")
        client.publish("", reply)
        self.ledger.confirm(reply)
        super().process(client, message)


class Auditor(Consumer):
    """Reads a stream, and continues at the offset that the broker stores for it."""

    def subscribe(self, client):
        client.subscribe(self.queue, {"x-stream-offset": "first", "x-stream-consumer-name": "auditor"})


class Display(Consumer):
    """An MQTT device whose `queue` is a topic filter. It subscribes only once, so it depends on its stored session."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.session, self.is_subscribed = MqttSession("display"), False

    def subscribe(self, client):
        client.resume(self.session)
        if not self.is_subscribed:
            client.subscribe(self.queue)
            self.is_subscribed = True
