"""The exchange type `x-delayed-message` on a single broker."""

import signal
import time
from decimal import Decimal

import pika
import pytest

from support.backups import Backups
from support.client import Client
from support.delays import HOUR
from support.jobs import take_all
from support.messages import browse, transfer
from support.previews import Previewed
from support.publishing import declare
from support.steps import Inbox, channel_refused, get_one, is_empty
from support.streams import declare_delayed, release_into_full_and_deduplicating_queues, repeat_with_a_delay_in_one_batch, send_delayed
from support.waiting import until

HOLDING = "amq.delayed.later"
PATH = f"queues/%2F/{HOLDING}"


@pytest.fixture
def channel(node):
    """The delayed exchange `later` routes the key `k` to the queue `q`."""
    channel = declare(node)
    declare_delayed(channel, "later")
    channel.queue_bind("q", "later", "k")
    return channel


def release(node):
    return transfer(Client(node), f"{PATH}/deliver", include_scheduled=True)


def test_a_message_waits_through_a_restart_and_arrives_unchanged(node, channel, how):
    sent = time.time()
    send_delayed(channel, "later", "k", "late", 1500, message_id="m")
    node.restart(how)
    method, properties, body = get_one(node.channel(), "q")
    assert time.time() >= sent + 1.5
    assert (method.exchange, method.routing_key, body, properties.message_id, properties.headers) == ("later", "k", b"late", "m", {"x-delay": -1500})
    until(lambda: node.queue(HOLDING)["messages"] + node.queue(HOLDING)["messages_dlx"] == 0)


def test_the_header_decides_whether_a_message_waits(node, channel):
    for delay in (0, -5, None, HOUR, str(HOUR), Decimal("3600000.5")):
        send_delayed(channel, "later", "k", delay, delay)
    send_delayed(channel, "", "q", "other", HOUR)
    assert (take_all(channel), node.queue(HOLDING)["messages_delayed"]) == ("0 -5 None other", 3)
    for delay in ("soon", 11 * 365 * 24 * HOUR):
        with channel_refused(406):
            send_delayed(node.channel(), "later", "k", "bad", delay)


def test_a_message_is_routed_with_the_bindings_of_its_due_time(node):
    channel = declare(node)
    declare(node, "unrouted").queue_bind("unrouted", "amq.fanout")
    declare_delayed(channel, "later", "topic", **{"alternate-exchange": "amq.fanout"})
    declare_delayed(channel, "second", "fanout")
    channel.exchange_bind("later", "amq.topic", "#")
    for key in ("order.paid", "nobody"):
        channel.basic_publish("amq.topic", key, key, pika.BasicProperties(headers={"x-delay": HOUR}), mandatory=True)
    channel.exchange_bind("second", "later", "order.*")
    channel.queue_bind("q", "second")
    assert is_empty(channel, "unrouted") and release(node) == 2
    assert [get_one(channel, queue).body for queue in ("q", "unrouted")] == [b"order.paid", b"nobody"]


def test_a_dead_letter_with_an_invalid_delay_is_routed_at_once(channel):
    channel.queue_declare("source", arguments={"x-max-length": 0, "x-dead-letter-exchange": "later", "x-dead-letter-routing-key": "k"})
    send_delayed(channel, "", "source", "kept", "abc")
    assert get_one(channel, "q").body == b"kept"


def test_a_message_without_a_route_is_counted(node, channel):
    send_delayed(channel, "later", "nobody", "lost", 1)
    until(lambda: Client(node).get("discards")["reasons"]["unroutable"] == 1)


def test_a_due_message_waits_for_a_full_queue_and_holds_up_no_other(node, channel):
    declare(node, "full", max_length=1, overflow="reject-publish").queue_bind("full", "later", "full")
    for key, body in [("full", "first"), ("full", "second"), ("k", "other")]:
        send_delayed(channel, "later", key, body, 1)
    assert get_one(channel, "q").body == b"other"
    until(lambda: (node.queue("full")["messages"], node.queue(HOLDING)["messages_dlx"]) == (1, 1), "the second message waits")
    assert [get_one(channel, "full").body for _ in range(2)] == [b"first", b"second"]


