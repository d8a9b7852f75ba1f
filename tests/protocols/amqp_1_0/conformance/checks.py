"""Checks and values that several files of Proton tests share."""

import re
import urllib.request
from contextlib import contextmanager
from urllib.parse import quote

import pytest
from proton import Delivery, Described

from protocols.amqp_1_0.peer import SELECTOR, Closed
from support.waiting import TIMEOUT


@contextmanager
def refused(condition, scope="link"):
    with pytest.raises(Closed) as caught:
        yield
    assert (caught.value.scope, caught.value.name) == (scope, condition), caught.value


def rejection(delivery):
    """The error condition of a delivery that must have been rejected."""
    assert delivery.remote_state == Delivery.REJECTED, delivery.remote_state
    return delivery.remote.condition.name


def queue_address(name):
    return f"/queues/{quote(name, safe='')}"


def exists(peer, address):
    """Whether a sender can attach. Unlike the HTTP API, this does not depend on a snapshot."""
    try:
        peer.sender(address).close()
    except Closed as error:
        assert error.name in ("amqp:not-found", "amqp:resource-deleted"), error
        return False
    return True


def selector(text):
    return {"selector": Described(SELECTOR, text)}


def metric(broker, pattern):
    """The sum of the counters whose names match."""
    with urllib.request.urlopen(f"{broker.http}/metrics", timeout=TIMEOUT) as response:
        values = re.findall(rf"^fairlead_{pattern}_total (\d+)", response.read().decode(), re.M)
    assert values, pattern
    return sum(map(int, values))
