"""A repaired message reaches its worker with its original address, and is still there after its next failure."""

import pika
import pytest

from support.layouts import ADDRESS, KINDS, REPAIRS, Layout, ctl
from support.steps import get_one, wait_depth


@pytest.mark.parametrize("repair", REPAIRS)
@pytest.mark.parametrize("kind", KINDS)
def test_a_repaired_message_survives_its_next_failure(node, kind, repair):
    repair(Layout(kind, node))


def address_in(layout, queue):
    method = get_one(layout.channel, queue, auto_ack=False).method
    layout.channel.basic_reject(method.delivery_tag, requeue=False)
    return method.exchange, method.routing_key


def test_a_retry_skips_what_the_user_may_not_publish_and_says_why(node, api):
    layout = Layout("direct", node)
    layout.publish(b"order")
    layout.fail()
    support = api.add_user("support", write="^amq.default$")
    for action, fields in [("retry", {}), ("move", {"destination": layout.work})]:
        report = support.post(f"queues/%2F/{layout.dead}/{action}", **fields)
        [(reason, count)] = report["skip_reasons"].items()
        assert (report["moved"], report["skipped"], count) == (0, 1, 1) and "write access to exchange 'amq.topic'" in reason
    assert "write access to exchange 'amq.topic'" in ctl(node, f"queues retry {layout.dead}", code=3, user="support:secret")
    # Setting a dead letter aside needs no further permission, and its history still has its address.
    ctl(node, f"queues move {layout.dead} {layout.aside}", user="support:secret")
    layout.repair(f"retry {layout.aside} --keep-routing-key")
    layout.fail()
    ctl(node, f"queues retry {layout.dead} --replace-routing-key", user="support:secret")
    assert address_in(layout, layout.work) == ("", layout.work)


def test_a_move_chooses_a_key_that_the_dead_letter_exchange_of_its_destination_routes(node):
    layout = Layout("direct", node)
    layout.channel.exchange_declare("by-name", "direct")
    layout.declare("other", **{"x-dead-letter-exchange": "by-name"})
    layout.publish(b"order")
    assert "would drop the message" in ctl(node, f"queues move {layout.work} other", code=3)
    layout.channel.queue_bind(layout.dead, "by-name", "other")
    layout.repair(f"move {layout.work} other")
    assert address_in(layout, "other") == ("", "other")
    layout.assert_is_dead(b"order")
    layout.publish(b"forced")
    layout.repair(f"move {layout.work} other --keep-routing-key")
    assert address_in(layout, "other") == ADDRESS


def test_a_dead_letter_has_its_original_address_in_a_queue_that_replaces_its_own(node):
    layout = Layout("topic", node)
    layout.declare("next", **layout.arguments)
    layout.publish(b"order")
    layout.fail()
    layout.repair(f"move {layout.dead} next")
    assert address_in(layout, "next") == ADDRESS
    layout.assert_is_dead(b"order")


