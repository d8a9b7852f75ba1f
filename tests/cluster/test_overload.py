"""Three nodes with a quarter of a CPU each take a saturating fan-out. Run with `-s` to see the measurements."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pika
import pytest
from pika.frame import Body, Header, Method

from cluster.members import start, together
from cluster.replicas import are_current
from support.publishing import PERSISTENT
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
QUEUES, BOUND, SECONDS, RATE = 10_000, 2_000, 300, 100


def limit_cpu(stack, node):
    """Gives a running node a quarter of a CPU, with either version of cgroups."""
    root = Path("/sys/fs/cgroup")
    parent, file = (root / "cpu", "cpu.cfs_quota_us") if (root / "cpu").exists() else (root, "cpu.max")
    group = parent / f"fairlead-{os.getpid()}-{node.name}"
    group.mkdir()
    stack.callback(group.rmdir)
    stack.callback(node.kill)
    (group / file).write_text("25000")
    (group / "cgroup.procs").write_text(str(node.process.pid))


def flood(node, end):
    """Writes encoded frames to pika's socket, as fast as the node reads them."""
    channel, body = node.connect(heartbeat=0).channel(), bytes(1000)
    frames = [Method(1, pika.spec.Basic.Publish(exchange="amq.fanout", routing_key="")), Header(1, len(body), PERSISTENT), Body(1, body)]
    message, stream, rest = b"".join(frame.marshal() for frame in frames), channel.connection._impl._transport._sock, b""
    stream.settimeout(1)
    while time.monotonic() < end:
        rest = rest or message
        with suppress(TimeoutError):
            rest = rest[stream.send(rest) :]


def publish_steadily(node, end):
    """Returns the number of confirms. A nack raises an exception."""
    connection, confirms = node.connect(heartbeat=0), []
    channel = connection.channel()
    channel._impl.confirm_delivery(lambda frame: confirms.append(frame.method))
    for number in range(SECONDS * RATE):
        connection.sleep(max(0, end - SECONDS + number / RATE - time.monotonic()))
        if time.monotonic() >= end:
            break
        channel.basic_publish("", "unrelated", b"steady", PERSISTENT)
    assert all(isinstance(it, pika.spec.Basic.Ack) for it in confirms)
    return max(it.delivery_tag for it in confirms)


def terms(nodes):
    status = nodes[0].status()
    return [status["term"], *(group["term"] for group in status["groups"])]


def test_a_wide_fan_out_slows_only_its_publisher(members):
    nodes = members.planned(3, replicate="durable")
    for node in nodes:
        # A broker in such a pod has one worker thread, and the limit is set only after the import.
        node.wrapper, node.settings = ["env", "TOKIO_WORKER_THREADS=1"], {}
    c1, *_ = together(*start(*nodes))
    until(lambda: are_current(nodes), "the groups are founded", pause=0.1)
    c1.ctl("rebalance")
    queues = [{"name": name, "vhost": "/", "durable": True} for name in ["unrelated", *(f"q{number}" for number in range(QUEUES))]]
    binding = {"source": "amq.fanout", "vhost": "/", "destination_type": "queue", "routing_key": ""}
    c1.api.post("definitions", queues=queues, bindings=[binding | {"destination": f"q{number}"} for number in range(BOUND)])
    with ExitStack() as stack, ThreadPoolExecutor(2) as pool:
        for node in nodes:
            limit_cpu(stack, node)
        before, end, failed_checks = terms(nodes), time.monotonic() + SECONDS, 0
        flooding, steady = pool.submit(flood, c1, end), pool.submit(publish_steadily, c1, end)
        while not steady.done():
            failed_checks += sum(not node.is_ready() for node in nodes)
            with suppress(TimeoutError):
                steady.result(0.5)
        flooding.result()
        copies = json.loads(c1.fetch("/api/queues/%2F/q0")[1])["messages"] * BOUND
        print(f"measured: {steady.result() / SECONDS:.1f} of {RATE} confirms per second, beside {copies // SECONDS} copies per second")
        assert (terms(nodes), failed_checks) == (before, 0)
        assert not any("node is partitioned" in node.log() for node in nodes)
        assert copies > 0 and steady.result() >= 0.9 * RATE * SECONDS
