"""Between pika and qpid.messaging: each line of docs/clients/translation.md, both ways."""

import datetime
import decimal
import os
import signal
from contextlib import closing
from urllib.parse import quote

import pytest

from protocols.crossing.clients import Messaging, Pika
from support.client import Client
from support.waiting import until

ID = "00112233-4455-6677-8899-aabbccddeeff"
MOMENT = 1_700_000_000
UNICODE = "Grüße, 世界 \U0001f6a2"


def raw(text):
    """How qpid.messaging tells a field of bytes."""
    return {"bytes": text.encode().hex()}


# What 0-9-1 calls it and its value; what qpid.messaging calls it and its value.
BOTH_WAYS = {
    "persistent": ("delivery_mode", 2, "durable", True),
    "transient": ("delivery_mode", 1, "durable", False),
    "priority": ("priority", 7, "priority", 7),
    "content type": ("content_type", "application/octet-stream", "content_type", "application/octet-stream"),
    "correlation id": ("correlation_id", "order 7", "correlation_id", raw("order 7")),
    "user id": ("user_id", "guest", "user_id", raw("guest")),
    "reply to a queue": ("reply_to", "answers", "reply_to", "answers"),
    "message id that is a UUID": ("message_id", ID, "id", {"uuid": ID}),
}
# What qpid.messaging tells in properties of its own; by these names it sends some of them, too.
TOLD_AS_PROPERTIES = {
    "content encoding": ("content_encoding", "gzip", "x-amqp-0-10.content-encoding", "gzip"),
    "application id": ("app_id", "shop", "x-amqp-0-10.app-id", raw("shop")),
    "timestamp": ("timestamp", MOMENT, "x-amqp-0-10.timestamp", {"timestamp": MOMENT}),
    "message id that is a text": ("message_id", "order 7", "x-amqp-message-id", "order 7"),
    "kind": ("type", "quote", "x-amqp-type", "quote"),
}
SENT_AS_PROPERTIES = ["content encoding", "application id", "message id that is a text", "kind"]
DAY = datetime.datetime(2023, 11, 14, 22, 13, 20, tzinfo=datetime.timezone.utc)
# A header's value for pika, and for qpid.messaging.
HEADERS = {
    "nothing": (None, None),
    "true": (True, True),
    "false": (False, False),
    "small number": (7, 7),
    "large number": (-5_000_000_000, -5_000_000_000),
    "text": (UNICODE, UNICODE),
    "empty text": ("", ""),
    "bytes": (b"\x00\xff", {"bytes": "00ff"}),
    "timestamp": (DAY, {"timestamp": MOMENT}),
    "list": ([1, "a", [True]], [1, "a", [True]]),
    "map": ({"a": {"b": [1, {"c": None}]}}, {"a": {"b": [1, {"c": None}]}}),
}
GROUP = {"JMSXGroupID": "group 1"}


@pytest.mark.parametrize("line", BOTH_WAYS)
def test_properties_reach_0_10(today, messaging, queue, line):
    name, value, field, expected = BOTH_WAYS[line]
    today.send(queue, b"x", **{name: value})
    assert messaging.receive(queue)[field] == expected


@pytest.mark.parametrize("line", BOTH_WAYS)
def test_properties_reach_0_9_1(today, messaging, queue, line):
    name, expected, field, value = BOTH_WAYS[line]
    messaging.send(queue, **{"content": raw("x"), field: value})
    _, properties, body = today.receive(queue)
    assert (getattr(properties, name), body) == (expected, b"x")


@pytest.mark.parametrize("line", TOLD_AS_PROPERTIES)
def test_other_properties_reach_0_10(today, messaging, queue, line):
    name, value, told, expected = TOLD_AS_PROPERTIES[line]
    today.send(queue, b"x", **{name: value})
    assert messaging.receive(queue)["properties"][told] == expected


