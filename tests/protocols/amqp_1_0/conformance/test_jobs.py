"""Deduplication, fair keys and the timeout action `requeue`."""

import socket
import uuid

from proton import Delivery, Endpoint, Message, symbol, ulong

from protocols.amqp_1_0.peer import Transaction


def test_message_ids_of_every_type_are_stored_once_and_tenants_take_turns(peer, make_queue, name):
    queue = make_queue(name, deduplication_window=60_000, fair_key="tenant")
    jobs = [("a", "text"), ("a", ulong(7)), ("a", uuid.uuid4()), ("b", b"\xff")]
    peer.publish(queue, *[Message(body=tenant, id=identifier, properties={"tenant": tenant}) for tenant, identifier in jobs * 2])
    assert [it.message.body for it in peer.receiver(queue).drain()] == ["a", "b", "a", "a"]


def test_an_accepted_job_does_not_suppress_a_successor_in_the_same_packet(peer, make_queue, name):
    queue, properties = make_queue(name, message_deduplication=True), {"x-deduplication-header": "job"}
    sender, receiver = peer.sender(queue), peer.receiver(queue)
    sender.send(Message(body="first", properties=properties))
    [first] = receiver.drain()
    peer.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    first.accept()
    sender.send(Message(body="successor", properties=properties))
    assert [it.message.body for it in receiver.drain()] == ["successor"]


def test_a_late_message_is_requeued_and_its_link_stays_open(peer, make_queue, name):
    queue = make_queue(name, consumer_timeout_action="requeue")
    peer.publish(queue, "job")
    slow = peer.receiver(queue, link={"properties": {symbol("x-consumer-timeout"): 100}})
    [late] = slow.drain()
    again = peer.receiver(queue, credit=1).receive()
    assert (again.message.body, again.message.delivery_count) == ("job", 1)
    transaction = Transaction(peer.coordinator())
    transaction.settle(late)
    assert transaction.discharge(False) == "amqp:transaction:rollback"
    assert slow.link.state & Endpoint.REMOTE_ACTIVE


def test_a_late_acceptance_removes_the_waiting_message(peer, make_queue, name):
    queue = make_queue(name, consumer_timeout_action="requeue")
    peer.publish(queue, "job")
    slow = peer.receiver(queue, link={"properties": {symbol("x-consumer-timeout"): 100}})
    [late] = slow.drain()
    peer.receiver(queue, credit=1).receive().settle(Delivery.RELEASED)
    peer.publish(queue, "next")
    assert slow.drain() == []
    late.accept()
    assert [it.message.body for it in slow.drain()] == ["next"]


def test_a_workers_successor_is_stored_although_the_acceptance_follows_it(peer, make_queue, name):
    queue, properties = make_queue(name, message_deduplication=True), {"x-deduplication-header": "job"}
    sender, receiver = peer.sender(queue), peer.receiver(queue)
    sender.send(Message(body="first", properties=properties))
    [first] = receiver.drain()
    for body in ("successor", "duplicate"):
        sender.send(Message(body=body, properties=properties))
    first.accept()
    assert [it.message.body for it in receiver.drain()] == ["successor"]


def test_a_declined_job_stays_declined_when_another_link_requeues_it_at_the_tail(peer, make_queue, name):
    queue = make_queue(name, requeue_position="tail")
    peer.publish(queue, "job")
    declining = peer.receiver(queue)
    declining.receive().settle(Delivery.MODIFIED, undeliverable=True)
    peer.receiver(queue, credit=1).receive().settle(Delivery.MODIFIED, failed=True)
    assert (declining.take(), peer.take(queue)) == ([], ["job"])
