"""What happens when a delivery is not acknowledged in time."""

import pytest

from support.jobs import declare, submit, take_all
from support.steps import Inbox, channel_refused, closed_later, consumers, depth, get_one
from support.waiting import pump_until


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


def test_cancel_ends_only_the_late_consumer(make_node):
    node = make_node("timeouts: {acknowledgement_action: cancel}").start()
    channel = declare(node, consumer_timeout=200)
    declare(node, "other")
    submit(channel, "a b")
    late, other = Inbox(channel, "q"), Inbox(channel, "other")
    pump_until(channel.connection, lambda: late.cancelled)
    channel.basic_ack(2, multiple=True)
    submit(channel, "c", queue="other")
    assert (other.wait(1), consumers(channel, "q"), take_all(channel)) == ([b"c"], 0, "a b")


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
