"""Messages that cross between MQTT and the AMQP versions. Proton is imported late, because the core tier lacks it."""

import json
import signal
import time

import pika
import pytest

from protocols.mqtt.steps import unique
from support.mqtt import V311, as_bytes
from support.waiting import until

# An MQTT topic and its routing key, after a first level that is the test's name.
KEYS = [("/a/b", ".a.b"), ("/spBv1.0/a", ".spBv1/0.a"), ("/a*b/*", ".a+b.+"), ("//ü/", "..ü.")]


@pytest.fixture
def channel(broker):
    with broker.connect() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield channel


@pytest.fixture
def take(channel, name):
    """Takes the next message from the queue `name`, which is bound to all keys that begin with that name."""
    channel.queue_declare(name, durable=True)
    channel.queue_bind(name, "amq.topic", f"{name}.#")
    return lambda: until(lambda: (found := channel.basic_get(name, auto_ack=True))[0] and found, "a message")


def headers_of(properties):
    return {key: value for key, value in (properties.headers or {}).items() if not key.startswith("x-mqtt-")}


@pytest.mark.parametrize(("topic", "key"), KEYS)
def test_topics_and_routing_keys_are_swapped(connect, channel, take, name, topic, key):
    client = connect.subscriber(name + topic)
    channel.basic_publish("amq.topic", name + key, b"from AMQP")
    client.publish(name + topic, "from MQTT")
    assert [(it.topic, it.payload) for it in client.drain()] == [(name + topic, b"from AMQP"), (name + topic, b"from MQTT")]
    found = [take(), take()]
    assert [(it.exchange, it.routing_key, body) for it, _, body in found] == [("amq.topic", name + key, it) for it in (b"from AMQP", b"from MQTT")]


def test_a_wildcard_in_a_routing_key_is_delivered_as_an_underscore(connect, channel, name):
    client = connect.subscriber(f"{name}/#")
    channel.basic_publish("amq.topic", f"{name}.*.a#", b"")
    assert client.receive().topic == f"{name}/_/a_"


def test_qos_and_persistence_correspond(connect, channel, take, name):
    client = connect()
    for qos, mode in enumerate((1, 2, 2)):
        client.publish(name, qos=qos)
        assert (take()[1].delivery_mode or 1) == mode
    client.subscribe(name, qos=2)
    for mode, qos in ((None, 0), (1, 0), (2, 1)):
        channel.basic_publish("amq.topic", name, b"", pika.BasicProperties(delivery_mode=mode))
        assert client.receive().qos == qos


@pytest.mark.parametrize(
    ("properties", "fields", "headers"),
    [
        pytest.param({}, {}, {}, id="none"),
        pytest.param({"content_type": "text/plain"}, {"content_type": "text/plain"}, {}, id="content_type"),
        pytest.param({"correlation_data": b"order 7"}, {"correlation_id": "order 7"}, {}, id="short_correlation"),
        pytest.param({"correlation_data": b"c" * 256}, {}, {"x-correlation-id": b"c" * 256}, id="long_correlation"),
        pytest.param({"response_topic": "replies/v1.0"}, {}, {"x-reply-to-topic": "replies.v1/0"}, id="response_topic"),
        pytest.param({"user_properties": [("a", "1"), ("b", "ü")]}, {}, {"a": "1", "b": "ü"}, id="user_properties"),
    ],
)
def test_properties_correspond_in_both_directions(connect, channel, take, name, properties, fields, headers):
    client = connect()
    client.publish(name, **properties)
    found = take()[1]
    for field in ("content_type", "correlation_id", "reply_to", "expiration"):
        assert getattr(found, field) == fields.get(field)
    # pika returns a long string as text, and a byte array as bytes.
    assert {key: as_bytes(value) for key, value in headers_of(found).items()} == {key: as_bytes(value) for key, value in headers.items()}
    client.subscribe(name)
    channel.basic_publish("amq.topic", name, b"", pika.BasicProperties(headers=headers, **fields))
    assert client.receive().properties == properties


def test_the_expiry_interval_is_the_time_to_live(connect, channel, take, name):
    client = connect.subscriber(name)
    client.publish(name, message_expiry=1000)
    assert take()[1].expiration == "1000000"
    client.receive()
    begun = time.monotonic()
    channel.basic_publish("amq.topic", name, b"", pika.BasicProperties(expiration="100900"))
    remaining = client.receive().properties["message_expiry"]
    assert 100.9 - (time.monotonic() - begun) <= remaining <= 101


def test_the_first_of_a_repeated_user_property_becomes_the_header(connect, take, name):
    connect().publish(name, user_properties=[("a", "first"), ("a", "second")])
    assert headers_of(take()[1]) == {"a": "first"}


def test_simple_headers_become_strings_and_others_are_omitted(connect, channel, name):
    client, old = connect.subscriber(name), connect.subscriber(name, version=V311)
    headers = {"text": "a", "number": -7, "flag": True, "list": [1], "map": {"a": 1}, "binary": b"\xff", "null character": "a\0"}
    channel.basic_publish("amq.topic", name, b"body", pika.BasicProperties(headers=headers))
    assert dict(client.receive().properties["user_properties"]) == {"text": "a", "number": "-7", "flag": "true"}
    assert old.receive().payload == b"body"


