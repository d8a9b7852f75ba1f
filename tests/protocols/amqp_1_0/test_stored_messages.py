"""What the broker keeps of an AMQP 1.0 message, and how its features read and change one."""

import signal
import time

import pika
import pytest
from proton import Delivery, Described, Message, symbol

from protocols.amqp_1_0.peer import SELECTOR
from protocols.amqp_1_0.sections import DATA, DELIVERY_ANNOTATIONS, FOOTER, HEADER, SEQUENCE, VALUE, section
from support.mqtt import Mqtt
from support.steps import depth, wait_depth
from support.waiting import until

# A broker that encoded these again would shorten the symbolic descriptors and the wide forms.
PROPERTIES = section("amqp:properties:list", ["id"]) + b"\0St\xd1\0\0\0\x0f\0\0\0\2\xb1\0\0\0\1k\x71\0\0\0\1"
BODIES = [
    b"",
    b"\0Su\xb0\0\0\0\1d",
    section(DATA, b""),
    section(DATA, bytes(range(256)) * 1000),
    section(DATA, b"a") + section(DATA, b"b"),
    section(SEQUENCE, [1]) + section(SEQUENCE, [2]),
    section("amqp:amqp-value:*", "text"),
    section(VALUE, None),
    section(VALUE, {1: [2]}),
]
SIGNATURE = section(FOOTER, {symbol("x-opt-signature"): b"\1\2"})


