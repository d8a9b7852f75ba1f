"""Queues of 3 million messages whose deliveries are paused, limited or taken by a bridge. Their index must stay on disk."""

import pytest

from capacity.consumer import Consumer
from capacity.full_size import BOTH_TOPOLOGIES, DEFAULT_LIMIT, LONG
from capacity.ledger import Receipts
from capacity.long_queues import HALF, SIZE, check_memory
from capacity.publisher import Publisher
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.streams import OFFSET, STREAM
from support.waiting import TIMEOUT, until

pytestmark = LONG


def fill_around(deployment, hold_back):
    """Publishes half of the messages before the queue is held back, and half afterwards."""
    ledger = publish_loads(deployment, uniform(["q0"], HALF, SIZE))
    hold_back()
    deployment.run(Publisher(deployment.pod(0), ledger).publish, uniform(["q0"], HALF, SIZE))
    ledger.check_all_confirmed()
    check_memory(deployment)
    return ledger


@BOTH_TOPOLOGIES
def test_a_paused_queue(deploy, nodes):
    with deploy(DEFAULT_LIMIT, nodes) as deployment:
        queues, api = declare_queues(deployment, 1), deployment.pod(0).api
        ledger = fill_around(deployment, lambda: api.put("queues/%2F/q0/pause"))
        api.put("queues/%2F/q0/resume")
        drain(deployment, ledger, queues, prefetch=5000)


def test_a_paused_stream(deploy):
    with deploy(DEFAULT_LIMIT) as deployment:
        streams, pod = declare_queues(deployment, 1, arguments=STREAM), deployment.pod(0)
        ledger = fill_around(deployment, lambda: pod.api.put("queues/%2F/q0/pause"))
        pod.api.put("queues/%2F/q0/resume")
        receipts = Receipts(ledger)
        deployment.run(Consumer(pod, receipts, streams, 5000, {OFFSET: "first"}).consume, ledger.count())
        receipts.check_complete()


@pytest.mark.parametrize(("nodes", "key"), [(1, "max-delivery-rate"), (3, "max-delivery-rate"), (1, "max-unacked-per-key")])
def test_a_queue_with_a_delivery_limit(deploy, nodes, key):
    with deploy(DEFAULT_LIMIT, nodes) as deployment:
        queues, pod = declare_queues(deployment, 1), deployment.pod(0)
        ledger = fill_around(deployment, lambda: pod.api.put("policies/%2F/limit", pattern="^q0$", definition={key: 100}))
        receipts = Receipts(ledger)
        with Consumer(pod, receipts, queues, prefetch=50) as consumer:
            until(lambda: receipts.count, "a delivery", idle=consumer.try_read)
            check_memory(deployment)
        pod.api.delete("policies/%2F/limit")
        drain(deployment, ledger, queues, prefetch=5000)


@BOTH_TOPOLOGIES
def test_a_queue_that_a_bridge_reads(deploy, nodes):
    with deploy(DEFAULT_LIMIT, nodes) as deployment:
        sources, targets, pod = declare_queues(deployment, 1), declare_queues(deployment, 1, "target"), deployment.pod(0)

        def start_bridge():
            # The full target keeps the backlog in the source while the bridge is its consumer.
            pod.api.put("policies/%2F/full", pattern="^target", definition={"max-length": 1000, "overflow": "reject-publish"})
            # Over AMQP 1.0, a bridge asks for origin ids, which makes it differ from an ordinary consumer.
            source = {"remote": {"urls": [f"amqp://guest:guest@127.0.0.1:{pod.port}"], "protocol": "1.0"}, "queue": sources[0]}
            pod.api.put("bridges/%2F/move", **{"from": source, "to": {"queue": targets[0]}})
            deployment.until(lambda: pod.queue(targets[0])["messages"], "the bridge has begun", TIMEOUT)

        ledger = fill_around(deployment, start_bridge)
        assert pod.queue(sources[0])["consumers"] == 1
        pod.api.delete("policies/%2F/full")

        def has_moved():
            check_memory(deployment)
            return pod.queue(targets[0])["messages"] >= ledger.count()

        deployment.until(has_moved, "the bridge has moved all messages")
        ledger.redirect(targets[0])
        # Messages that the full target has refused are sent again after later ones.
        drain(deployment, ledger, targets, is_ordered=False, prefetch=5000)