@pytest.mark.parametrize("line", SENT_AS_PROPERTIES)
def test_other_properties_reach_0_9_1(today, messaging, queue, line):
    name, expected, sent, value = TOLD_AS_PROPERTIES[line]
    messaging.send(queue, content=raw("x"), properties={sent: value})
    assert getattr(today.receive(queue)[1], name) == expected


@pytest.mark.parametrize("line", HEADERS)
def test_headers_reach_0_10(today, messaging, queue, line):
    value, expected = HEADERS[line]
    today.send(queue, b"x", headers={"header": value})
    assert messaging.receive(queue)["properties"]["header"] == expected


@pytest.mark.parametrize("line", HEADERS)
def test_headers_reach_0_9_1(today, messaging, queue, line):
    expected, value = HEADERS[line]
    messaging.send(queue, content=raw("x"), properties={"header": value})
    assert today.receive(queue)[1].headers["header"] == expected


def test_values_that_only_one_of_both_has(today, messaging, queue):
    today.send(queue, b"x", headers={"decimal": decimal.Decimal("616.47")})
    assert messaging.receive(queue)["properties"]["decimal"] == 616.47
    messaging.send(queue, content=raw("x"), properties={"an_id": {"uuid": ID}})
    assert today.receive(queue)[1].headers["an_id"] == bytes.fromhex(ID.replace("-", ""))


def test_a_long_text_becomes_bytes(today, messaging, queue):
    text = "ü" * 40_000
    today.send(queue, b"x", headers={"long": text})
    assert messaging.receive(queue)["properties"]["long"] == raw(text)


def test_time_to_live(today, messaging, queue):
    today.send(queue, b"x", expiration="60000")
    assert 50 < messaging.receive(queue)["ttl"] <= 60
    messaging.send(queue, content=raw("x"), ttl=60)
    assert today.receive(queue)[1].expiration == "60000"
    messaging.send(queue, content=raw("x"))
    assert today.receive(queue)[1].expiration is None


def test_the_routing_key_and_the_subject(today, messaging, queue):
    today.channel.queue_bind(queue, "amq.topic", "news.*")
    today.channel.basic_publish("amq.topic", "news.eu", b"x")
    assert messaging.receive(queue)["properties"]["x-amqp-0-10.routing-key"] == "news.eu"
    messaging.send("amq.topic", content=raw("x"), subject="news.us")
    method, properties, _ = today.receive(queue)
    assert (method.exchange, method.routing_key) == ("amq.topic", "news.us")
    assert properties.headers["qpid.subject"] == "news.us"


def test_reply_to_an_exchange(today, messaging, queue):
    messaging.send(queue, content=raw("x"), reply_to="amq.topic/answers; {node: {type: topic}}")
    assert today.receive(queue)[1].reply_to == "amq.topic/answers"


def test_the_group(today, messaging, queue):
    today.send(queue, b"x", headers=GROUP)
    assert messaging.receive(queue)["properties"]["JMSXGroupID"] == "group 1"
    messaging.send(queue, content=raw("x"), properties=GROUP)
    assert today.receive(queue)[1].headers == GROUP


@pytest.mark.parametrize("body", [b"", b"\x00\xff", UNICODE.encode(), bytes(range(256)) * 4096], ids=len)
def test_bodies(today, messaging, queue, body):
    today.send(queue, body)
    expected = {"bytes": body.hex()} if body else None
    assert messaging.receive(queue)["content"] in (expected, {"bytes": ""})
    messaging.send(queue, content={"bytes": body.hex()})
    assert today.receive(queue)[2] == body


def test_text_is_read_by_its_content_type(today, messaging, queue):
    today.send(queue, UNICODE.encode(), content_type="text/plain")
    assert messaging.receive(queue)["content"] == UNICODE
    messaging.send(queue, content=UNICODE)
    _, properties, body = today.receive(queue)
    assert (properties.content_type, body.decode()) == ("text/plain", UNICODE)


