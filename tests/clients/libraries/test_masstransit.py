"""What MassTransit declares by its transport for RabbitMQ, declared here by pika, so that no .NET is needed.

From the sources of MassTransit/MassTransit, in src/Transports/MassTransit.RabbitMqTransport/: the order of declarations is
that of ConfigureRabbitMqTopologyFilter.cs; the exchanges of messages are from RabbitMqMessagePublishTopology.cs, an
endpoint's own from RabbitMqReceiveEndpointBuilder.cs, its error queue from RabbitMqErrorSettings.cs, its queue for what no
consumer wants from RabbitMqDeadLetterSettings.cs."""

import signal
import time

import pika
import pytest
from pika.data import LongLong

from support.steps import get_one

PERSISTENT = pika.BasicProperties(delivery_mode=2, content_type="application/vnd.masstransit+json")
# A message's exchange is named after its type; the interface that the type implements has one, too.
PLACED, EVENT = "Shop.Contracts:OrderPlaced", "Shop.Contracts:IOrderEvent"


def publisher(channel):
    """Before a message is published: from its own exchange it goes on to that of each type that it implements."""
    for exchange in (PLACED, EVENT):
        channel.exchange_declare(exchange, "fanout", durable=True)
    channel.exchange_bind(destination=EVENT, source=PLACED, routing_key="")


def endpoint(channel, name, message=None, durable=True, arguments=None):
    """A queue behind an exchange of its name, which takes what comes to the exchange of a message."""
    channel.queue_declare(name, durable=durable, arguments=arguments)
    channel.exchange_declare(name, "fanout", durable=durable, auto_delete=not durable)
    if message:
        channel.exchange_declare(message, "fanout", durable=True)
    channel.queue_bind(name, name, routing_key="")
    if message:
        channel.exchange_bind(destination=name, source=message, routing_key="")


def declare_topology(channel, arguments):
    """All, as each start of the applications does."""
    # The bus itself has a queue for answers, which goes a minute after it.
    endpoint(channel, "shop_bus_x1", durable=False, arguments={"x-expires": LongLong(60_000)})
    endpoint(channel, "ship-order", PLACED, arguments=arguments)
    endpoint(channel, "audit", EVENT, arguments=arguments)
    publisher(channel)


def move(channel, queue, suffix, arguments):
    """Takes a message and sends it on, as when a consumer fails or none wants it, to a queue that is declared only then."""
    method, properties, body = channel.basic_get(queue)
    endpoint(channel, queue + suffix, arguments=arguments)
    channel.basic_publish(queue + suffix, "", body, properties)
    channel.basic_ack(method.delivery_tag)


def bodies(channel, queue):
    """What a queue has, taken from it."""
    return list(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


@pytest.mark.parametrize("arguments", [{}, {"x-queue-type": "quorum"}], ids=["classic", "quorum"])
def test_messages_go_where_masstransit_expects_them(node, arguments):
    channel = node.channel()
    declare_topology(channel, arguments)
    channel.basic_publish(PLACED, "", b"tea", PERSISTENT)
    channel.basic_publish(EVENT, "", b"rice", PERSISTENT)
    move(channel, "ship-order", "_error", arguments)
    move(channel, "audit", "_skipped", arguments)

    node.restart(signal.SIGTERM)
    channel = node.channel()
    declare_topology(channel, arguments)
    channel.basic_publish("ship-order", "", b"salt", PERSISTENT)
    assert {queue: bodies(channel, queue) for queue in ("ship-order", "ship-order_error", "audit", "audit_skipped")} == {
        "ship-order": [b"salt"],
        "ship-order_error": [b"tea"],
        "audit": [b"rice"],
        "audit_skipped": [b"tea"],
    }


def test_delayed_redelivery(node):
    """RabbitMqEndpointAddress.cs names the delayed exchange, and RabbitMqSendTransportContext.cs sets the header."""
    channel = node.channel()
    declare_topology(channel, {})
    channel.exchange_declare("ship-order_delay", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
    channel.exchange_bind(destination="ship-order", source="ship-order_delay", routing_key="")
    channel.basic_publish(PLACED, "", b"tea", PERSISTENT)
    for attempt in (1, 2):
        method, properties, body = get_one(channel, "ship-order", auto_ack=False)
        properties.headers = (properties.headers or {}) | {"MT-Redelivery-Count": attempt, "x-delay": LongLong(300)}
        sent = time.time()
        channel.basic_publish("ship-order_delay", "", body, properties)
        channel.basic_ack(method.delivery_tag)
    assert get_one(channel, "ship-order").properties.headers["MT-Redelivery-Count"] == 2
    assert time.time() >= sent + 0.3
