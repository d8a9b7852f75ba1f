"""Connections, credit and transfers."""

import random
import time

import pytest
from proton import Delivery, Message, int32, symbol, timestamp

from protocols.amqp_1_0.conformance.checks import metric, refused
from support.waiting import until

SOLE = {"desired_capabilities": ["sole-connection-for-container"]}


def test_the_open_frame_describes_the_broker(peer):
    capabilities = {"ANONYMOUS-RELAY", "SHARED-SUBS", "DELAYED_DELIVERY", "LINK_PAIR_V1_0", "sole-connection-for-container"}
    assert capabilities <= set(peer.connection.remote_offered_capabilities)
    properties = peer.connection.remote_properties
    assert (properties["product"], properties["version"]) == ("RabbitMQ", "4.2.0")
    assert properties["node"]


@pytest.mark.parametrize(("first", "second"), [(SOLE, SOLE), (SOLE, {}), ({}, SOLE)], ids=["both", "first", "second"])
def test_a_sole_connection_excludes_others_with_its_container_id(connect, name, first, second):
    owner = connect(container=name, **first)
    with refused("amqp:invalid-field", "connection"):
        connect(container=name, **second)
    owner.close()
    connect(container=name, **second)


def test_the_broker_sends_heartbeats(connect):
    peer = connect(transport={"idle_timeout": 2.0})
    frames = peer.transport.frames_input
    peer.wait(lambda: peer.transport.frames_input > frames)


def test_a_sender_starts_with_10000_credits(peer, queue):
    sender = peer.sender(queue)
    assert sender.wait(lambda: sender.link.credit) == 10_000


def test_a_receiver_gets_no_more_than_its_credit(peer, queue):
    peer.publish(queue, *range(5))
    peer.receiver(queue)
    receiver = peer.receiver(queue, credit=2)
    assert [receiver.receive().accept().message.body for _ in range(2)] == [0, 1]
    assert peer.take(queue) == [2, 3, 4]


@pytest.mark.parametrize("available", [0, 2, 3, 5])
def test_a_drain_uses_up_the_credit(peer, queue, available):
    peer.publish(queue, *range(available))
    receiver = peer.receiver(queue)
    assert [received.message.body for received in receiver.drain(3)] == list(range(available))[:3]
    peer.publish(queue, "unclaimed")
    assert peer.take(queue) == [*range(3, available), "unclaimed"]
    peer.publish(queue, "later")
    assert receiver.receive().message.body == "later"


def test_a_drain_ends_at_the_limit_on_messages_in_progress(peer, make_queue, name):
    queue = make_queue(name, max_unacked=2)
    peer.publish(queue, *range(3))
    receiver = peer.receiver(queue)
    first, _ = receiver.drain(3)
    first.accept()
    assert peer.receiver(queue, credit=1).receive().message.body == 2


def test_the_link_with_the_higher_priority_is_served_first(peer, queue):
    low, high = (peer.receiver(queue, credit=3, link={"properties": {symbol("rabbitmq:priority"): int32(it)}}) for it in (1, 5))
    assert peer.take(queue) == []
    peer.publish(queue, *range(4))
    assert [receiver.receive().message.body for receiver in (high, high, high, low)] == [0, 1, 2, 3]


def test_a_message_may_be_larger_than_the_session_window(connect, queue):
    peer, body = connect(transport={"max_frame_size": 512}, trace=False), random.randbytes(300_000)
    peer.publish(queue, Message(body=body, inferred=True), "next")
    assert peer.take(queue, session=peer.begin(incoming_capacity=16 * 512)) == [body, "next"]


def begin_transfer(sender, part):
    sender.wait(lambda: sender.link.credit)
    delivery = sender.link.delivery("partial")
    sender.link.stream(part)
    sender.peer.round_trip()
    return delivery


def test_an_aborted_transfer_is_discarded(peer, queue):
    sender = peer.sender(queue)
    begin_transfer(sender, Message(body="aborted").encode()).abort()
    assert sender.send("complete").remote_state == Delivery.ACCEPTED
    assert peer.take(queue) == ["complete"]


def test_the_transfers_of_two_links_may_interleave(peer, queue):
    sender, encoded = peer.sender(queue), Message(body="slow").encode()
    delivery = begin_transfer(sender, encoded[:-2])
    peer.publish(queue, "fast")
    sender.link.stream(encoded[-2:])
    sender.link.advance()
    assert sender.outcome(delivery).remote_state == Delivery.ACCEPTED
    assert peer.take(queue) == ["fast", "slow"]


@pytest.mark.parametrize("descriptor", [b"\x53\x77", b"\x80" + bytes(7) + b"\x77", b"\xa3\x11amqp:amqp-value:*"], ids=["short", "long", "symbol"])
def test_a_message_of_only_a_body_is_not_durable(peer, queue, descriptor):
    section = b"\x00" + descriptor + b"\xa1\x05hello"
    peer.publish(queue, section)
    received = peer.receiver(queue).receive()
    assert received.encoded.endswith(section)
    received.encoded = received.encoded.removesuffix(section)  # Proton decodes only numeric descriptors of sections.
    assert not received.message.durable


@pytest.mark.parametrize("fields", [{"ttl": 0.001, "expiry_time": 4e9}, {"ttl": 3600, "expiry_time": 1}], ids=["ttl", "absolute"])
def test_the_earlier_expiry_applies(peer, dead_lettering, fields):
    queue, dead = dead_lettering
    peer.publish(queue, Message(body="hello", **fields))
    (death,) = peer.receiver(dead).receive().message.annotations["x-opt-deaths"]
    assert death["reason"] == "expired"


@pytest.mark.parametrize("kind", ["long", "timestamp", "delay", "azure"])
def test_an_annotation_delays_the_delivery(peer, queue, kind):
    receiver, due = peer.receiver(queue, credit=1), int(time.time() * 1000) + 200
    annotations = {
        "long": {"x-opt-delivery-time": due},
        "timestamp": {"x-opt-delivery-time": timestamp(due)},
        "delay": {"x-opt-delivery-delay": 200},
        "azure": {"x-opt-scheduled-enqueue-time": timestamp(due)},
    }[kind]
    peer.publish(queue, Message(body="hello", annotations=annotations))
    receiver.receive()
    assert time.time() * 1000 >= due


def test_the_group_id_forms_message_groups(peer, make_queue, name):
    queue = make_queue(name, group_key="JMSXGroupID")
    peer.publish(queue, *(Message(body=body, group_id=body[0]) for body in ("a1", "a2", "b1")))
    owner = peer.receiver(queue)
    assert (owner.receive().message.body, peer.take(queue), owner.take()) == ("a1", ["b1"], ["a2"])


def test_unroutable_messages_are_counted(peer, broker, exchange):
    before = metric(broker, "messages_unroutable_[a-z]+")
    peer.sender(f"/exchanges/{exchange}").send("hello")
    until(lambda: metric(broker, "messages_unroutable_[a-z]+") > before)
