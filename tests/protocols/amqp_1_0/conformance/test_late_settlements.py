"""A commit fails if one of its settlements cannot take effect."""

import pytest
from cproton import pn_delivery_local, pn_disposition_data
from proton import Data, Delivery, Described, Terminus, symbol, ulong

from protocols.amqp_1_0.peer import TRANSACTIONAL_STATE, Transaction

ROLLBACK = "amqp:transaction:rollback"


@pytest.fixture
def output(make_queue, name):
    return make_queue(f"{name}-out")


@pytest.fixture
def transaction(peer, queue, output):
    """A transaction that has sent the result of the one message in `queue`."""
    peer.publish(queue, "payment")
    transaction = Transaction(peer.coordinator())
    peer.sender(output).send("result", transaction)
    return transaction


def accept_unsettled(received, transaction):
    received.delivery.local.data = [transaction.id, Described(ulong(Delivery.ACCEPTED), [])]
    received.delivery.update(TRANSACTIONAL_STATE)
    received.peer.flush()
    # Proton would append the next state to this one.
    Data(pn_disposition_data(pn_delivery_local(received.delivery._impl))).clear()


@pytest.mark.parametrize("end", ["close", "detach"])
def test_a_settlement_after_the_end_of_its_link(peer, transaction, queue, output, end):
    receiver = peer.receiver(queue)
    received = receiver.receive()
    getattr(receiver, end)()
    transaction.settle(received)
    assert transaction.discharge(False) == ROLLBACK
    assert peer.take(output) == []
    second = Transaction(transaction.coordinator)
    second.settle(peer.receiver(queue).receive())
    second.commit()
    assert peer.take(queue) == []


def test_a_settlement_in_a_session_that_the_broker_ends(peer, transaction, queue, output):
    peer.publish(queue, "other")
    received, other = peer.receiver(queue, session=peer.begin()).drain()
    other.settle(Delivery.MODIFIED, annotations={symbol("x-opt-long"): "x" * 5000})
    transaction.settle(received)
    assert transaction.discharge(False) == ROLLBACK
    assert (peer.take(queue), peer.take(output)) == (["payment", "other"], [])


def test_a_settlement_that_is_invalid(peer, transaction, queue, output):
    transaction.settle(peer.receiver(queue, session=peer.begin()).receive(), outcome=0x99)
    assert transaction.discharge(False) == ROLLBACK
    assert (peer.take(queue), peer.take(output)) == (["payment"], [])


def test_a_settlement_that_another_transaction_has(peer, transaction, queue, output):
    received = peer.receiver(queue).receive()
    accept_unsettled(received, Transaction(transaction.coordinator))
    transaction.settle(received)
    assert transaction.discharge(False) == ROLLBACK
    assert peer.take(output) == []


def test_repeated_and_needless_settlements_do_not_fail_a_commit(peer, transaction, queue, output):
    transaction.settle(peer.receiver(queue, distribution_mode=Terminus.DIST_MODE_COPY).receive())
    receiver = peer.receiver(queue)
    received = receiver.receive()
    accept_unsettled(received, transaction)
    receiver.close()
    transaction.settle(received)
    transaction.commit()
    assert (peer.take(queue), peer.take(output)) == ([], ["result"])