def test_a_restart_does_not_repeat_a_due_message_that_waits_for_another_queue(node, channel, how):
    declare(node, "full", max_length=1, overflow="reject-publish").queue_bind("full", "later", "k")
    for body in ("first", "second"):
        send_delayed(channel, "later", "k", body, 1)
    until(lambda: (node.queue("q")["messages"], node.queue(HOLDING)["messages_dlx"]) == (2, 1), "the second message waits")
    node.restart(how)
    channel = node.channel()
    assert [get_one(channel, "full").body for _ in range(2)] == [b"first", b"second"]
    send_delayed(channel, "later", "k", "last", 1)
    assert Inbox(channel, "q").wait(3) == [b"first", b"second", b"last"]


def test_a_due_message_is_checked_and_routed_once(node):
    release_into_full_and_deduplicating_queues(node, node)
    node.restart(signal.SIGTERM)
    send_delayed(node.channel(), "spread", "", "last", 1)
    assert Inbox(node.channel(), "audit").wait(41)[40] == b"last"


def test_a_delayed_repeat_does_not_suppress_its_original(node):
    repeat_with_a_delay_in_one_batch(node)


def test_the_time_to_live_begins_at_the_due_time(channel):
    send_delayed(channel, "later", "k", "fresh", 700, expiration="600")
    assert Inbox(channel, "q").wait(1) == [b"fresh"]


def test_a_declaration_names_an_inner_type_that_cannot_change(node, channel):
    declare_delayed(channel, "later")
    for name, kind, arguments in [
        ("new", "x-delayed-message", None),
        ("new", "x-delayed-message", {"x-delayed-type": "x-delayed-message"}),
        ("later", "x-delayed-message", {"x-delayed-type": "topic"}),
        ("later", "direct", None),
    ]:
        with channel_refused(406):
            node.channel().exchange_declare(name, kind, durable=True, arguments=arguments)


def test_the_holding_queue_belongs_to_its_exchange(node, channel, how):
    api = Client(node)
    api.put("policies/%2F/all", pattern="", definition={"max-length": 0, "message-ttl": 0, "expires": 1, "max-delayed": 2})
    for body in ("kept", "cancelled"):
        send_delayed(channel, "later", "k", body, HOUR)
    with pytest.raises(pika.exceptions.NackError):
        send_delayed(channel, "later", "k", "refused", HOUR)
    for action in (lambda it: Inbox(it, HOLDING), lambda it: it.queue_delete(HOLDING), lambda it: it.queue_bind(HOLDING, "amq.fanout")):
        with channel_refused(403):
            action(node.channel())
    with pytest.raises(pika.exceptions.UnroutableError):
        node.channel().basic_publish("", HOLDING, "smuggled", mandatory=True)
    assert transfer(api, f"{PATH}/discard", state="delayed", body_contains="cancelled") == 1
    node.restart(how)
    assert [it["payload"] for it in browse(api, PATH, state="delayed")] == ["kept"]
    deletion = Previewed(api, "DELETE", "exchanges/%2F/later")
    assert deletion.counts == (1, 0)
    deletion.confirm()
    assert api.get("discards")["reasons"]["queue_deleted"] == 1
    node.restart(how)
    assert api.request("GET", PATH)[0] == 404


def test_a_transient_exchange_takes_its_messages_along(node, how):
    node.channel().exchange_declare("later", "x-delayed-message", arguments={"x-delayed-type": "direct"})
    send_delayed(node.channel(), "later", "k", "gone", HOUR)
    node.restart(how)
    assert Client(node).request("GET", PATH)[0] == 404


def test_a_backup_an_export_and_a_configuration_keep_the_exchange(node, channel, make_node, tmp_path):
    send_delayed(channel, "later", "k", "saved", HOUR)
    backups, restored, exported = Backups(tmp_path / "backups"), make_node(), Client(node).get("definitions")
    backups.create(node, "--name", "first")
    backups.restore(restored)
    due = [[it["due_at"] for it in browse(Client(it), PATH, state="delayed")] for it in (node, restored.start())]
    assert due[0] == due[1] and release(restored) == 1
    assert get_one(restored.channel(), "q").body == b"saved"
    assert [it["name"] for it in exported["queues"]] == ["q"] and "later" not in str(exported["incomplete"])
    imported = make_node().start()
    assert not (Client(imported).post("definitions", **exported) or {}).get("left_out")
    configured = make_node("topology: {exchanges: [{name: later, type: x-delayed-message, arguments: {x-delayed-type: direct}}]}").start()
    for it in (imported, configured):
        assert Client(it).get("exchanges/%2F/later")["type"] == "x-delayed-message"
        send_delayed(it.channel(), "later", "k", "waits", HOUR)
        assert it.queue(HOLDING)["messages_delayed"] == 1
