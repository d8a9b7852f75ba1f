"""Headers and properties between STOMP and AMQP 0-9-1, selectors and streams."""

import time

import pika
import pytest

from protocols.stomp.wire import subscription_queue
from support.node import after
from support.steps import depth, get_one

# The name of a header, with the name and the value of its property.
PROPERTIES = {
    "content-type": ("content_type", "text/plain;charset=utf-8"),
    "content-encoding": ("content_encoding", "identity"),
    "priority": ("priority", 3),
    "correlation-id": ("correlation_id", "c:1"),
    "expiration": ("expiration", "600000"),
    "timestamp": ("timestamp", 1_700_000_000),
    "type": ("type", "order"),
    "user-id": ("user_id", "guest"),
    "app-id": ("app_id", "shop"),
    "amqp-message-id": ("message_id", "m-1"),
}
AS_HEADERS = {header: str(value) for header, (_, value) in PROPERTIES.items()}
AS_PROPERTIES = dict(PROPERTIES.values())
READER = {"ack": "client", "prefetch-count": 10}


@pytest.fixture
def publish_amqp(channel, name):
    """Publishes with pika to the queue `name`."""
    channel.queue_declare(name, durable=True)
    return lambda body=b"", **properties: channel.basic_publish("", name, body, pika.BasicProperties(**properties))


def test_headers_become_properties(client, channel, name, queue):
    client.send(queue, b"one", headers={**AS_HEADERS, "persistent": "true", "reply-to": "/queue/replies", "colour": "red", "count": 7})
    properties = get_one(channel, name).properties
    assert vars(properties).items() >= {**AS_PROPERTIES, "delivery_mode": 2, "reply_to": "/queue/replies"}.items()
    assert properties.headers.items() >= {"colour": "red", "count": "7"}.items()
    assert not properties.headers.keys() & {*AS_HEADERS, "persistent", "reply-to", "destination"}


@pytest.mark.parametrize("persistent", [None, "false"])
def test_a_message_is_transient_by_default(client, channel, name, persistent):
    channel.queue_declare(name, durable=True)
    client.send(f"/amq/queue/{name}", b"one", headers={"persistent": persistent})
    assert get_one(channel, name).properties.delivery_mode in (None, 1)


@pytest.mark.fairlead_only("RabbitMQ passes the header on")
def test_the_receipt_header_is_dropped(client, channel, name, queue):
    client.send(queue, b"one", headers={"k": "v"})
    assert "receipt" not in get_one(channel, name).properties.headers


def test_properties_become_headers(client, publish_amqp, queue):
    publish_amqp(b"one", **AS_PROPERTIES, delivery_mode=2, headers={"text": "a:b\n", "number": -7, "table": {"a": 1}, "list": [1]})
    headers = client.subscribe(queue, {"id": "mine", "ack": "client"}).message().headers
    assert headers.pop("message-id") and headers.pop("ack")
    added = {"subscription": "mine", "destination": queue, "redelivered": "false", "content-length": "3"}
    assert headers == {**AS_HEADERS, **added, "persistent": "true", "text": "a:b\n", "number": "-7"}


@pytest.mark.fairlead_only("RabbitMQ omits booleans")
def test_a_boolean_header_becomes_a_string(client, publish_amqp, queue):
    publish_amqp(headers={"yes": True, "no": False})
    assert client.subscribe(queue).message().headers.items() >= {"yes": "true", "no": "false"}.items()


def test_headers_pass_between_stomp_clients(client, queue):
    sent = {**AS_HEADERS, "persistent": "true", "reply-to": "/queue/replies", "colour": "red"}
    client.send(queue, b"one", b"two", headers=sent).subscribe(queue)
    first, second = client.message().headers, client.message().headers
    assert first.items() >= sent.items()
    assert first["message-id"] != second["message-id"]


def test_a_publisher_cannot_replace_the_headers_of_a_delivery(client, publish_amqp, queue):
    publish_amqp(b"one", headers={"subscription": "forged", "destination": "forged", "ack": "forged", "message-id": "forged"})
    message = client.subscribe(queue, {"ack": "client"}).message()
    assert "forged" not in message.headers.values()
    client.settle("ACK", message)


@pytest.mark.fairlead_only("RabbitMQ has no delay headers")
@pytest.mark.parametrize("header", ["x-opt-delivery-delay", "x-opt-delivery-time"])
def test_the_delay_headers_are_numbers(client, channel, name, queue, header):
    now = int(time.time() * 1000) if header.endswith("time") else 0
    client.send(queue, b"in an hour", headers={header: now + 3_600_000}).send(queue, b"soon", headers={header: now + 1})
    message = get_one(channel, name)
    assert (message.body, message.properties.headers[header]) == (b"soon", now + 1)


