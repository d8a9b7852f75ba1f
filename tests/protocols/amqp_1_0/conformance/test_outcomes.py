"""The outcomes of publishes and of deliveries."""

import pytest
from proton import Delivery, Link, Message, symbol

from protocols.amqp_1_0.conformance.checks import rejection

SETTLED, SECOND = {"snd_settle_mode": Link.SND_SETTLED}, {"rcv_settle_mode": Link.RCV_SECOND}


def forged():
    return Message(body="forged", user_id=b"another user")


def history(received):
    return received.message.delivery_count, received.message.first_acquirer


@pytest.mark.parametrize("durable", [False, True])
def test_publishes_are_accepted_and_settled(peer, queue, durable):
    sender = peer.sender(queue)
    deliveries = [sender.transfer(Message(body=number, durable=durable, user_id=b"guest")) for number in range(50)]
    assert {(sender.outcome(delivery).remote_state, delivery.settled) for delivery in deliveries} == {(Delivery.ACCEPTED, True)}
    assert [(it.message.body, it.message.durable) for it in peer.receiver(queue).drain()] == [(number, durable) for number in range(50)]


def test_each_message_of_a_batch_has_its_own_outcome(peer, queue, full_queue, exchange):
    outcomes = {queue: Delivery.ACCEPTED, full_queue: Delivery.REJECTED, f"/exchanges/{exchange}": Delivery.RELEASED}
    sender = peer.sender()
    deliveries = [sender.transfer(Message(body=number, address=address, durable=True)) for number in range(5) for address in outcomes]
    assert [sender.outcome(delivery).remote_state for delivery in deliveries] == list(outcomes.values()) * 5
    assert peer.take(queue) == list(range(5))


def test_a_full_queue_rejects_until_it_has_capacity(peer, full_queue):
    sender = peer.sender(full_queue)
    assert rejection(sender.send("second")) == "amqp:resource-limit-exceeded"
    assert peer.take(full_queue) == ["first"]
    assert sender.send("third").remote_state == Delivery.ACCEPTED


def test_a_wrong_user_id_rejects_only_its_message(peer, queue):
    sender = peer.sender(queue)
    deliveries = [sender.transfer(message) for message in ("before", forged(), "after")]
    assert rejection([sender.outcome(delivery) for delivery in deliveries][1]) == "amqp:unauthorized-access"
    assert peer.take(queue) == ["before", "after"]


def test_a_source_without_the_rejected_outcome_is_detached_instead(peer, full_queue):
    sender = peer.sender(full_queue, source={"outcomes": ["amqp:accepted:list"]})
    delivery = sender.transfer("second")
    assert sender.error() == "amqp:resource-limit-exceeded"
    assert not delivery.remote_state


def test_a_refused_settled_transfer_detaches_the_link(peer, queue):
    sender = peer.sender(queue, link=SETTLED)
    sender.transfer(forged())
    assert sender.error() == "amqp:unauthorized-access"


def test_a_full_queue_only_drops_a_settled_transfer(peer, full_queue):
    sender = peer.sender(full_queue, link=SETTLED)
    sender.transfer("dropped")
    assert rejection(peer.sender(full_queue).send("follows the dropped message"))
    assert peer.take(full_queue) == ["first"]
    sender.transfer("third")
    assert peer.receiver(full_queue).receive().message.body == "third"


@pytest.mark.parametrize(
    ("form", "outcome"),
    [("/exchanges/amq.topic/{}", Delivery.RELEASED), ("topic://{}", Delivery.ACCEPTED), ("/topic/{}", Delivery.ACCEPTED)],
)
def test_an_unroutable_message_is_released_unless_it_is_for_a_topic(peer, name, form, outcome):
    assert peer.sender(form.format(name)).send("hello").remote_state == outcome


@pytest.mark.parametrize("outcome", [Delivery.ACCEPTED, Delivery.REJECTED])
def test_a_final_outcome_removes_only_its_message(peer, queue, outcome):
    peer.publish(queue, 1, 2, 3)
    receiver = peer.receiver(queue)
    receiver.drain()[1].settle(outcome)
    receiver.close()
    assert peer.take(queue) == [1, 3]


def test_rejected_dead_letters_the_message(peer, dead_lettering, name):
    queue, dead = dead_lettering
    peer.publish(queue, "hello")
    peer.receiver(queue).receive().settle(Delivery.REJECTED)
    (death,) = peer.receiver(dead).receive().message.annotations["x-opt-deaths"]
    assert (death["queue"], death["reason"], death["count"]) == (name, "rejected", 1)