def test_a_bare_message_and_its_footer_return_byte_for_byte(node, connect):
    messages = [PROPERTIES + body + footer for body in BODIES for footer in [b"", SIGNATURE]]
    channel = node.channel()
    channel.queue_declare("dead", durable=True)
    channel.queue_declare("q", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    start = section(HEADER, [True]) + section(DELIVERY_ANNOTATIONS, {symbol("x-opt-hop"): 1})
    connect(node).publish("q", *[start + message for message in messages])

    def check(queue, outcome=None):
        receiver = connect(node).receiver(queue)
        for message in messages:
            received = receiver.receive()
            assert received.encoded.endswith(message) and b"x-opt-hop" not in received.encoded
            if outcome:
                received.settle(outcome)
        receiver.close()

    check("q")
    node.restart(signal.SIGKILL)
    check("q", Delivery.REJECTED)
    node.restart(signal.SIGTERM)
    check("dead")


@pytest.fixture
def dead(make_queue, name):
    """The name of the queue that gets the dead letters of the queue `name`."""
    make_queue(f"{name}-dead")
    make_queue(name, dead_letter_exchange="", dead_letter_routing_key=f"{name}-dead")
    return f"{name}-dead"


@pytest.fixture
def channel(broker):
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", broker.port)) as connection:
        yield connection.channel()


def test_an_expired_dead_letter_has_its_history_and_no_expiry(peer, name, dead):
    peer.publish(name, Message(ttl=600, expiry_time=time.time() - 1, subject="kept"))
    message = peer.receiver(dead).receive().message
    assert (message.ttl, message.expiry_time, message.subject) == (0, 0, "kept")
    [death] = message.annotations["x-opt-deaths"].elements
    assert death.pop("last-time") == death["first-time"]
    assert death.pop("first-time") / 1000 == pytest.approx(time.time(), abs=60)
    assert death.pop("routing-keys").elements == (name,)
    assert death == {"queue": name, "reason": "expired", "count": 1, "exchange": "", "ttl": 600_000}
    assert (message.annotations["x-first-death-queue"], message.annotations["x-last-death-reason"]) == (name, "expired")


def test_republished_dead_letters_continue_their_history_in_both_protocols(peer, channel, name, dead):
    def rejected():
        peer.receiver(name).receive().settle(Delivery.REJECTED)
        return peer.receiver(dead).receive().accept()

    peer.publish(name, "body")
    peer.publish(name, rejected().encoded)
    peer.publish(name, rejected().encoded)
    properties = channel.basic_get(name, auto_ack=True)[1]
    assert [death["count"] for death in properties.headers["x-death"]] == [2]
    channel.basic_publish("", name, b"", properties)
    annotations = rejected().message.annotations
    assert [death["count"] for death in annotations["x-opt-deaths"].elements] == [3] and "x-death" not in annotations


@pytest.mark.parametrize(
    ("selector", "fields"),
    [
        ("JMSType = 't' AND amqp.subject = 't'", {"subject": "t"}),
        ("JMSTimestamp = 1700000000500", {"creation_time": 1_700_000_000.5}),
        ("JMSXGroupID = 'g' AND JMSXGroupSeq = 2 AND amqp.group_id = 'g' AND amqp.group_sequence = 2", {"group_id": "g", "group_sequence": 2}),
        ("JMSMessageID = 'ID:1' AND JMSCorrelationID = 'c'", {"id": "ID:1", "correlation_id": "c"}),
        ("JMSPriority > 4 AND JMSDeliveryMode = 'PERSISTENT'", {"priority": 5, "durable": True}),
        ("JMSXUserID = 'guest'", {"user_id": b"guest"}),
        ('"x-note" = 1', {"annotations": {"x-note": 1}}),
    ],
)
def test_selectors_read_properties(peer, queue, selector, fields):
    peer.publish(queue, "other", Message(body="wanted", **fields))
    assert peer.take(queue, filter={"selector": Described(SELECTOR, selector)}) == ["wanted"]


def test_a_message_without_a_priority_has_the_default_of_4(peer, make_queue, name):
    peer.publish(make_queue(name, max_priority=9), Message(body=3, priority=3), section(VALUE, 4), Message(body=5, priority=5))
    assert peer.take(name) == [5, 4, 3]


def test_further_routing_keys_copy_a_message(peer, name, dead):
    peer.publish(name, Message(body="both", annotations={"x-cc": [dead]}))
    assert peer.take(name) == peer.take(dead) == ["both"]


def test_an_operator_views_edits_and_moves_a_message(peer, api, name, dead):
    peer.publish(name, Message(body="wrong", id="m", properties={"kept": symbol("s"), "error": 1, "x-own": 1}))
    peer.receiver(name).receive().settle(Delivery.REJECTED)
    [shown] = until(lambda: api.post(f"queues/%2F/{dead}/browse"), "the dead letter")
    assert (shown["payload"], shown["properties"]["message_id"], shown["properties"]["headers"]["kept"]) == ("wrong", "m", "s")
    api.post(f"queues/%2F/{dead}/edit", id=shown["id"], payload="right" * 100, headers={"new": 2, "x-own": 2}, remove_headers=["error"])
    api.post(f"queues/%2F/{name}/move", destination=dead)
    message = peer.receiver(dead).receive().message
    assert (message.body, message.id, message.properties) == ("right" * 100, "m", {"kept": "s", "new": 2, "x-own": 2})
    assert isinstance(message.properties["kept"], symbol) and message.annotations["x-edited-by"] == "guest"


def test_the_qmf_agent_answers_a_request_with_a_map_body(peer, queue):
    query = {"_what": "OBJECT", "_schema_id": {"_class_name": "broker"}}
    peer.publish("/exchanges/qmf.default.direct/broker", Message(body=query, reply_to=queue, properties={"qmf.opcode": "_query_request"}))
    assert [found["_schema_id"]["_class_name"] for found in peer.receiver(queue).receive().message.body] == ["broker"]


def test_the_qmf_agent_sends_no_response_to_a_reserved_queue(node, connect):
    with Mqtt(node.port) as device:
        assert device.connect("device", stored=True).reason == 0
    peer, channel, query = connect(node), node.channel(), {"_what": "OBJECT", "_schema_id": {"_class_name": "broker"}}
    channel.queue_declare("own")
    for queue in ("mqtt-subscription-deviceqos1", "own"):
        request = Message(body=query, reply_to=f"/queues/{queue}", properties={"qmf.opcode": "_query_request"})
        peer.publish("/exchanges/qmf.default.direct/broker", request)
    wait_depth(channel, "own", 1)
    assert depth(channel, "mqtt-subscription-deviceqos1") == 0