@pytest.mark.parametrize("content", [{"a": [1, "b"]}, [1, {"a": "b"}]], ids=["map", "list"])
def test_a_body_of_values_is_bytes_for_0_9_1_and_comes_back(today, messaging, queue, content):
    messaging.send(queue, content=content)
    _, properties, body = today.receive(queue)
    kind = "amqp/map" if isinstance(content, dict) else "amqp/list"
    assert properties.content_type == kind
    today.send(queue, body, content_type=kind)
    assert messaging.receive(queue)["content"] == content


def test_what_is_too_long_for_0_9_1_is_left_out(today, messaging, queue):
    messaging.send(queue, content=raw("x"), correlation_id=raw("c" * 256), priority=3)
    _, properties, body = today.receive(queue)
    assert (properties.correlation_id, properties.priority, body) == (None, 3, b"x")


def test_a_message_that_came_back_says_so(today, messaging, queue):
    messaging.send(queue, content=raw("x"))
    method = today.channel.basic_get(queue)[0]
    today.channel.basic_nack(method.delivery_tag)
    assert today.receive(queue)[0].redelivered


def test_a_user_id_is_the_whole_name_of_its_user(make_node):
    node = make_node().start()
    reader = Pika(node.channel())
    reader.channel.queue_declare("q")
    ids = {"ann": ["ann", "ann@QPID"], "ann@example.com": ["ann@example.com", "ann@example.com@QPID"]}
    for user, own in ids.items():
        node.put(f"/api/users/{user}", {"password": "secret", "tags": ""})
        node.put(f"/api/permissions/%2F/{user}", {"configure": "", "read": "", "write": ".*"})
        with closing(Messaging(node.port, user, "secret")) as client:
            for user_id in sum(ids.values(), []):
                if user_id in own:
                    client.send("q", content=raw("x"), user_id=raw(user_id))
                    assert reader.receive("q")[1].user_id == user_id
                else:
                    with pytest.raises(AssertionError, match="403"):
                        client.send("q", content=raw("x"), user_id=raw(user_id))


@pytest.mark.parametrize(("frame_max", "size", "is_omitted"), [(8192, 10_000, True), (8192, 8046, False), (131_072, 200_000, False)])
def test_a_header_is_omitted_only_if_it_exceeds_a_small_frame(node, messaging, queue, frame_max, size, is_omitted):
    trace = ["v" * (size // 4)] * 4
    messaging.send(queue, content=raw("x"), properties={"trace": trace, "kept": 1})
    with node.connect(frame_max=frame_max) as connection:
        headers = Pika(connection.channel()).receive(queue)[1].headers
    assert headers == {"kept": 1, **({"x-omitted-headers": 1} if is_omitted else {"trace": trace})}


def test_a_header_that_is_nested_too_deeply_costs_no_other_properties(today, messaging, queue):
    source = today.channel.queue_declare("", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}).method.queue
    deep = []
    for _ in range(15):
        deep = [deep]
    messaging.send(source, content=raw("x"), correlation_id=raw("c"), ttl=0.001, properties={"deep": deep, "fits": deep[0]})
    properties = today.receive(queue)[1]
    assert (properties.correlation_id, properties.headers["fits"], properties.headers["x-omitted-headers"]) == ("c", deep[0], 1)


@pytest.mark.parametrize("way", ["qpid.queue_msg_sequence", "qpid.trace.id", "bridge"])
def test_headers_keep_their_types_when_the_broker_adds_one(node, messaging, queue, way):
    headers = {"an_id": {"uuid": ID}, "ids": [{"uuid": ID}]}
    if way == "bridge":
        source = "bridged; {create: always}"
    else:
        source, queue = f"{way}; {{create: always, node: {{x-declare: {{arguments: {{'{way}': added}}}}}}}}", way
    messaging.send(source, content=raw("x"), properties=headers)
    if way == "bridge":
        node.put("/api/bridges/%2F/types", {"from": {"queue": "bridged"}, "to": {"queue": queue}, "when": "once"})
    received = messaging.receive(queue)["properties"]
    assert received.keys() & {"added", "x-qpid.trace"}
    assert {name: received[name] for name in headers} == headers


@pytest.mark.parametrize("capacity", [0, 1])
def test_a_receiver_without_credit_learns_that_its_queue_was_deleted(today, messaging, queue, capacity):
    today.send(queue)
    messaging.ask("subscribe", queue, capacity)
    until(lambda: today.channel.queue_declare(queue, passive=True).method.message_count == 1 - capacity, "the prefetch")
    today.channel.queue_delete(queue)
    with pytest.raises(AssertionError, match="has been deleted"):
        for _ in range(2):
            messaging.ask("fetch")


def test_a_closed_connection_gets_no_messages_while_its_client_does_not_answer(node, today, queue):
    with closing(Messaging(node.port)) as slow:
        slow.ask("subscribe", queue + "; {link: {reliability: unreliable}}", 10)
        slow.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, slow.process.pid, os.WSTOPPED)
        (consumer,) = until(lambda: node.queue(queue)["consumer_details"], "the consumer")
        name = consumer["channel_details"]["connection_name"]
        Client(node).delete("connections/" + quote(name, safe=""))
        until(lambda: all(it["state"] != "running" for it in node.ask("/api/connections") if it["name"] == name), "the close")
        today.send(queue)
        assert today.channel.queue_declare(queue, passive=True).method.message_count == 1