@pytest.mark.fairlead_only("RabbitMQ's STOMP plugin has no selectors")
def test_a_selector_leaves_other_messages_in_the_queue(client, channel, publish_amqp, name, queue):
    client.send(queue, b"blue", headers={"colour": "blue"}).send(queue, b"red", headers={"colour": "red"})
    publish_amqp(b"heavy", headers={"weight": 11})
    assert client.subscribe(queue, {"selector": "colour = 'red' OR weight > 10"}).bodies(2) == [b"red", b"heavy"]
    assert get_one(channel, name).body == b"blue"


@pytest.mark.fairlead_only("RabbitMQ's STOMP plugin has no selectors")
def test_a_selector_applies_to_a_topic(client, name):
    topic = f"/topic/{name}"
    client.subscribe(topic, {"selector": "colour = 'red'"}).send(topic, b"blue", headers={"colour": "blue"})
    assert client.send(topic, b"red", headers={"colour": "red"}).bodies(1) == [b"red"]


@pytest.mark.fairlead_only("RabbitMQ's STOMP plugin has no selectors")
@pytest.mark.parametrize("mode", [{}, {"ack": "client-individual", "prefetch-count": 1}], ids=["auto", "client"])
@pytest.mark.parametrize(("is_named", "left"), [(False, 0), (True, 2)])
def test_a_topic_subscription_drops_other_messages_unless_its_queue_is_named(client, channel, name, mode, is_named, left):
    headers = {"durable": "true", "auto-delete": "false", "x-queue-name": name if is_named else None, **mode}
    topic = f"/topic/{name}"
    client.subscribe(topic, {"selector": "colour = 'blue'", **headers}).request("UNSUBSCRIBE", {"id": "0"})
    client.send(topic, b"one", b"two", headers={"colour": "blue"}).send(topic, b"red", headers={"colour": "red"})
    assert client.subscribe(topic, {"selector": "colour = 'red'", **headers}).bodies(1) == [b"red"]
    assert depth(channel, name if is_named else subscription_queue(name, "0")) == left


@pytest.mark.fairlead_only("This is Fairlead's own rule")
def test_an_empty_reply_address_is_omitted(client, queue):
    assert "reply-to" not in client.send(queue, b"one", headers={"reply-to": ""}).subscribe(queue).message().headers


@pytest.mark.fairlead_only("RabbitMQ's STOMP plugin has no selectors")
def test_an_invalid_selector_is_an_error(client, queue):
    client.post("SUBSCRIBE", {"destination": queue, "id": "0", "selector": "colour = = 1"}).error("selector")


@pytest.mark.parametrize(
    ("command", "header", "value"),
    [
        ("SUBSCRIBE", "ack", "sometimes"),
        ("SUBSCRIBE", "prefetch-count", "many"),
        ("SUBSCRIBE", "x-max-length", "long"),
        ("SEND", "priority", "high"),
        ("SEND", "expiration", "soon"),
        ("SEND", "correlation-id", "c" * 256),
    ],
    ids=lambda value: value[:16],
)
def test_an_invalid_header_is_named(client, queue, command, header, value):
    client.post(command, {"destination": queue, "id": "0", header: value}).error(header)


@pytest.fixture
def stream(client, name, queue):
    """A stream with three messages, each of which was confirmed before the next was sent."""
    for number, colour in enumerate(["red", None, "blue"]):
        client.send(queue, b"%d" % number, headers={"x-queue-type": "stream", "x-stream-filter-value": colour})
    return f"/amq/queue/{name}"


@pytest.mark.parametrize(("offset", "first"), [("first", 0), ("last", 2), ("next", 3), (None, 3), ("offset=1", 1), ("timestamp=1700000000", 0)])
def test_a_stream_is_read_from_an_offset(client, stream, offset, first):
    client.subscribe(stream, {**READER, "x-stream-offset": offset})
    stored = [client.message() for _ in range(first, 3)]
    messages = [*stored, client.send(stream, b"3").message()]
    assert [(it.headers["x-stream-offset"], it.body) for it in messages] == [(str(number), b"%d" % number) for number in range(first, 4)]


def test_a_stream_offset_in_time_counts_seconds(client, stream):
    moment = int(time.time()) + 1
    after(moment + 0.01)
    assert client.send(stream, b"3").subscribe(stream, {**READER, "x-stream-offset": f"timestamp={moment}"}).bodies(1) == [b"3"]


def test_acknowledging_a_stream_message_returns_credit_and_removes_nothing(connect, stream):
    for _ in range(2):
        reader = connect().subscribe(stream, {"ack": "client", "prefetch-count": 1, "x-stream-offset": "first"})
        for body in (b"0", b"1", b"2"):
            message = reader.message()
            assert message.body == body
            reader.settle("ACK", message)


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({"x-stream-filter": "blue"}, [b"2"]),
        ({"x-stream-filter": "red,blue"}, [b"0", b"2"]),
        ({"x-stream-filter": "blue", "x-stream-match-unfiltered": "true"}, [b"1", b"2"]),
    ],
    ids=["one value", "two values", "unfiltered"],
)
def test_a_stream_is_filtered(client, stream, headers, expected):
    assert client.subscribe(stream, {**READER, "x-stream-offset": "first", **headers}).bodies(len(expected)) == expected
