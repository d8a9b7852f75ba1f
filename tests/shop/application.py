"""The shop: its topology, and the services that run all the time."""

import random
from contextlib import closing, contextmanager

from shop import services
from shop.clients import DelayingPika, Mqtt, Pika, Proton, Qpid, Stomp, TransactedPika
from shop.ledger import Ledger
from shop.services import Auditor, Cashier, Consumer, Display, Publisher, Responder, Scanner

NEWS = "topic://news"
SHELVES = "shelf/+"
PRICE_LIMIT = 10
MAIL_RETRY_SECONDS = 0.5

# For each durable queue: the exchanges to which it is bound, the binding key, and its arguments.
QUEUES = {
    # A rejected order waits in `orders.waiting` until it expires, and then returns. Both steps depend on its routing key.
    "orders": (["shop", "shop.again"], "order.*", {"x-max-priority": 5, "x-dead-letter-exchange": "shop.later"}),
    "orders.waiting": (["shop.later"], "order.*", {"x-message-ttl": 700, "x-dead-letter-exchange": "shop.again"}),
    # A policy sends rejected payments to `payments.failed`, where they wait for an operator.
    "payments": (["shop"], "payment.*", {"x-queue-type": "quorum"}),
    "payments.failed": (["shop.failed"], "payment.*", {}),
    "receipts": (["shop"], "receipt.*", {}),
    "mail": (["shop"], "mail.*", {"x-queue-type": "quorum"}),
    "unrouted": (["shop.unrouted"], "#", {}),
    "quotes": (["shop"], "quote.*", {}),
    "supplies": (["shop"], "supply.*", {}),
    # The archive is read only at the end, so its messages must survive every operation.
    "archive": (["shop"], "archive.*", {}),
    # Only operations use these queues, so the ledger can predict what they discard.
    "prices": (["shop"], "price.*", {"x-max-length": PRICE_LIMIT}),
    "offers": (["shop"], "offer.*", {"x-message-ttl": 100}),
    "carts": (["shop"], "cart.*", {}),
    "reports": (["shop"], "report.*", {"x-queue-type": "quorum", "x-fair-key": "seller", "x-deduplication-window": 3_600_000}),
}
INVOICE_ARGUMENTS = {
    "x-queue-type": "quorum",
    "x-deduplication-window": 3_600_000,
    "x-deduplication-header": ["job", "attempt"],
    "x-consumer-timeout-action": "requeue",
}
ROUTES = [
    ("orders", ["order.placed", "order.paid", "order.cancelled"], 2),
    ("payments", ["payment.card", "payment.invoice"], 0),
    ("mail", ["mail.welcome", "mail.reminder"], 1),
    ("unrouted", ["odrer.placed"], 0),
    ("archive", ["archive.invoice", "archive.contract"], 0),
]


