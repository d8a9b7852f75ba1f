"""RabbitMQ's Python client for AMQP 1.0."""

from datetime import timedelta

import pytest
import rabbitmq_amqp_python_client as rabbitmq
from rabbitmq_amqp_python_client.exceptions import AmqpMessageRejectedException, ValidationCodeException
from rabbitmq_amqp_python_client.qpid.proton.utils import SendException

from support.waiting import TIMEOUT

pytestmark = pytest.mark.timeout(TIMEOUT)


@pytest.fixture
def connection(broker):
    recovery = rabbitmq.RecoveryConfiguration(active_recovery=False)
    environment = rabbitmq.Environment(f"amqp://guest:guest@127.0.0.1:{broker.port}/", recovery_configuration=recovery)
    connection = environment.connection()
    connection.dial()
    yield connection
    environment.close()


@pytest.fixture
def management(connection):
    return connection.management()


class Done(Exception):
    """Leaves the event loop of a consumer."""


class Script(rabbitmq.AMQPMessagingHandler):
    """Receives one message per step. A step is a method of the delivery context with its arguments, or is empty."""

    def __init__(self, *steps):
        super().__init__()
        self.steps, self.messages = list(steps), []

    def on_amqp_message(self, event):
        if not self.steps:
            return
        self.messages.append(event.message)
        if step := self.steps.pop(0):
            getattr(self.delivery_context, step[0])(event, *step[1:])
        if not self.steps:
            raise Done

    def run(self, consumer):
        with pytest.raises(Done):
            consumer.run()
        consumer.close()
        return self.messages


def consume(connection, address, *steps, **options):
    script = Script(*steps)
    return script.run(connection.consumer(address, message_handler=script, **options))


def hello(**fields):
    return rabbitmq.Message(body=b"hello", **fields)


@pytest.mark.parametrize(("kind", "specification"), [("classic", rabbitmq.ClassicQueueSpecification), ("quorum", rabbitmq.QuorumQueueSpecification)])
def test_a_queue_is_declared_purged_and_deleted(connection, management, name, kind, specification):
    name += " /+"  # This client does not percent-encode non-ASCII characters correctly.
    management.declare_queue(specification(name=name, max_len=5, message_ttl=timedelta(hours=1)))
    connection.publisher(rabbitmq.AddressHelper.queue_address(name)).publish(hello())
    queue = management.queue_info(name)
    assert (queue.name, queue.queue_type.value, queue.is_durable, queue.message_count) == (name, kind, True, 1)
    assert queue.arguments == {"x-queue-type": kind, "x-max-length": 5, "x-message-ttl": 3_600_000}
    assert management.purge_queue(name) == 1
    management.delete_queue(name)
    with pytest.raises(ValidationCodeException, match="404"):
        management.queue_info(name)


def test_a_conflicting_declaration_fails(management, queue, name):
    with pytest.raises(ValidationCodeException, match="PreconditionFailed"):
        management.declare_queue(rabbitmq.ClassicQueueSpecification(name=name, max_len=5))


def test_bindings_route_until_they_are_removed(connection, management, peer, exchange, queue, name):
    management.declare_exchange(rabbitmq.ExchangeSpecification(name=name, exchange_type=rabbitmq.ExchangeType.topic))
    management.bind(rabbitmq.ExchangeToExchangeBindingSpecification(name, exchange, "red.#"))
    path = management.bind(rabbitmq.ExchangeToQueueBindingSpecification(exchange, name, "red.apple"))
    publisher = connection.publisher(rabbitmq.AddressHelper.exchange_address(name, "red.apple"))
    publisher.publish(hello())
    management.unbind(path)
    with pytest.raises(SendException):
        publisher.publish(hello())
    assert peer.take(queue) == [b"hello"]


def test_an_anonymous_publisher_reports_rejections(connection, peer, queue, full_queue):
    publisher = connection.publisher()
    with pytest.raises(AmqpMessageRejectedException):
        publisher.publish(hello(address=full_queue))
    publisher.publish(hello(address=queue))
    assert peer.take(queue) == [b"hello"]


def test_a_message_is_requeued_and_accepted(connection, peer, queue):
    peer.publish(queue, "hello")
    messages = consume(connection, queue, ["requeue"], ["requeue_with_annotations", {rabbitmq.symbol("x-opt-try"): 2}], ["accept"])
    assert [message.annotations.get("x-opt-try") for message in messages] == [None, None, 2]
    assert peer.take(queue) == []


@pytest.mark.parametrize("step", [["discard"], ["discard_with_annotations", {rabbitmq.symbol("x-opt-reason"): "invalid"}]], ids=lambda step: step[0])
def test_a_discarded_message_is_dead_lettered(connection, peer, dead_lettering, step):
    queue, dead = dead_lettering
    peer.publish(queue, "hello")
    consume(connection, queue, step)
    assert peer.receiver(dead).receive().message.body == "hello"


def test_a_presettled_consumer_removes_messages(connection, peer, queue):
    peer.publish(queue, "hello")
    consume(connection, queue, [], consumer_options=rabbitmq.ConsumerOptions(rabbitmq.ConsumerSettleStrategy.PreSettled))
    assert peer.take(queue) == []


def test_direct_reply_to(connection, peer, queue):
    script = Script([])
    consumer = connection.consumer(message_handler=script, consumer_options=rabbitmq.ConsumerOptions(rabbitmq.ConsumerSettleStrategy.DirectReplyTo))
    assert "amq.rabbitmq.reply-to" in consumer.address
    connection.publisher(queue).publish(hello(reply_to=consumer.address))
    peer.publish(peer.receiver(queue).receive().accept().message.reply_to, "reply")
    assert [message.body for message in script.run(consumer)] == ["reply"]


@pytest.mark.parametrize(
    ("offset", "filters", "expected"),
    [
        (rabbitmq.OffsetSpecification.first, {}, [0, 1]),
        (2, {}, [2, 3]),
        (0, {"values": ["odd"]}, [1, 3]),
        (0, {"message_properties": rabbitmq.MessageProperties(subject="even")}, [0, 2]),
        (0, {"application_properties": {"n": 3}}, [3]),
        (0, {"sql": "n > 1 AND properties.subject = 'odd'"}, [3]),
    ],
)
def test_stream_options(connection, management, name, offset, filters, expected):
    management.declare_queue(rabbitmq.StreamSpecification(name=name, max_age=timedelta(days=1), max_len_bytes=1 << 30))
    address = rabbitmq.AddressHelper.queue_address(name)
    publisher = connection.publisher(address)
    for number, kind in enumerate(["even", "odd"] * 2):
        publisher.publish(hello(subject=kind, application_properties={"n": number}, annotations={"x-stream-filter-value": kind}))
    options = rabbitmq.StreamConsumerOptions(offset, rabbitmq.StreamFilterOptions(**filters))
    received = consume(connection, address, *[("accept",)] * len(expected), consumer_options=options)
    assert [message.annotations["x-stream-offset"] for message in received] == expected
