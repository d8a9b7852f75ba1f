"""Assertions that the tests of this directory share."""

import uuid

import pytest
from proton import Delivery

from protocols.amqp_1_0.peer import Closed

ORDERS = "/queues/orders"
UNAUTHORIZED, LIMIT, FORCED = "amqp:unauthorized-access", "amqp:resource-limit-exceeded", "amqp:connection:forced"


def refusal(action, *arguments, **options):
    """What the broker closes because of the action, and with which condition."""
    with pytest.raises(Closed) as closed:
        action(*arguments, **options)
    return closed.value.scope, closed.value.name


def ending(peer):
    """Waits until the broker ends the connection. See `refusal`."""
    return refusal(peer.wait, lambda: False, "the end of the connection")


def rejection(delivery):
    """The condition with which a transfer was rejected, or None."""
    return delivery.remote.condition.name if delivery.remote_state == Delivery.REJECTED else None


def assert_works(peer, body="two apples"):
    address = f"queue://{uuid.uuid4()}"
    peer.publish(address, body)
    assert peer.take(address) == [body]