def test_a_parked_message_has_its_original_address_in_another_queue(node):
    layout = Layout("loop", node)
    layout.channel.queue_delete(layout.wait)
    layout.declare(layout.wait, **{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": layout.work})
    layout.channel.queue_bind(layout.wait, layout.dlx, ADDRESS[1])
    layout.publish(b"order")
    assert address_in(layout, layout.work) == ADDRESS
    got = get_one(layout.channel, layout.work)
    layout.channel.basic_publish("", layout.dead, got.body, got.properties)
    layout.repair(f"move {layout.dead} {layout.aside}")
    assert address_in(layout, layout.aside) == ADDRESS


def test_a_retry_does_not_restore_a_key_that_is_no_longer_routed(node):
    layout = Layout("direct", node)
    layout.publish(b"order")
    layout.fail()
    layout.channel.queue_unbind(layout.dead, layout.dlx, ADDRESS[1])
    assert "would drop the message" in ctl(node, f"queues retry {layout.dead}", code=3)
    layout.channel.queue_bind(layout.dead, layout.dlx, layout.work)
    layout.repair(f"retry {layout.dead}")
    assert address_in(layout, layout.work) == ("", layout.work)
    layout.assert_is_dead(b"order")


def test_a_retry_restores_the_address_of_a_message_that_has_the_headers_of_another(node):
    layout = Layout("fanout", node)
    layout.channel.queue_bind(layout.work, "amq.direct", "refund")
    layout.publish(b"order")
    layout.fail()
    layout.channel.basic_publish("amq.direct", "refund", b"refund", get_one(layout.channel, layout.dead).properties)
    assert address_in(layout, layout.work) == ("amq.direct", "refund")
    wait_depth(layout.channel, layout.dead, 1)
    layout.repair(f"retry {layout.dead}")
    assert address_in(layout, layout.work) == ("amq.direct", "refund")
    assert get_one(layout.channel, layout.dead).properties.headers["x-death"][0]["count"] == 3


def test_a_retry_does_not_replace_a_newer_value(node):
    layout = Layout("fanout", node)
    layout.declare("prices", **layout.arguments, **{"x-last-value-key": "stock"})
    properties = pika.BasicProperties(headers={"stock": "A"})
    layout.channel.basic_publish("", "prices", b"old", properties)
    address_in(layout, "prices")
    wait_depth(layout.channel, layout.dead, 1)
    layout.channel.basic_publish("", "prices", b"new", properties)
    assert "could replace a newer one" in ctl(node, f"queues retry {layout.dead}", code=3)
    assert get_one(layout.channel, "prices").body == b"new"
    layout.repair(f"move {layout.dead} prices")
    assert get_one(layout.channel, "prices").body == b"old"


def test_a_message_that_its_worker_sent_to_the_waiting_queue_is_retried_in_the_work_queue(node):
    layout = Layout("direct", node)
    layout.declare("wait", **{"x-dead-letter-exchange": ADDRESS[0], "x-dead-letter-routing-key": ADDRESS[1]})
    layout.channel.basic_publish("", "wait", b"order", pika.BasicProperties(expiration="1"))
    got = get_one(layout.channel, layout.work)
    layout.channel.basic_publish("", layout.dead, got.body, got.properties)
    layout.declare("audit")
    layout.channel.queue_bind("audit", *ADDRESS)
    assert "leads to several queues" in ctl(node, f"queues retry {layout.dead}", code=3)
    layout.channel.queue_delete("audit")
    layout.channel.queue_unbind(layout.work, *ADDRESS)
    assert "leads to no queue" in ctl(node, f"queues retry {layout.dead}", code=3)
    layout.channel.queue_bind(layout.work, *ADDRESS)
    layout.repair(f"retry {layout.dead}")
    layout.fail()


@pytest.mark.parametrize("is_republished", [False, True])
def test_a_message_that_expired_in_its_work_queue_returns_there(node, is_republished):
    layout = Layout("direct", node)
    layout.channel.basic_publish(*ADDRESS, b"order", pika.BasicProperties(expiration="1"))
    wait_depth(layout.channel, layout.dead, 1)
    if is_republished:
        got = get_one(layout.channel, layout.dead)
        layout.channel.basic_publish("", layout.dead, got.body, got.properties)
    layout.repair(f"retry {layout.dead}")
    layout.fail()


def test_a_repaired_message_is_not_dropped_as_part_of_a_cycle(node):
    """The delivery limit leads to a waiting queue, and that to the dead letters. No client rejects the message."""
    layout = Layout("quorum", node)
    layout.channel.queue_unbind(layout.dead, layout.dlx, ADDRESS[1])
    layout.declare("wait", **{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": layout.dead})
    layout.channel.queue_bind("wait", layout.dlx, ADDRESS[1])
    layout.declare("later", **{"x-message-ttl": 1, "x-dead-letter-exchange": ADDRESS[0], "x-dead-letter-routing-key": ADDRESS[1]})
    layout.publish(b"order")
    layout.fail()
    for line in (f"retry {layout.dead}", f"move {layout.dead} later"):
        layout.repair(line)
        layout.fail()
    layout.assert_is_dead(b"order")


@pytest.mark.parametrize(
    "header", [{"x-first-death-queue": "work"}, {"x-last-death-queue": "work"}, {"x-first-death-reason": "rejected"}], ids=lambda it: next(iter(it))
)
def test_a_headers_exchange_routes_a_dead_letter_by_its_death_before_and_after_a_retry(node, header):
    channel = node.channel()
    channel.exchange_declare("dlx", "headers")
    channel.queue_declare("work", arguments={"x-dead-letter-exchange": "dlx"})
    for queue, match in (("dead", header), ("other", dict.fromkeys(header, "other"))):
        channel.queue_declare(queue)
        channel.queue_bind(queue, "dlx", "", {"x-match": "all-with-x", **match})
    channel.basic_publish("", "work", b"job", pika.BasicProperties(headers=dict.fromkeys(header, "other")))
    for _ in range(2):
        channel.basic_reject(get_one(channel, "work", auto_ack=False).method.delivery_tag, requeue=False)
        wait_depth(channel, "dead", 1)
        wait_depth(channel, "other", 0)
        ctl(node, "queues retry dead")


@pytest.mark.parametrize("source", ["parked", "old"])
def test_a_moved_message_returns_to_its_destination_through_the_waiting_queue(node, source):
    channel = node.channel()
    channel.queue_declare("wait", arguments={"x-message-ttl": 1, "x-dead-letter-exchange": ""})
    channel.queue_bind("wait", "amq.fanout")
    channel.queue_declare("work", arguments={"x-dead-letter-exchange": "amq.fanout"})
    channel.queue_declare(source)
    channel.queue_bind(source, "amq.direct", "error")
    # The waiting queue would drop the key "error", and return the key "old" to the other queue.
    channel.basic_publish(*{"parked": ("amq.direct", "error"), "old": ("", "old")}[source], b"job")
    ctl(node, f"queues move {source} work")
    for _ in range(3):
        channel.basic_reject(get_one(channel, "work", auto_ack=False).method.delivery_tag, requeue=False)