class Shop:
    """Owns the ledger and all services. `publishers` and `consumers` are those that run between operations."""

    def __init__(self, deployment):
        self.deployment, self.ledger, self.seed = deployment, Ledger(), random.random()
        self.publishers, self.consumers, self.standbys, self.all_services = [], {}, [], []
        # What the confirmed previews of the current operation allow it to lose.
        self.previewed_losses = []

    def open(self):
        """Starts the part of the shop that also runs on RabbitMQ."""
        with self.client() as client:
            for name in ("shop.again", "shop.later", "shop.failed", "shop.unrouted"):
                client.channel.exchange_declare(name, "topic", durable=True)
            client.channel.exchange_declare("shop", "topic", durable=True, arguments={"alternate-exchange": "shop.unrouted"})
            for queue, (exchanges, key, arguments) in QUEUES.items():
                client.channel.queue_declare(queue, durable=True, arguments=arguments)
                for exchange in exchanges:
                    client.channel.queue_bind(queue, exchange, key)
        self.deployment.api.put("policies/%2F/payments", pattern="^payments$", definition={"dead-letter-exchange": "shop.failed"})
        self.add_consumer(Consumer, Pika, "orders")
        self.add_consumer(Consumer, Pika, "unrouted")
        self.add_consumer(Consumer, Proton, "mail")
        self.add_consumer(Cashier, TransactedPika, "payments")
        self.add_consumer(Responder, Pika, "quotes")
        self.add_publisher(Pika, "shop", ROUTES)
        self.add_publisher(Proton, "shop", ROUTES)

    def extend(self, supplier, address=None):
        """Starts the part that needs Fairlead. A bridge fetches messages from the deployment `supplier`, at `address`."""
        api = self.deployment.api
        api.put("policies/%2F/mail", pattern="^mail$", definition={"delayed-retry-min": int(MAIL_RETRY_SECONDS * 1000)})
        supplier.api.put("queues/%2F/outbox", durable=True)
        supplier.api.post("bindings/%2F/e/amq.topic/q/outbox", routing_key="supply.*")
        address = address or f"127.0.0.1:{supplier.node.port}"
        source = {"remote": {"urls": [f"amqp://guest:guest@{address}"]}, "queue": "outbox"}
        api.put("bridges/%2F/supplier", **{"from": source, "to": {"exchange": "shop"}, "trust_user_id": True})
        self.add_consumer(Consumer, Pika, "supplies")
        self.add_consumer(Consumer, Qpid, "receipts")
        self.add_consumer(Consumer, Proton, NEWS)
        self.add_publisher(Qpid, "shop", ROUTES)
        self.add_publisher(Proton, NEWS, [(NEWS, ["news"], 0)])
        self.add_publisher(Pika, "amq.topic", [("supplies", ["supply.sent", "supply.late"], 0)], supplier)

    def add_history(self):
        """Starts the part that needs the newest cluster format: a stream of events, delayed reminders, invoices, and the warehouse."""
        with self.client() as client:
            client.channel.queue_declare("events", durable=True, arguments={"x-queue-type": "stream", "x-max-age": "1D"})
            client.channel.queue_bind("events", "shop", "event.*")
            client.channel.queue_declare("reminders", durable=True)
            client.channel.exchange_declare("shop.delayed", "x-delayed-message", durable=True, arguments={"x-delayed-type": "topic"})
            client.channel.queue_bind("reminders", "shop.delayed", "reminder.*")
            client.channel.queue_declare("invoices", durable=True, arguments=INVOICE_ARGUMENTS)
            client.channel.queue_bind("invoices", "shop.delayed", "invoices")
        self.add_consumer(Auditor, Pika, "events")
        # This one has the same name, so it stands by. It takes over whenever the other one stops or reconnects later.
        self.standbys.append(self.launch(Auditor(self.ledger, self.deployment, Pika, "events")))
        self.add_consumer(Consumer, Proton, "reminders")
        self.add_publisher(Proton, "shop", [("events", ["event.viewed", "event.searched"], 0)])
        self.add_publisher(DelayingPika, "shop.delayed", [("reminders", ["reminder.cart"], 0)])
        self.add_warehouse()

    def add_warehouse(self):
        """Starts the MQTT and STOMP services. Each exchanges messages with AMQP services, and with the other service of its protocol."""
        with self.client() as client:
            for queue, exchange, key in (("scans", "amq.topic", "scan.*"), ("parcels", "shop", "parcel.*")):
                client.channel.queue_declare(queue, durable=True)
                client.channel.queue_bind(queue, exchange, key)
        self.ledger.mqtt_queues |= {"scans", SHELVES}
        shelves, parcels = (SHELVES, ["shelf.filled", "shelf.emptied"], 0), ("parcels", ["parcel.packed", "parcel.returned"], 1)
        self.add_consumer(Consumer, Pika, "scans")
        self.add_consumer(Display, Mqtt, SHELVES)
        self.add_consumer(Consumer, Stomp, "parcels")
        self.add_publisher(Mqtt, "amq.topic", [("scans", ["scan.in", "scan.out"], 0), shelves], kind=Scanner)
        self.add_publisher(Pika, "amq.topic", [shelves])
        self.add_publisher(Stomp, "shop", [*ROUTES, parcels])
        self.add_publisher(Proton, "shop", [parcels])

    def launch(self, service):
        self.all_services.append(service)
        services.start(service)
        return service

    def add_consumer(self, kind, client_type, queue):
        self.consumers[queue] = self.launch(kind(self.ledger, self.deployment, client_type, queue))

    def add_publisher(self, client_type, exchange, routes, deployment=None, kind=Publisher):
        self.publishers.append(self.launch(kind(self.ledger, deployment or self.deployment, client_type, exchange, routes)))

    def client(self):
        return closing(Pika(self.deployment.node.port))

    def send(self, queue, key, count, failures=0, exchange="shop"):
        """Publishes messages that must reach `queue`, and returns them."""
        messages = [self.ledger.new(queue, key, failures) for _ in range(count)]
        with self.client() as client:
            for message in messages:
                client.publish(exchange, message)
                self.ledger.confirm(message)
        return messages

    def drain(self, queue):
        """Processes the outstanding messages of a queue that has no permanent consumer."""
        consumer = self.launch(Consumer(self.ledger, self.deployment, Pika, queue))
        self.ledger.balance(queue)
        services.stop(consumer)

    @contextmanager
    def paused(self, *paused):
        services.stop(*paused)
        yield
        services.start(*paused)

    def check_service(self):
        """Waits until every publisher gets confirms, and every permanent consumer has caught up."""
        for publisher in self.publishers:
            publisher.ready.clear()
        services.await_ready(*self.publishers)
        self.ledger.balance(*self.consumers)

    def take_stock(self):
        """Stops publishing, and checks that every confirmed message has been processed or removed."""
        services.stop(*self.publishers)
        self.ledger.balance(*self.consumers)
        self.drain("archive")
        self.ledger.balance()

    def close(self):
        print(f"ledger: {self.ledger}")
        for service in self.all_services:
            if service.last_error:
                print(f"last error of {service.name}: {service.last_error}")
        services.stop(*self.all_services)
