"""Prefetch, acknowledgements, and messages that go back to their queue."""

import pytest
from pika import spec

from support.publishing import publish_and_wait
from support.steps import Inbox, closed_later, depth, get_one, wait_depth
from support.waiting import pump_until


def test_qos_without_global_is_for_each_new_consumer(connection, names):
    channel, first, second = connection.channel(), names.queue(), names.queue()
    for queue in (first, second):
        channel.queue_declare(queue)
        publish_and_wait(channel, queue, b"1", b"2", b"3", b"4")
    channel.basic_qos(prefetch_count=1)
    one = Inbox(channel, first)
    channel.basic_qos(prefetch_count=3)
    three = Inbox(channel, second)
    three.wait(3)
    assert (len(one.settled()), len(three.settled())) == (1, 3)


def test_existing_consumers_keep_their_prefetch(connection, queue):
    channel = connection.channel()
    publish_and_wait(channel, queue, b"1", b"2", b"3")
    channel.basic_qos(prefetch_count=1)
    inbox = Inbox(channel, queue)
    inbox.wait(1)
    channel.basic_qos(prefetch_count=3)
    assert inbox.settled() == [b"1"]


def test_qos_global_is_one_window_for_the_channel(connection, names):
    channel, first, second = connection.channel(), names.queue(), names.queue()
    for queue in (first, second):
        channel.queue_declare(queue)
        publish_and_wait(channel, queue, b"1", b"2", b"3")
    channel.basic_qos(prefetch_count=4, global_qos=True)
    inboxes = [Inbox(channel, first), Inbox(channel, second)]
    pump_until(connection, lambda: sum(len(inbox.bodies) for inbox in inboxes) >= 4)
    assert sum(len(inbox.settled()) for inbox in inboxes) == 4
    channel.basic_ack(0, multiple=True)
    pump_until(connection, lambda: sum(len(inbox.bodies) for inbox in inboxes) == 6)


def test_both_windows_hold_at_once(connection, queue):
    channel = connection.channel()
    publish_and_wait(channel, queue, *[b"m"] * 6)
    channel.basic_qos(prefetch_count=2)
    channel.basic_qos(prefetch_count=3, global_qos=True)
    inboxes = [Inbox(channel, queue), Inbox(channel, queue)]
    pump_until(connection, lambda: sum(len(inbox.bodies) for inbox in inboxes) >= 3)
    counts = sorted(len(inbox.settled()) for inbox in inboxes)
    assert counts == [1, 2]


def test_get_is_not_limited(connection, queue):
    channel = connection.channel()
    publish_and_wait(channel, queue, b"1", b"2", b"3")
    channel.basic_qos(prefetch_count=1, global_qos=True)
    assert [get_one(channel, queue, auto_ack=False).body for _ in range(3)] == [b"1", b"2", b"3"]


def test_prefetch_size(raw, bystander):
    one = raw()
    one.open_channel()
    one.method(1, spec.Basic.Qos(prefetch_size=1, prefetch_count=1))
    one.connection_closed_with(540, "NOT_IMPLEMENTED - prefetch_size!=0 (1)")


@pytest.mark.rabbitmq_only("Fairlead takes it: quorum queues are queues like others")
def test_quorum_queue_refuses_global_qos(raw, names):
    one, queue = raw(), names.queue()
    one.open_channel()
    one.call(
        1,
        spec.Queue.Declare(queue=queue, durable=True, arguments={"x-queue-type": "quorum"}),
        spec.Queue.DeclareOk,
    )
    one.call(1, spec.Basic.Qos(prefetch_count=1, global_qos=True), spec.Basic.QosOk)
    one.method(1, spec.Basic.Consume(queue=queue))
    one.connection_closed_with(540)


@pytest.mark.parametrize(
    "name, settle", [("ack", "basic_ack"), ("nack", "basic_nack"), ("reject", "basic_reject")]
)
def test_unknown_delivery_tag(channel, name, settle):
    getattr(channel, settle)(7)
    closed_later(channel, 406, "PRECONDITION_FAILED - unknown delivery tag 7")


def test_second_ack_of_a_tag(channel, queue):
    publish_and_wait(channel, queue, b"m")
    tag = get_one(channel, queue, auto_ack=False).method.delivery_tag
    channel.basic_ack(tag)
    channel.basic_ack(tag)
    closed_later(channel, 406, f"PRECONDITION_FAILED - unknown delivery tag {tag}")


