"""A work queue with a time to live has the topology of a delay queue, so the broker remembers that it had workers."""

import signal

import pytest

from cluster.members import Members, start, together
from cluster.replicas import are_current, leader_of
from support.metrics import finding_series
from support.publishing import PERSISTENT
from support.waiting import until

EXPIRING = {"x-message-ttl": 3_600_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"}


def remembers(node, queue):
    saved = node.folder / "data/work-queues"
    return saved.exists() and f'"{queue}"' in saved.read_text()


def until_abandoned(nodes):
    """Reads the dead letters, so that only the past tells `orders` from the delay queues."""
    with nodes[0].channel().connection as connection:
        channel = connection.channel()
        channel.basic_consume("target", print)
        for queue in ["orders", "delay", "visited"]:
            channel.basic_publish("", queue, b"", PERSISTENT)
        for node in nodes:
            until(lambda node=node: ("no_consumers", "orders") in finding_series(node), "the finding", deadline=100, pause=0.5, idle=connection.sleep)
            assert {it for it in finding_series(node) if it[0] == "no_consumers"} == {("no_consumers", "orders")}


@pytest.mark.long
@pytest.mark.timeout(400)
def test_a_work_queue_needs_its_workers_after_a_change_of_leader_and_a_restart(tmp_path):
    with Members(tmp_path) as members:
        nodes = members.started(3)
        with nodes[0].channel().connection as connection:
            channel = connection.channel()
            channel.queue_declare("target", durable=True)
            for queue in ["orders", "delay", "visited"]:
                channel.queue_declare(queue, durable=True, arguments=EXPIRING)
            channel.basic_publish("", "visited", b"", PERSISTENT)
            channel.basic_ack(next(channel.consume("visited"))[0].delivery_tag)
            channel.cancel()
            channel.basic_consume("orders", print)
            until(lambda: all(remembers(it, "orders") for it in nodes), "the saved queue", deadline=100, pause=0.5, idle=connection.sleep)
        for node in nodes:
            node.kill()
        together(*start(*nodes))
        until_abandoned(nodes)

        until(lambda: are_current(nodes), "three replicas", pause=0.2)
        (leader,) = (it for it in nodes if it.name == leader_of(nodes[0], "orders"))
        leader.end(signal.SIGKILL)
        others = [it for it in nodes if it is not leader]
        until(lambda: all(leader_of(it, "orders") not in (None, leader.name) for it in others), "a new leader", pause=0.2)
        # The finding must arise again, from the counters of the new leader.
        others[0].channel().queue_purge("orders")
        until(lambda: not any(("no_consumers", "orders") in finding_series(it) for it in others), "the end of the finding", pause=0.2)
        until_abandoned(others)