@pytest.mark.parametrize(("outcome", "failed"), [(Delivery.RELEASED, False), (Delivery.MODIFIED, False), (Delivery.MODIFIED, True)])
def test_the_delivery_count_counts_only_failed_deliveries(peer, queue, outcome, failed):
    peer.publish(queue, "hello")
    receiver = peer.receiver(queue)
    seen = [history(receiver.receive().settle(outcome, failed=failed)) for _ in range(3)]
    assert seen == [(0, True), (1 * failed, False), (2 * failed, False)]


def test_modified_merges_annotations(peer, queue):
    peer.publish(queue, Message(body="hello", durable=True, annotations={"x-opt-a": 1, "x-opt-b": 1}))
    receiver = peer.receiver(queue)
    receiver.receive().settle(Delivery.MODIFIED, annotations={symbol("x-opt-b"): "two", symbol("x-opt-c"): 2})
    receiver.receive().settle(Delivery.MODIFIED, annotations={symbol("x-opt-c"): [3, {"nested": True}]})
    last = receiver.receive()
    assert [last.message.annotations[f"x-opt-{key}"] for key in "abc"] == [1, "two", [3, {"nested": True}]]
    assert last.encoded.count(b"x-opt-b") == 1


def test_undeliverable_here_dead_letters_with_the_annotations(peer, dead_lettering):
    queue, dead = dead_lettering
    peer.publish(queue, "hello")
    peer.receiver(queue).receive().settle(Delivery.MODIFIED, undeliverable=True, annotations={symbol("x-opt-reason"): "invalid"})
    assert peer.receiver(dead).receive().message.annotations["x-opt-reason"] == "invalid"
    assert peer.take(queue) == []


def test_undeliverable_here_keeps_the_message_for_other_links_without_a_dead_letter_exchange(peer, queue):
    peer.publish(queue, "refused", "next")
    receiver = peer.receiver(queue)
    receiver.receive().settle(Delivery.MODIFIED, undeliverable=True)
    assert (receiver.take(), peer.take(queue)) == (["next"], ["refused"])


def test_failed_deliveries_reach_the_delivery_limit(peer, make_queue, name):
    dead = make_queue(f"{name}-dead")
    queue = make_queue(name, queue_type="quorum", delivery_limit=1, dead_letter_exchange="", dead_letter_routing_key=f"{name}-dead")
    peer.publish(queue, "hello")
    receiver = peer.receiver(queue)
    for failed in (False, False, True, True):
        receiver.receive().settle(Delivery.MODIFIED, failed=failed)
    assert peer.receiver(dead).receive().message.body == "hello"


@pytest.mark.parametrize(("end", "count"), [("link", 0), ("session", 0), ("connection", 0), ("socket", 1)])
def test_unsettled_deliveries_fail_only_if_the_link_breaks(connect, peer, queue, end, count):
    peer.publish(queue, "hello")
    other = connect()
    receiver = other.receiver(queue)
    receiver.receive()
    {"link": receiver.close, "session": lambda: other.end(other.session), "connection": other.close, "socket": other.drop}[end]()
    assert history(peer.receiver(queue).receive()) == (count, False)


def test_a_settled_delivery_does_not_return(peer, queue):
    peer.publish(queue, 1, 2)
    receiver = peer.receiver(queue, link=SETTLED)
    assert receiver.receive().delivery.settled
    receiver.close()
    assert peer.take(queue) == [2]


@pytest.mark.parametrize(("outcome", "left"), [(Delivery.ACCEPTED, []), (Delivery.RELEASED, ["hello"])])
def test_the_broker_settles_first_for_a_receiver_in_mode_second(peer, queue, outcome, left):
    peer.publish(queue, "hello")
    receiver = peer.receiver(queue, link=SECOND)
    assert receiver.link.remote_rcv_settle_mode == Link.RCV_SECOND
    delivery = receiver.receive().delivery
    delivery.update(outcome)
    receiver.wait(lambda: delivery.settled)
    assert delivery.remote_state == outcome
    delivery.settle()
    receiver.close()
    assert peer.take(queue) == left


def test_the_broker_settles_second_if_a_sender_asks_for_it(peer, queue):
    sender = peer.sender(queue, link=SECOND)
    assert sender.link.remote_rcv_settle_mode == Link.RCV_SECOND
    delivery = sender.send("hello")
    assert (delivery.remote_state, delivery.settled) == (Delivery.ACCEPTED, False)
    delivery.settle()
    assert peer.take(queue) == ["hello"]


def test_the_sender_of_a_deleted_exchange_is_detached(peer, api, name):
    api.put(f"exchanges/%2F/{name}", type="fanout")
    sender = peer.sender(f"/exchanges/{name}")
    api.delete(f"exchanges/%2F/{name}")
    delivery = sender.transfer("late")
    assert sender.error() == "amqp:not-found" == rejection(delivery)