def test_a_dead_letter_has_its_new_routing_key(today, messaging, queue):
    source = today.channel.queue_declare("", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}).method.queue
    messaging.send(source, content=raw("x"), ttl=0.001)
    assert messaging.ask("browse", queue, 1) == {"routing_key": queue}


@pytest.mark.parametrize("way", ["client", "bridge"])
def test_a_dead_letter_that_returns_is_no_duplicate(node, today, messaging, queue, way):
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, "x-deduplication-window": 3_600_000}
    source = today.channel.queue_declare("", arguments=arguments).method.queue
    messaging.send(source, content=raw("x"), properties={"x-deduplication-header": "job"})
    today.channel.basic_reject(until(lambda: today.channel.basic_get(source)[0]).delivery_tag, requeue=False)
    until(lambda: node.queue(queue)["messages"] == 1, "the dead letter")
    if way == "bridge":
        node.put("/api/bridges/%2F/returns", {"from": {"queue": queue}, "to": {"queue": source}, "when": "once"})
    else:
        messaging.send(source, content=raw("x"), properties=messaging.receive(queue)["properties"])
    assert today.receive(source)[1].headers["x-first-death-queue"] == source


def test_a_browser_acquires_nothing_from_a_browse_only_queue(today, messaging):
    queue = today.channel.queue_declare("", arguments={"x-browse-only": True}).method.queue
    today.send(queue)
    messaging.ask("browse", queue, 1)
    assert messaging.ask("acquire", 0) == {"acquired": False}


def test_a_browser_and_a_consumer_never_hold_the_same_group(today, messaging):
    channel, got = today.channel, []
    queue = channel.queue_declare("", arguments={"x-group-key": "group"}).method.queue
    for body in ["a1", "a2", "b1", "b2"]:
        today.send(queue, body, headers={"group": body[0]})

    def next_delivery():
        until(lambda: channel.connection.process_data_events(0.01) or got, "a delivery")
        return got.pop()

    messaging.ask("browse", queue, 4)
    assert messaging.ask("acquire", 0) == {"acquired": True}
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume(queue, lambda _, method, __, body: got.append((method.delivery_tag, body)))
    assert next_delivery() == (1, b"b1")
    assert messaging.ask("acquire", 3) == {"acquired": False}
    channel.basic_ack(1)
    assert next_delivery() == (2, b"b2")
    channel.basic_ack(2)
    messaging.ask("accept", 0)
    assert next_delivery() == (3, b"a2")
