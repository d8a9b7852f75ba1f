"""Large messages on their way out: through bridges, to many consumers at once, and into sessions that are resumable."""

from contextlib import closing

import pytest

from capacity import holders
from capacity.full_size import DEFAULT_LIMIT, LONG, SMALL_LIMIT
from capacity.steps import declare_queues, drain, publish_loads, stall, uniform
from support.memory import MIB
from support.node import Node
from support.steps import depth

pytestmark = LONG
LARGEST = SMALL_LIMIT // 4 - MIB


def add_bridges(pod, pairs, remote_end, protocol):
    """The remote broker is the same one, so that it needs memory for both sides."""
    remote = {"remote": {"urls": [f"amqp://guest:guest@127.0.0.1:{pod.port}"], "protocol": protocol}}
    for source, target in pairs:
        ends = {"from": {"queue": source}, "to": {"queue": target}}
        pod.api.put(f"bridges/%2F/{source}", **{name: end | (remote if name == remote_end else {}) for name, end in ends.items()})


@pytest.mark.parametrize(
    ("remote_end", "protocol", "bridges", "messages", "size"),
    [(None, "0-9-1", 24, 12, MIB), ("from", "1.0", 24, 12, MIB), ("from", "0-9-1", 4, 2, 30 * MIB), ("to", "0-10", 4, 2, 30 * MIB)],
)
def test_bridges_wait_for_full_targets(deploy, remote_end, protocol, bridges, messages, size):
    with deploy(SMALL_LIMIT) as deployment:
        sources, targets, pod = declare_queues(deployment, bridges), declare_queues(deployment, bridges, "target"), deployment.pod(0)
        publish_loads(deployment, uniform(sources, bridges * messages, size))
        pod.api.put("policies/%2F/full", pattern="^target", definition={"max-length": 1, "overflow": "reject-publish"})
        add_bridges(pod, zip(sources, targets, strict=True), remote_end, protocol)
        deployment.until(lambda: pod.api.get("memory")["holders"]["bridges"] > SMALL_LIMIT // 20, "the bridges have taken messages", 60)
        stall(deployment, 6)
        others = declare_queues(deployment, 1, "other")
        drain(deployment, publish_loads(deployment, uniform(others, 100, 100)), others)
        pod.api.delete("policies/%2F/full")
        deployment.until(lambda: all(pod.queue(target)["messages"] >= messages for target in targets), "all messages are moved", 300)


def test_two_bridges_push_the_largest_messages(deploy, tmp_path):
    with closing(Node(tmp_path / "remote")) as remote, deploy(DEFAULT_LIMIT) as deployment:
        sources, channel = declare_queues(deployment, 2), remote.start().channel()
        publish_loads(deployment, uniform(sources, 4, 120 * MIB))
        for source in sources:
            channel.queue_declare(source, durable=True)
            target = {"queue": source, "remote": {"urls": [f"amqp://guest:guest@127.0.0.1:{remote.port}"]}}
            deployment.pod(0).api.put(f"bridges/%2F/{source}", **{"from": {"queue": source}, "to": target})
        deployment.until(lambda: all(depth(channel, source) == 2 for source in sources), "all messages are moved", 300)


def test_eight_consumers_get_the_largest_messages_at_once(deploy):
    with deploy(SMALL_LIMIT) as deployment:
        queues = declare_queues(deployment, 8)
        ledgers = [publish_loads(deployment, uniform([queue], 1, LARGEST)) for queue in queues]

        def consume(queue):
            channel = deployment.pod(0).channel()
            method, _, body = next(channel.consume(queue, inactivity_timeout=120))
            channel.basic_ack(method.delivery_tag)
            return len(body)

        for queue in queues:
            deployment.start(consume, queue)
        assert deployment.finish() == [LARGEST] * len(ledgers)


def test_detached_sessions_leave_memory_for_other_consumers(deploy):
    with deploy(SMALL_LIMIT) as deployment:
        queues, others = declare_queues(deployment, 20), declare_queues(deployment, 1, "other")
        publish_loads(deployment, uniform(queues, 20, 15 * MIB))
        for queue in queues:
            deployment.run(holders.hold, deployment.pod(0), holders.resumable, queue, 15 * MIB)
        assert "memory.limit" in deployment.pod(0).log()
        drain(deployment, publish_loads(deployment, uniform(others, 3, 15 * MIB)), others)
