"""Retry delays, the delivery limit and the acknowledgement timeout, for each way in which a message comes back."""

import time

import pytest
from proton import Delivery, Endpoint, Message, symbol, timestamp

from protocols.amqp_1_0.conformance.checks import refused
from protocols.amqp_1_0.peer import Transaction
from support.waiting import until

HOUR = 3_600_000
TIME, DELAY = symbol("x-opt-delivery-time"), symbol("x-opt-delivery-delay")


def release_in_transaction(received):
    transaction = Transaction(received.peer.coordinator())
    transaction.settle(received, Delivery.RELEASED)
    transaction.commit()


REQUEUES = [
    lambda received: received.settle(Delivery.RELEASED),
    lambda received: received.settle(Delivery.MODIFIED),
    lambda received: received.settle(Delivery.MODIFIED, annotations={symbol("x-opt-reason"): "busy"}),
    release_in_transaction,
]


@pytest.mark.parametrize("kind", ["all", "returned"])
def test_a_requeue_waits_and_keeps_its_delivery_count(peer, make_queue, name, kind):
    queue = make_queue(name, queue_type="quorum", delivery_limit=1, delayed_retry_type=kind, delayed_retry_min=150)
    peer.publish(queue, "poison")
    receiver = peer.receiver(queue)
    receiver.receive().settle(Delivery.MODIFIED, failed=True)
    received = receiver.receive()
    for requeue in REQUEUES:
        began = time.monotonic()
        requeue(received)
        received = receiver.receive()
        assert time.monotonic() - began > 0.14
        assert received.message.delivery_count == 1


@pytest.mark.parametrize("kind", ["failed", "disabled"])
def test_other_retry_types_do_not_delay_a_requeue(peer, make_queue, name, kind):
    queue = make_queue(name, delayed_retry_type=kind, delayed_retry_min=HOUR)
    peer.publish(queue, "poison")
    receiver = peer.receiver(queue)
    for requeue in REQUEUES:
        requeue(receiver.receive())
    assert receiver.receive().message.delivery_count == 0


def test_an_orderly_end_neither_waits_nor_counts(peer, connect, make_queue, name):
    queue = make_queue(name, delivery_limit_counts="all", delayed_retry_min=HOUR)
    peer.publish(queue, "unseen")
    for end in (lambda it: it.close(), lambda it: it.peer.end(it.peer.session), lambda it: it.peer.close()):
        receiver = connect().receiver(queue)
        receiver.receive()
        end(receiver)
    assert peer.receiver(queue).receive().message.delivery_count == 0


@pytest.mark.parametrize("given", ["argument", "policy"])
def test_requeues_can_count_towards_the_delivery_limit(peer, api, make_queue, name, given):
    dead, option = make_queue(f"{name}-dead"), {"delivery-limit-counts": "all"}
    definition = {"delivery-limit": 3, "dead-letter-exchange": "", "dead-letter-routing-key": f"{name}-dead"}
    api.put(f"policies/%2F/{name}", pattern=f"^{name}$", definition=definition | (option if given == "policy" else {}))
    queue = make_queue(name, **(option if given == "argument" else {}))
    peer.publish(queue, "poison")
    receiver = peer.receiver(queue)
    for requeue in REQUEUES:
        requeue(receiver.receive())
    assert receiver.take() == []
    assert peer.receiver(dead).receive().message.body == "poison"
    api.delete(f"policies/%2F/{name}")


@pytest.mark.parametrize(("failed", "queue_delay"), [(False, 0), (True, 0), (True, HOUR)])
def test_a_consumer_chooses_the_time_of_the_retry(peer, make_queue, name, failed, queue_delay):
    queue = make_queue(name, delayed_retry_min=queue_delay, delayed_retry_type="failed")
    peer.publish(queue, "soon", "late")
    receiver = peer.receiver(queue)
    soon, late = receiver.drain()
    late.settle(Delivery.MODIFIED, failed=failed, annotations={TIME: timestamp(int(time.time() * 1000) + HOUR)})
    began = time.monotonic()
    soon.settle(Delivery.MODIFIED, failed=failed, annotations={DELAY: 200})
    again = receiver.receive()
    assert time.monotonic() - began > 0.19
    assert (again.message.body, again.message.delivery_count) == ("soon", failed)
    again.settle(Delivery.RELEASED)
    assert receiver.take() == ["soon"]


def test_an_invalid_retry_time_is_refused_and_the_message_stays(peer, connect, queue):
    peer.publish(queue, "kept")
    receiver = peer.receiver(queue)
    receiver.receive().settle(Delivery.MODIFIED, annotations={TIME: "tomorrow"})
    with refused("amqp:invalid-field", "session"):
        receiver.receive()
    assert connect().receiver(queue).receive().message.body == "kept"


def test_a_timeout_ends_only_the_stuck_link_and_fails_only_its_oldest_delivery(peer, make_queue, name):
    queue, busy_queue = make_queue(name, consumer_timeout=1500), make_queue(f"{name}-busy", consumer_timeout=1500)
    peer.publish(queue, "stuck", "done", "unseen")
    peer.publish(busy_queue, *range(500))
    busy, stuck = peer.receiver(busy_queue), peer.receiver(queue)
    prefetched = iter(busy.drain())
    stuck.drain()[1].accept()
    while not stuck.link.remote_condition:
        assert not peer.session.remote_condition
        next(prefetched).accept()
        peer.pump(0.1)
    assert stuck.error() == "amqp:precondition-failed"
    assert [(it.message.body, it.message.delivery_count) for it in peer.receiver(queue).drain()] == [("stuck", 1), ("unseen", 0)]
    assert busy.link.state & Endpoint.REMOTE_ACTIVE


def test_a_delayed_exchange_does_not_postpone_an_absolute_expiry(api, peer, queue, name):
    api.put(f"exchanges/%2F/{name}", type="x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
    api.post(f"bindings/%2F/e/{name}/q/{name}", routing_key="")
    lifetimes = {"expired": 0.05, "alive": 3600}
    messages = [Message(body=body, expiry_time=time.time() + seconds, annotations={symbol("x-delay"): 200}) for body, seconds in lifetimes.items()]
    peer.publish(f"/exchanges/{name}/k", *messages)
    until(lambda: api.get(f"queues/%2F/{name}")["messages"] == 1, "only one message is left")
    assert peer.receiver(queue).receive().message.body == "alive"
