"""The broker's own actions, and a consumer that leaves in order, do not use up a delivery limit."""

from types import SimpleNamespace

import pika
import pytest
from pika import spec

from support.client import Client
from support.publishing import declare, publish
from support.raw import Raw
from support.steps import depth, wait_depth
from support.waiting import pump_until, until

ACTIONS = {
    "one connection": lambda api: [
        api.delete("connections/" + one["name"].replace(" ", "%20").replace(">", "%3E")) for one in api.get("connections/username/worker")
    ],
    "all connections": lambda api: api.delete("connections/username/worker"),
    "the user": lambda api: api.delete("users/worker"),
    "the permission": lambda api: api.delete("permissions/%2F/worker"),
}


def declare_with_jobs(node, limit, count):
    channel = declare(node, "jobs", queue_type="quorum", delivery_limit=limit)
    publish(channel, "jobs", *[b"job"] * count)
    return channel


def worker(node, user="guest", password="guest"):
    raw = Raw.open(SimpleNamespace(host="127.0.0.1", port=node.port, user=user, password=password, vhost="/"))
    raw.open_channel()
    raw.call(1, spec.Basic.Qos(prefetch_count=4), spec.Basic.QosOk)
    raw.call(1, spec.Basic.Consume(queue="jobs", consumer_tag="worker"), spec.Basic.ConsumeOk)
    return raw


@pytest.mark.parametrize("action", ACTIONS)
def test_what_an_administrator_takes_away_has_not_failed(node, action):
    api, channel = Client(node), declare_with_jobs(node, 0, 40)
    api.add_user("worker")
    workers = [worker(node, "worker", "secret") for _ in range(20)]
    until(lambda: len(api.get("connections/username/worker")) == 20)
    ACTIONS[action](api)
    until(lambda: node.queue("jobs")["consumers"] == 0)
    for raw in workers:
        raw.close()
    wait_depth(channel, "jobs", 40)


def test_a_requeue_just_before_the_cancel_is_not_counted(node):
    """This is how pika closes a channel with prefetched messages. One write keeps the test free of a race."""
    channel, raw = declare_with_jobs(node, 0, 4), worker(node)
    tags = [raw.expect_content(1, spec.Basic.Deliver).method.delivery_tag for _ in range(4)]
    methods = [*(spec.Basic.Reject(tag, requeue=True) for tag in tags), spec.Basic.Cancel("worker")]
    raw.send(b"".join(pika.frame.Method(1, method).marshal() for method in methods))
    raw.expect(1, spec.Basic.CancelOk)
    wait_depth(channel, "jobs", 4)
    raw.close()


def test_a_consumer_that_keeps_rejecting_reaches_the_limit_exactly(node):
    channel, attempts = declare_with_jobs(node, 3, 1), []

    def reject(channel, method, *_):
        attempts.append(method.redelivered)
        channel.basic_reject(method.delivery_tag, requeue=True)

    channel.basic_consume("jobs", reject)
    pump_until(channel.connection, lambda: node.queue("jobs")["message_stats"]["exhausted"] == 1)
    assert (attempts, depth(channel, "jobs")) == ([False, True, True, True], 0)
