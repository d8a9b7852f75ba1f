"""Between pika and JMS: all kinds of messages, header fields and typed properties."""

import pytest

from support.waiting import until

UNICODE = "Grüße, 世界 \U0001f6a2"
# The properties that Crossing.java sets, as pika reads them and as JMS does.
PROPERTIES = {
    "JMSXGroupID": ("group 1", "String"),
    "a_boolean": (True, "Boolean"),
    "a_byte": (-1, "Byte"),
    "a_short": (-300, "Short"),
    "an_int": (-70_000, "Integer"),
    "a_long": (-5_000_000_000, "Long"),
    "a_float": (1.5, "Float"),
    "a_double": (-2.25, "Double"),
    "a_text": (UNICODE, "String"),
}
# A kind of message: its content type, and its body if it is worth a look.
KINDS = {
    "text": ("text/plain", UNICODE.encode()),
    "bytes": ("application/octet-stream", b"\x00\x01\xff"),
    "map": ("amqp/map", None),
    "object": ("application/java-object-stream", None),
    "stream": ("jms/stream-message", None),
    "empty": ("application/octet-stream", b""),
}
BODIES = {
    "text": UNICODE,
    "bytes": "[0, 1, -1]",
    "map": f"int 7, text {UNICODE}",
    "object": "[a, b]",
    "stream": "7",
}


@pytest.mark.parametrize("kind", KINDS)
def test_from_jms(today, jms, queue, kind):
    sent = jms.send(queue, kind)
    method, properties, body = today.receive(queue)
    content_type, expected = KINDS[kind]
    assert properties.content_type == content_type
    assert expected in (None, body)
    assert properties.correlation_id == "order 7"
    assert properties.reply_to == "answers"
    assert (properties.delivery_mode, properties.priority, properties.expiration) == (2, 7, "3600000")
    assert f"ID:{properties.message_id}" == sent["JMSMessageID"][1]
    # 0-9-1 counts seconds, and JMS, against the specification, milliseconds.
    assert str(properties.timestamp) == sent["JMSTimestamp"][1]
    assert properties.user_id == "guest"
    assert method.routing_key == queue
    expected = {name: value for name, (value, _) in PROPERTIES.items()}
    assert {name: properties.headers[name] for name in PROPERTIES} == expected


@pytest.mark.parametrize("kind", BODIES)
def test_there_and_back(today, jms, queue, kind):
    """By JMS, to pika, which sends it on as it is, to JMS."""
    sent = jms.send(queue, kind)
    _, properties, body = today.receive(queue)
    today.channel.basic_publish("", queue, body, properties)
    told = jms.receive(queue)
    assert told["body"][1] == BODIES[kind]
    assert told["JMSMessageID"] == sent["JMSMessageID"]
    assert told["JMSTimestamp"] == sent["JMSTimestamp"]
    assert told["JMSCorrelationID"] == ("String", "order 7")
    assert told["JMSType"] == ("String", "quote")
    assert told["JMSDeliveryMode"] == ("Integer", "2")
    assert told["JMSPriority"] == ("Integer", "7")
    assert "answers" in told["JMSReplyTo"][1]
    # pika has one type of whole numbers that are short.
    for name in ("JMSXGroupID", "a_boolean", "an_int", "a_long", "a_text"):
        value, type_of_it = PROPERTIES[name]
        assert told[name] == (type_of_it, str(value).lower() if value is True else str(value))
    assert [told[name][1] for name in ("a_byte", "a_short")] == ["-1", "-300"]


def test_from_pika(today, jms, queue):
    headers = {"a_boolean": True, "a_number": 7, "a_large_number": 5_000_000_000, "a_text": UNICODE}
    today.send(
        queue,
        UNICODE.encode(),
        content_type="text/plain",
        correlation_id="order 7",
        message_id="00112233-4455-6677-8899-aabbccddeeff",
        reply_to="answers",
        delivery_mode=1,
        priority=3,
        headers=headers,
    )
    told = jms.receive(queue)
    expected = {
        "body": ("String", UNICODE),
        "JMSMessageID": ("String", "ID:00112233-4455-6677-8899-aabbccddeeff"),
        "JMSCorrelationID": ("String", "order 7"),
        "JMSDeliveryMode": ("Integer", "1"),
        "JMSPriority": ("Integer", "3"),
        "a_boolean": ("Boolean", "true"),
        "a_number": ("Integer", "7"),
        "a_large_number": ("Long", "5000000000"),
        "a_text": ("String", UNICODE),
    }
    assert {name: told.get(name) for name in expected} == expected
    assert "answers" in told["JMSReplyTo"][1]


def test_without_a_content_type_it_is_bytes(today, jms, queue):
    today.send(queue, b"\x00\xff")
    assert jms.receive(queue)["body"] == ("String", "[0, -1]")


def test_a_priority_above_9_becomes_9(today, jms, queue):
    today.send(queue, priority=10)
    assert jms.receive(queue)["JMSPriority"] == ("Integer", "9")


def test_clients_of_0_10_answer_to_a_direct_reply_to_address(today, jms, messaging, queue):
    replies = []
    today.channel.basic_consume("amq.rabbitmq.reply-to", lambda *delivery: replies.append(delivery[3]), auto_ack=True)
    today.send(queue, reply_to="amq.rabbitmq.reply-to")
    address = messaging.receive(queue)["reply_to"]
    messaging.send(address, content=UNICODE)
    jms.send(f"ADDR:'{address}'", "text")
    until(lambda: today.channel.connection.process_data_events(0.01) or len(replies) == 2, "both replies")
    assert replies == [UNICODE.encode()] * 2
