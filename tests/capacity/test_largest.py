"""The largest messages and transactions that the limits permit, from several connections at once."""

import re

from pika import spec

from capacity.connection import Closed
from capacity.full_size import BOTH_TOPOLOGIES, DEFAULT_LIMIT, LONG
from capacity.ledger import CONFIRMED, REFUSED, Ledger
from capacity.publisher import Publisher
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.memory import MIB

pytestmark = LONG
# The defaults of `limits.message_size` and `limits.transaction_bytes`, which a single broker accepts in full.
MESSAGE_SIZE, TRANSACTION_BYTES = 128 * MIB, 256 * MIB


def send_message(publisher, queue, size):
    publisher.publish([(queue, size, True)])
    assert publisher.book.outcomes[0] == CONFIRMED, "a message that is too large must get error 406, not a nack"


def send_transaction(publisher, queue, size):
    """Leaves one MiB of the limit for the overhead of the messages."""
    with publisher:
        publisher.call(spec.Tx.Select())
        publisher.send(uniform([queue], size // MIB - 1, MIB))
        publisher.call(spec.Tx.Commit())
    publisher.book.settle(0, len(publisher.book), CONFIRMED)


def attempt(send, publisher, queue, size):
    """Returns the broker's refusal, or None."""
    try:
        send(publisher, queue, size)
    except Closed as refusal:
        publisher.book.settle(0, len(publisher.book), REFUSED)
        return refusal
    return None


def largest_accepted(deployment, send, size, window):
    """Lowers `size` to the limit that each refusal names, until one connection alone succeeds."""
    queues, ledger = declare_queues(deployment, 1, "probe"), Ledger()
    while refusal := deployment.run(attempt, send, Publisher(deployment.pod(0), ledger, window), queues[0], size):
        limits = [number for number in map(int, re.findall(r"\d+", refusal.text)) if MIB < number < size]
        assert refusal.code == 406 and limits, f"the refusal must be error 406 and name the limit in bytes: {refusal}"
        size = min(limits)
    drain(deployment, ledger, queues)
    return size


@BOTH_TOPOLOGIES
def test_four_connections_send_the_largest_message(deploy, nodes):
    with deploy(DEFAULT_LIMIT, nodes, permits_alarms=True) as deployment:
        size = largest_accepted(deployment, send_message, MESSAGE_SIZE, window=1)
        assert size >= (MESSAGE_SIZE if nodes == 1 else 32 * MIB)
        queues = declare_queues(deployment, 4)
        # On three nodes, most of these messages pass through a node that does not lead their queue.
        drain(deployment, publish_loads(deployment, *(uniform([queue], 1, size) for queue in queues[1:] + queues[:1])), queues)


def test_two_publishers_of_100_mb_are_paused_and_not_disconnected(deploy):
    with deploy(DEFAULT_LIMIT, permits_alarms=True) as deployment:
        queues = declare_queues(deployment, 1)
        drain(deployment, publish_loads(deployment, uniform(queues, 2, 10**8), uniform(queues, 2, 10**8)), queues)


@BOTH_TOPOLOGIES
def test_four_connections_send_the_largest_transaction(deploy, nodes):
    with deploy(DEFAULT_LIMIT, nodes, permits_alarms=True) as deployment:
        size = largest_accepted(deployment, send_transaction, TRANSACTION_BYTES, window=None)
        assert size >= (TRANSACTION_BYTES if nodes == 1 else 32 * MIB)
        queues, ledger = declare_queues(deployment, 4), Ledger()
        publishers = [Publisher(deployment.pod(number + 1), ledger, window=None) for number in range(4)]
        for publisher, queue in zip(publishers, queues):
            deployment.start(attempt, send_transaction, publisher, queue, size)
        refusals = [refusal for refusal in deployment.finish() if refusal]
        assert len(refusals) < 4, refusals
        assert all(refusal.code in (406, 506) and re.search("transaction|memory", refusal.text) for refusal in refusals), refusals
        drain(deployment, ledger, queues)
