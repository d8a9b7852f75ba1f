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
from cluster.replicas import are_current
from cluster.test_job_queues import fail_over
from cluster.test_replicated_disks import peak_memory
from support.delays import send
from support.jobs import declare
from support.steps import depth
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
BACKLOG = int(os.environ.get("FAIRLEAD_TENANT_MESSAGES", "50000"))


def fill(node):
    """Writes encoded frames to pika's socket, because pika itself would take minutes."""
    channel, body = node.channel(confirms=False), b"x" * 10_000
    properties = pika.BasicProperties(delivery_mode=2, headers={"tenant": "large"})
    frames = [Method(1, pika.spec.Basic.Publish(exchange="", routing_key="q")), Header(1, len(body), properties), Body(1, body)]
    thousand, socket = b"".join(frame.marshal() for frame in frames) * 1000, channel.connection._impl._transport._sock
    socket.setblocking(True)
    for _ in range(BACKLOG // 1000):
        socket.sendall(thousand)
    socket.setblocking(False)
    until(lambda: depth(channel, "q") == BACKLOG, pause=0.1)
    send(node.channel(), "q", "on disk", headers={"tenant": "large"})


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
    assert megabytes <= 150 and wait <= most_deliveries


@pytest.mark.parametrize("argument", ["fair_key", "group_key"])
def test_a_single_broker_before_and_after_a_crash(node, argument):
    declare(node, **{argument: "tenant"})
    fill(node)
    # Message groups promise the bound on memory, but no turns.
    most_deliveries = 200 if argument == "fair_key" else BACKLOG
    check(argument, node, [node], most_deliveries)
    node.restart(signal.SIGKILL)
    check(f"{argument} after a crash", node, [node], most_deliveries)


def test_a_cluster_after_a_failover(members):
    nodes = members.planned(3)
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    declare(nodes[0], fair_key="tenant", queue_type="quorum")
    fill(nodes[0])
    check("replicated", nodes[0], nodes)
    survivors = fail_over(nodes)
    check("after a failover", survivors[0], survivors)
