"""One tenant has a large backlog, and 100 others publish a message per second.

FAIRLEAD_TENANT_MESSAGES sets the size of the backlog. Run with `-s` to see the measurements.
"""

import os
import signal
import time

import pika
import pytest
from pika.frame import Body, Header, Method

from cluster.members import start, together
from cluster.replicas import are_current, fail_over
from support.delays import send
from support.processes import peak_memory
from support.publishing import declare
from support.steps import depth
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
BACKLOG = int(os.environ.get("FAIRLEAD_TENANT_MESSAGES", "50000"))


def publish_backlog(node):
    """Publishes in confirmed batches of 1,000. It writes encoded frames to pika's socket, because pika would take minutes."""
    channel, confirmed, body = node.channel(confirms=False), node.channel(), b"x" * 10_000
    properties = pika.BasicProperties(delivery_mode=2, headers={"tenant": "large"})
    frames = [Method(1, pika.spec.Basic.Publish(exchange="", routing_key="q")), Header(1, len(body), properties), Body(1, body)]
    batch, socket = b"".join(frame.marshal() for frame in frames) * 999, channel.connection._impl._transport._sock
    for count in range(1000, BACKLOG + 1, 1000):
        socket.setblocking(True)
        socket.sendall(batch)
        socket.setblocking(False)
        until(lambda count=count: depth(channel, "q") == count - 1, pause=0.001)
        send(confirmed, "q", body.decode(), headers={"tenant": "large"})


def longest_wait(node, seconds=3):
    """The most other deliveries between the confirm of a small tenant's message and its delivery to one of ten consumers."""
    publisher, connection, waiting, waits, deliveries = node.channel(), node.connect(), {}, [], 0

    def work(channel, method, _, body):
        nonlocal deliveries
        deliveries += 1
        if body in waiting:
            waits.append(deliveries - waiting.pop(body))
        channel.basic_ack(method.delivery_tag)
        time.sleep(0.0005)

    for channel in (connection.channel() for _ in range(10)):
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("q", work)
    for number in range(100 * seconds):
        send(publisher, "q", number, headers={"tenant": f"small-{number % 100}"})
        waiting[b"%d" % number], due = deliveries, time.monotonic() + 0.01
        while time.monotonic() < due:
            connection.process_data_events(0.001)
    until(lambda: connection.process_data_events(0.01) or not waiting, "the small tenants' messages", deadline=600, pause=0)
    connection.close()
    assert depth(publisher, "q") > BACKLOG / 4, "the large tenant has run out of messages"
    return max(waits)


def check(stage, node, processes, most_deliveries=200):
    wait, megabytes = longest_wait(node), max(map(peak_memory, processes)) / 1e6
    print(f"{stage}: {BACKLOG} waiting, a small tenant waits for {wait} deliveries, peak memory {megabytes:.0f} MB")
    assert wait <= most_deliveries
    return megabytes


@pytest.mark.parametrize("argument", ["fair_key", "group_key"])
def test_a_single_broker_before_and_after_a_crash(node, argument):
    declare(node, **{argument: "tenant"})
    publish_backlog(node)
    # Message groups promise the bound on memory, but no turns.
    most_deliveries = 200 if argument == "fair_key" else BACKLOG
    assert check(argument, node, [node], most_deliveries) <= 150
    node.restart(signal.SIGKILL)
    assert check(f"{argument} after a crash", node, [node], most_deliveries) <= 150


def test_a_cluster_after_a_failover(members):
    nodes = members.planned(3)
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    declare(nodes[0], fair_key="tenant", queue_type="quorum")
    publish_backlog(nodes[0])
    assert check("replicated", nodes[0], nodes) <= 200
    survivors = fail_over(nodes)
    assert check("after a failover", survivors[0], survivors) <= 200
