"""Pausing, the delivery rate and the limit on messages in progress, on a single broker."""

import time
from decimal import Decimal

import pika
import pytest

from support.client import Client
from support.messages import browse, transfer
from support.publishing import declare, publish_numbers
from support.steps import Inbox, depth, get_bodies, is_empty
from support.waiting import pump_until

PATH = "queues/%2F/q"


def declare_with_jobs(node, count, **settings):
    channel = declare(node, **settings)
    publish_numbers(channel, "q", range(count))
    return channel


def test_a_pause_and_its_end_survive_a_restart(node, how):
    api, channel = Client(node), declare(node)
    inbox = Inbox(channel, "q")
    api.put(f"{PATH}/pause")
    api.put(f"{PATH}/pause")
    declare_with_jobs(node, 2)
    assert inbox.settled() == []
    assert node.log().count("queue paused") == 1
    node.restart(how)
    assert is_empty(node.channel(), "q") and node.queue("q")["state"] == "paused"
    inbox = Inbox(node.channel(), "q")
    api.put(f"{PATH}/resume")
    assert inbox.wait(2) == [b"0", b"1"]
    node.restart(how)
    assert get_bodies(node.channel(), "q", 2) == [b"0", b"1"]


def test_an_operator_can_browse_and_move_the_messages_of_a_paused_queue(node, queue):
    api, channel = Client(node), declare_with_jobs(node, 3)
    api.put(f"{PATH}/pause")
    assert len(browse(api, PATH)) == 3
    assert transfer(api, f"{PATH}/move", destination=queue) == 3
    assert depth(channel, queue) == 3
    channel.queue_delete("q")
    assert not is_empty(declare_with_jobs(node, 1), "q"), "a new queue has inherited the pause"


def test_definitions_carry_the_limits_and_leave_a_pause_alone(node):
    api = Client(node)
    declare(node, max_delivery_rate=Decimal("0.5"))
    definitions = api.get("definitions")
    api.put(f"{PATH}/pause")
    assert api.get("definitions") == definitions
    api.post("definitions", **definitions)
    assert node.queue("q")["state"] == "paused"
    api.delete(PATH)
    api.post("definitions", **definitions)
    assert {"name": "max-delivery-rate", "value": 0.5, "source": "argument"} in api.get(PATH)["effective_settings"]


def test_a_pause_needs_an_existing_shared_queue_and_the_right_to_configure_it(node):
    api, channel = Client(node), declare(node)
    api.refused(404, "PUT", "queues/%2F/missing/pause")
    channel.queue_declare("own", exclusive=True)
    assert "an exclusive queue cannot be paused" in api.refused(400, "PUT", "queues/%2F/own/pause")
    assert api.add_user("worker", configure="^$").request("PUT", f"{PATH}/pause")[0] in (401, 403)
    assert node.queue("q")["state"] == "running"


def test_the_rate_is_shared_by_the_consumers(node):
    channel = declare_with_jobs(node, 30, max_delivery_rate=50, max_delivery_burst=5)
    begun, inboxes = time.monotonic(), [Inbox(channel, "q"), Inbox(channel, "q", auto_ack=True)]
    pump_until(channel.connection, lambda: sum(len(inbox.messages) for inbox in inboxes) == 30)
    assert time.monotonic() - begun >= (30 - 5) / 50


def test_a_restart_does_not_refill_the_bucket(node, how):
    channel = declare_with_jobs(node, 2, max_delivery_rate="0.001")
    assert [is_empty(channel, "q") for _ in range(2)] == [False, True]
    node.restart(how)
    assert is_empty(node.channel(), "q")


def test_the_lowest_limit_on_messages_in_progress_applies(make_node):
    node = make_node("policies: [{name: p, pattern: q, definition: {max-unacked: 3, max-delivery-rate: 1000.5}}]\n").start()
    api, channel = Client(node), declare_with_jobs(node, 9, max_unacked=4)
    api.put("operator-policies/%2F/cap", pattern="q", definition={"max-unacked": 2})
    inbox = Inbox(channel, "q")
    assert len(inbox.settled()) == 2 and is_empty(node.channel(), "q")
    channel.basic_ack(1)
    assert len(inbox.settled()) == 3
    api.delete("operator-policies/%2F/cap")
    assert len(inbox.settled()) == 4
    settings = {it["name"]: (it["value"], it["source"]) for it in api.get(PATH)["effective_settings"]}
    limits = [settings[f"max-{name}"] for name in ("unacked", "delivery-rate", "delivery-burst")]
    assert limits == [(3, "policy"), (1000.5, "policy"), (100, "default")]


@pytest.mark.parametrize(("key", "value"), [("delivery-rate", 0), ("delivery-rate", "fast"), ("delivery-burst", 0), ("unacked", 0)])
def test_invalid_limits_are_refused(node, key, value):
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match=f"x-max-{key}"):
        node.channel().queue_declare("q", arguments={f"x-max-{key}": value})
    assert f"max-{key}" in Client(node).refused(400, "PUT", "policies/%2F/p", pattern="q", definition={f"max-{key}": value})


def test_a_declaration_may_omit_a_limit_but_not_name_another(node):
    Client(node).put(PATH, durable=True, arguments={"x-max-delivery-rate": 0.5})
    declare(node)
    declare(node, max_delivery_rate=Decimal("0.5"))
    for name in ("max_delivery_rate", "max_unacked"):
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match=f"inequivalent arg 'x-{name.replace('_', '-')}'"):
            declare(node, **{name: 5})