def test_tag_0_with_multiple_is_all_even_none(connection, queue):
    channel = connection.channel()
    channel.basic_ack(0, multiple=True)
    publish_and_wait(channel, queue, b"1", b"2")
    for _ in range(2):
        get_one(channel, queue, auto_ack=False)
    channel.basic_ack(0, multiple=True)
    channel.close()
    assert depth(connection.channel(), queue) == 0


def test_tag_0_alone_is_unknown(channel):
    channel.basic_ack(0, multiple=False)
    closed_later(channel, 406, "PRECONDITION_FAILED - unknown delivery tag 0")


def test_a_tag_is_valid_on_its_own_channel_only(connection, queue):
    owner, stranger = connection.channel(), connection.channel()
    publish_and_wait(owner, queue, b"m")
    tag = get_one(owner, queue, auto_ack=False).method.delivery_tag
    stranger.basic_ack(tag)
    closed_later(stranger, 406, f"PRECONDITION_FAILED - unknown delivery tag {tag}")
    owner.basic_ack(tag)
    owner.close()
    assert depth(connection.channel(), queue) == 0


def test_get_and_deliver_share_the_numbering(connection, queue):
    channel = connection.channel()
    publish_and_wait(channel, queue, b"1", b"2")
    assert get_one(channel, queue, auto_ack=False).method.delivery_tag == 1
    inbox = Inbox(channel, queue)
    inbox.wait(1)
    assert inbox.messages[0].method.delivery_tag == 2


def test_requeue_goes_back_to_its_place(connection, queue):
    channel = connection.channel()
    publish_and_wait(channel, queue, b"1", b"2", b"3")
    taken = [get_one(channel, queue, auto_ack=False) for _ in range(2)]
    channel.basic_nack(taken[1].method.delivery_tag, requeue=True)
    channel.basic_nack(taken[0].method.delivery_tag, requeue=True)
    wait_depth(channel, queue, 3)
    again = [get_one(channel, queue) for _ in range(3)]
    assert [message.body for message in again] == [b"1", b"2", b"3"]
    assert [message.method.redelivered for message in again] == [True, True, False]


def test_end_of_the_channel_requeues(connection, queue):
    owner, other = connection.channel(), connection.channel()
    publish_and_wait(owner, queue, b"1", b"2", b"3")
    for _ in range(2):
        get_one(owner, queue, auto_ack=False)
    owner.close()
    again = [get_one(other, queue) for _ in range(3)]
    assert [(m.body, m.method.redelivered) for m in again] == [(b"1", True), (b"2", True), (b"3", False)]


def test_end_of_the_connection_requeues(connect, channel, queue):
    publish_and_wait(channel, queue, b"1", b"2")
    owner = connect()
    Inbox(owner.channel(), queue).wait(2)
    owner.close()
    again = [get_one(channel, queue) for _ in range(2)]
    assert [(m.body, m.method.redelivered) for m in again] == [(b"1", True), (b"2", True)]


def test_a_lost_connection_requeues(raw, channel, queue):
    publish_and_wait(channel, queue, b"1")
    one = raw()
    one.open_channel()
    one.method(1, spec.Basic.Get(queue=queue))
    assert one.expect_content(1, spec.Basic.GetOk).body == b"1"
    one.close()
    assert get_one(channel, queue).method.redelivered is True


@pytest.mark.fairlead_only("RabbitMQ looks once a minute")
def test_a_queue_has_a_timeout_for_acknowledgements_of_its_own(connection, channel, names):
    patient, hasty = names.queue(), names.queue()
    channel.queue_declare(patient)
    channel.queue_declare(hasty, arguments={"x-consumer-timeout": 1000})
    other = connection.channel()
    for queue in (patient, hasty):
        channel.basic_publish("", queue, b"m")
        other.basic_consume(queue, lambda *_: None)
    late = f"delivery acknowledgement on channel {other.channel_number} timed out. Timeout value used: 1000 ms."
    closed_later(other, 406, f"PRECONDITION_FAILED - {late}...")
    for queue in (patient, hasty):
        assert get_one(channel, queue).method.redelivered
