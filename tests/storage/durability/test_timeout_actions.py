"""What happens when a delivery is not acknowledged in time."""

import subprocess

import pytest

from support.client import Client
from support.delays import send
from support.jobs import acknowledge_late, submit, take_all
from support.node import binary
from support.publishing import declare
from support.steps import Inbox, channel_refused, closed_later, consumers, depth, get_one
from support.waiting import pump_until, until


def test_requeue_returns_the_late_message_and_keeps_its_place_in_the_prefetch(node):
    channel = declare(node, consumer_timeout=200, consumer_timeout_action="requeue", queue_type="quorum")
    submit(channel, "late next last")
    channel.basic_qos(prefetch_count=1)
    hanging = Inbox(channel, "q")
    pump_until(channel.connection, lambda: hanging.bodies and depth(channel, "q") == 3)
    _, properties, body = get_one(channel, "q")
    assert (body, properties.headers["x-delivery-count"], hanging.settled()) == (b"late", 1, [b"late"])
    channel.basic_ack(1)
    assert hanging.wait(2) == [b"late", b"next"]


@pytest.mark.parametrize(
    "settings", [{}, {"requeue_position": "tail"}, {"delayed_retry_min": 3_600_000}, {"fair_key": "tenant"}, {"group_key": "tenant"}], ids=str
)
def test_jobs_that_are_acknowledged_late_run_once(node, settings):
    declare(node, consumer_timeout_action="requeue", **settings)
    acknowledge_late(node, node)
    node.terminate()
    node.start()
    assert [node.queue("q")[count] for count in ("messages", "messages_delayed")] == [0, 0]


@pytest.mark.long
def test_timeouts_and_dropped_retries_are_described_and_have_findings(node):
    channel = declare(node, message_deduplication=True, consumer_timeout_action="requeue")
    send(channel, "q", "attempt 1", headers={"x-deduplication-header": "job"})
    Inbox(channel, "q", arguments={"x-consumer-timeout": 100}).wait(1)
    get_one(node.channel(), "q", auto_ack=False)
    for body in ("attempt 1", "attempt 2"):
        send(channel, "q", body, headers={"x-deduplication-header": "job"})
    until(lambda: {it["code"] for it in Client(node).get("findings")} == {"acknowledgement_timeouts", "retries_dropped"}, pause=0.2)
    described = subprocess.check_output([binary(), "ctl", "--url", node.http, "--user", "guest:guest", "queues", "describe", "q"], text=True)
    assert "2 (probably retries: 1)" in described
    assert "1 (late acknowledgements ignored: 0)" in described


def test_a_late_acknowledgement_does_not_settle_the_next_delivery_of_the_message(node):
    channel = declare(node, consumer_timeout_action="requeue")
    submit(channel, "job")
    channel.basic_qos(prefetch_count=1)
    Inbox(channel, "q", arguments={"x-consumer-timeout": 100}).wait(1)
    other = node.channel()
    Inbox(other, "q").wait(1)
    channel.basic_ack(1)
    channel.close()
    other.close()
    assert take_all(node.channel()) == "job"
    assert node.queue("q")["message_stats"]["ack_ignored"] == 1
    until(lambda: "late acknowledgement ignored" in node.log())


def test_cancel_ends_only_the_late_consumer(make_node):
    node = make_node("timeouts: {acknowledgement_action: cancel}").start()
    channel = declare(node, consumer_timeout=200)
    declare(node, "other")
    submit(channel, "a b")
    late, other = Inbox(channel, "q"), Inbox(channel, "other")
    pump_until(channel.connection, lambda: late.cancelled)
    channel.basic_ack(1)
    submit(channel, "c", queue="other")
    assert (other.wait(1), consumers(channel, "q"), take_all(channel)) == ([b"c"], 0, "b")
    assert node.queue("q")["message_stats"]["timed_out"] > 0


def test_a_late_acknowledgement_fails_its_transaction(node):
    observer = declare(node, consumer_timeout=100, consumer_timeout_action="requeue")
    submit(observer, "job")
    channel = node.channel(confirms=False)
    channel.tx_select()
    tag = get_one(channel, "q", auto_ack=False)[0].delivery_tag
    pump_until(channel.connection, lambda: depth(observer, "q") == 1)
    submit(channel, "result")
    channel.basic_ack(tag)
    with channel_refused(406, "PRECONDITION_FAILED - the transaction acknowledges delivery tag 1..."):
        channel.tx_commit()
    assert take_all(observer) == "job"


def test_a_consumers_own_timeout_replaces_that_of_the_queue(node):
    channel = declare(node, consumer_timeout=3_600_000)
    submit(channel, "job")
    Inbox(channel, "q", arguments={"x-consumer-timeout": 100})
    closed_later(channel, 406)
    until(lambda: node.queue("q")["message_stats"]["timed_out"] == 1)
    with pytest.raises(Exception, match="expected a number of milliseconds"):
        Inbox(node.channel(), "q", arguments={"x-consumer-timeout": -1})


@pytest.mark.extended
def test_an_amqp_0_10_session_outlives_a_requeue(node, qpid):
    channel, client = declare(node, consumer_timeout=200, consumer_timeout_action="requeue"), qpid(node)
    submit(channel, "job")
    client.hold("q")
    assert get_one(channel, "q")[2] == b"job"
    client.put("worker", "q", "alive")
    assert take_all(channel) == "alive"


@pytest.mark.extended
def test_a_late_accept_of_amqp_0_10_removes_the_message(node, qpid):
    channel, client = declare(node, consumer_timeout=100, consumer_timeout_action="requeue"), qpid(node)
    submit(channel, "job")
    client.hold("q")
    until(lambda: depth(channel, "q") == 1)
    client.accept_held()
    until(lambda: depth(channel, "q") == 0)