@pytest.mark.parametrize("header", ["x-opt-delivery-delay", "x-opt-delivery-time"])
def test_a_user_property_delays_a_message(connect, broker, take, name, header):
    seconds = 3600 + (time.time() if header.endswith("time") else 0)
    assert connect().publish(name, user_properties=[(header, str(int(seconds * 1000)))]) == 0
    until(lambda: broker.queue(name)["messages_delayed"] == 1, "a delayed message")


def test_a_publish_reports_whether_any_queue_matched(connect, take, name):
    client = connect()
    assert [client.publish(topic, qos=qos) for topic in (name, unique()) for qos in (1, 2)] == [0, 0, 0x10, 0x10]


def test_a_will_reaches_an_amqp_queue(connect, take, name):
    for stored in (False, True):
        connect(stored=stored, will={"topic": f"{name}/status", "content_type": "text/plain"}).close()
        method, properties, body = take()
        assert (method.routing_key, properties.content_type, headers_of(properties), body) == (f"{name}.status", "text/plain", {}, b"gone")


def test_the_exchange_can_be_configured(start, connect):
    node = start(mqtt={"exchange": "devices"})
    channel = node.channel()
    channel.exchange_declare("devices", "topic", durable=True)
    client = connect.subscriber("a/b", to=node)
    for exchange in ("amq.topic", "devices"):
        channel.basic_publish(exchange, "a.b", exchange.encode())
    assert client.payloads() == [b"devices"]


def test_stored_filters_move_to_a_new_exchange_that_must_be_a_topic_exchange(start, connect):
    node = start()
    connect.subscriber("a/#", client_id="a", to=node, stored=True).disconnect()
    node.api.put("exchanges/%2F/devices", type="topic", durable=True)
    for exchange in ("amq.direct", "missing", "devices"):
        node.configuration.write_text(json.dumps({**json.loads(node.configuration.read_text()), "mqtt": {"exchange": exchange}}))
        node.restart(signal.SIGTERM)
        if exchange != "devices":
            assert "mqtt.exchange" in connect.refused("b", to=node).properties["reason_string"]
    client = connect("a", to=node, stored=True)
    assert client.publish("a/b", "moved") == 0 and client.payloads() == [b"moved"]


@pytest.fixture
def peer(broker):
    from protocols.amqp_1_0.peer import Peer

    with Peer(broker.port) as peer:
        yield peer


@pytest.mark.extended
def test_an_amqp_1_0_receiver_gets_the_properties(connect, peer, take, name):
    properties = {"content_type": "text/plain", "correlation_data": b"order 7", "response_topic": "replies/a", "message_expiry": 1000}
    client, receiver = connect(), peer.receiver(f"/queues/{name}")
    client.publish(f"{name}/a", "body", user_properties=[("room", "hall")], **properties)
    message = receiver.receive().accept().message
    assert (message.body, message.durable, message.content_type, message.correlation_id) == (b"body", True, "text/plain", "order 7")
    assert message.reply_to == "/exchanges/amq.topic/replies.a"
    assert {key: value for key, value in message.properties.items() if not key.startswith("x-mqtt-")} == {"room": "hall"}
    assert 900 < message.ttl <= 1000
    client.publish(name, qos=0)
    assert not receiver.receive().accept().message.durable


@pytest.mark.extended
def test_an_amqp_1_0_sender_sets_the_properties(connect, peer, name):
    from proton import Message

    client, fields = connect.subscriber(f"{name}/+", qos=2), {"content_type": "text/plain", "correlation_id": "order 7", "ttl": 1000}
    full = Message(b"body", inferred=True, durable=True, reply_to="/exchanges/amq.topic/replies.a", properties={"room": "hall", "floor": 2}, **fields)
    peer.publish(f"/exchanges/amq.topic/{name}.a", full, Message("text"))
    first, second = client.drain()
    assert (first.topic, first.payload, first.qos, second.payload, second.qos) == (f"{name}/a", b"body", 1, b"text", 0)
    assert 900 < first.properties.pop("message_expiry") <= 1000
    assert dict(first.properties.pop("user_properties")) == {"room": "hall", "floor": "2"}
    assert first.properties == {"content_type": "text/plain", "correlation_data": b"order 7", "response_topic": "replies/a"}


@pytest.mark.parametrize("header", ["CC", "BCC"])
def test_a_further_routing_key_is_the_topic_for_its_subscribers(connect, broker, name, header):
    client = connect.subscriber(f"{name}/2")
    with broker.connect() as connection:
        connection.channel().basic_publish("amq.topic", f"{name}.1", b"", pika.BasicProperties(headers={header: ["other", f"{name}.2"]}))
    assert client.receive().topic == f"{name}/2"


@pytest.mark.parametrize(
    ("address", "topic"), [("/topic/c.d", "c/d"), ("/exchange/amq.topic/r%40x.%c3%BC%4", "r@x/ü%4"), ("amq.topic/r%40x", "r%40x")]
)
def test_a_topic_of_stomp_is_a_response_topic(connect, broker, name, address, topic):
    client = connect.subscriber(name)
    with broker.connect() as connection:
        connection.channel().basic_publish("amq.topic", name, b"", pika.BasicProperties(reply_to=address))
    assert client.receive().properties == {"response_topic": topic}
