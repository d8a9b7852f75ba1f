"""Local transactions, in the combinations that JMS cannot express."""

import pytest
from proton import Delivery, Described, Link, Message, Terminus, ulong

from protocols.amqp_1_0.conformance.checks import refused
from protocols.amqp_1_0.peer import TRANSACTIONAL_STATE, Transaction, contents
from support.waiting import until


@pytest.fixture
def transaction(peer):
    return Transaction(peer.coordinator())


def test_the_coordinator_offers_only_local_transactions(peer):
    local = {"amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn"}
    coordinator = peer.sender(type=Terminus.COORDINATOR, capabilities=sorted(local))
    assert set(contents(coordinator.remote.capabilities)) == local


@pytest.mark.parametrize(("discharge", "left"), [("commit", ["hello"]), ("rollback", [])])
def test_a_publish_takes_effect_at_the_commit(peer, transaction, queue, discharge, left):
    delivery = peer.sender(queue).send("hello", transaction)
    identifier, outcome = delivery.remote.data
    assert (delivery.remote_state, identifier, outcome.descriptor) == (TRANSACTIONAL_STATE, transaction.id, Delivery.ACCEPTED)
    assert peer.take(queue) == []
    getattr(transaction, discharge)()
    assert peer.take(queue) == left


@pytest.mark.parametrize("end", ["nothing", "link", "session"])
@pytest.mark.parametrize(("discharge", "counts"), [("commit", []), ("rollback", [1])])
def test_an_accepted_delivery_belongs_to_the_transaction_even_if_its_link_ends(peer, transaction, queue, discharge, counts, end):
    peer.publish(queue, "hello")
    session = peer.begin()
    receiver = peer.receiver(queue, session=session)
    transaction.settle(receiver.receive())
    {"nothing": peer.flush, "link": receiver.close, "session": lambda: peer.end(session)}[end]()
    assert peer.take(queue) == []
    getattr(transaction, discharge)()
    assert [received.message.delivery_count for received in peer.receiver(queue).drain()] == counts


@pytest.mark.parametrize("outcome", [Delivery.REJECTED, Delivery.RELEASED])
def test_other_outcomes_take_effect_at_the_commit(peer, transaction, dead_lettering, outcome):
    queue, dead = dead_lettering
    peer.publish(queue, "hello")
    transaction.settle(peer.receiver(queue).receive(), outcome)
    assert (peer.take(queue), peer.take(dead)) == ([], [])
    transaction.commit()
    assert peer.receiver(dead if outcome == Delivery.REJECTED else queue).receive().message.body == "hello"


def test_a_link_carries_several_transactions_and_plain_transfers(peer, transaction, queue):
    second, third = (Transaction(transaction.coordinator) for _ in range(2))
    sender = peer.sender(queue)
    for number, owner in enumerate([transaction, second, third, None]):
        sender.send(number, owner)
    third.commit()
    second.rollback()
    transaction.commit()
    assert peer.take(queue) == [3, 2, 0]


def test_a_transaction_spans_sessions_and_queues(connect, peer, transaction, make_queue, queue, name):
    targets = [make_queue(f"{name}-{number}") for number in range(3)]
    peer.publish(queue, Message(body="order", durable=True))
    transaction.settle(peer.receiver(queue, session=peer.begin()).receive())
    for target in targets:
        peer.sender(target, session=peer.begin()).transfer(Message(body="invoice", durable=True), transaction)
    transaction.commit()
    peer.close()
    assert list(map(connect().take, [queue, *targets])) == [[], ["invoice"], ["invoice"], ["invoice"]]


def test_a_settled_transfer_may_be_transactional(peer, transaction, queue):
    peer.sender(queue, link={"snd_settle_mode": Link.SND_SETTLED}).transfer("hello", transaction)
    assert peer.take(queue) == []
    transaction.commit()
    assert peer.take(queue) == ["hello"]


@pytest.mark.parametrize("cause", ["full queue", "missing queue", "wrong user"])
def test_a_refused_transfer_fails_the_commit(peer, transaction, queue, full_queue, cause):
    fields = {
        "full queue": {"address": full_queue},
        "missing queue": {"address": f"{queue}-missing"},
        "wrong user": {"address": queue, "user_id": b"another user"},
    }
    peer.publish(queue, "consumed")
    receiver, sender = peer.receiver(queue), peer.sender()
    transaction.settle(receiver.receive())
    sender.transfer(Message(body="valid", address=queue), transaction)
    sender.transfer(Message(body="refused", **fields[cause]), transaction)
    assert transaction.discharge(fail=False) == "amqp:transaction:rollback"
    assert receiver.receive().accept().message.body == "consumed"
    following = Transaction(transaction.coordinator)
    sender.transfer(Message(body="following", address=queue), following)
    following.commit()
    assert receiver.take() == ["following"]


@pytest.mark.parametrize("end", ["link", "session", "socket"])
def test_the_end_of_the_coordinator_rolls_back(connect, peer, queue, end):
    session = peer.begin()
    transaction = Transaction(peer.coordinator(session))
    peer.publish(queue, "consumed")
    transaction.settle(peer.receiver(queue).receive())
    peer.sender(queue).send("published", transaction)
    {"link": transaction.coordinator.close, "session": lambda: peer.end(session), "socket": peer.drop}[end]()
    receiver = connect().receiver(queue)
    assert (receiver.receive().message.body, receiver.take()) == ("consumed", [])


def test_a_discharged_transaction_is_unknown(transaction):
    transaction.commit()
    Transaction(transaction.coordinator)
    assert transaction.discharge(fail=False) == "amqp:transaction:unknown-id"


def test_the_number_of_open_transactions_is_limited(connect):
    coordinator, transactions = connect(trace=False).coordinator(), []
    with refused("amqp:resource-limit-exceeded", "transaction"):
        for _ in range(10_000):
            transactions.append(Transaction(coordinator))
    transactions.pop().rollback()
    Transaction(coordinator).commit()


def test_transactions_are_not_channels(connect, api, queue, name):
    api.add_user(name)
    api.put(f"user-limits/{name}/max-channels", value=1)
    peer = connect(user=name, password="secret")
    transaction = Transaction(peer.coordinator())
    peer.sender(queue).send("hello", transaction)
    assert len(until(lambda: [channel for channel in api.get("channels") if channel["user"] == name])) == 1
    transaction.commit()


def test_a_release_after_a_rollback_counts_as_a_failure(peer, transaction, queue):
    """These are the frames of Proton's `Transaction.accept` and `Transaction.abort`."""
    peer.publish(queue, "poison")
    receiver = peer.receiver(queue)
    received = receiver.receive()
    received.delivery.local.data = [transaction.id, Described(ulong(Delivery.ACCEPTED), [])]
    received.delivery.update(TRANSACTIONAL_STATE)
    peer.flush()
    transaction.rollback()
    received.settle(Delivery.RELEASED)
    assert receiver.receive().message.delivery_count == 1
