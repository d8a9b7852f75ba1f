"""The account of discarded messages, and that watching an exchange loses none."""

import re

from console import shop
from console.browser import expect
from support.steps import get_one


def test_watching_leaves_unrouted_messages_to_the_alternate_exchange(node, console):
    channel = node.channel()
    channel.exchange_declare("events", "topic", arguments={"alternate-exchange": "amq.fanout"})
    channel.queue_declare("kept")
    channel.queue_bind("kept", "amq.fanout")
    console.open("exchanges/%2F/events?tab=watch").click("Start watching")
    console.shows("Waiting for messages")
    channel.basic_publish("events", "typo", *shop.order(1), mandatory=True)
    expect(console.role("button", re.compile("48101"))).to_be_visible()
    assert channel.queue_declare("kept", passive=True).method.message_count == 1
    assert get_one(channel, "kept").method.routing_key == "typo"


def test_discards_are_shown_for_a_queue_and_after_its_deletion(node, console):
    channel = node.channel()
    channel.queue_declare("short", arguments={"x-max-length": 2})
    for _ in range(5):
        channel.basic_publish("", "short", b"m")
    console.open("queues/%2F/short")
    expect(console.rows("Discarded messages")).to_contain_text([re.compile(r"Length limit.*short \(3\)")])
    console.follow("Overview")
    channel.queue_delete("short")
    expect(console.rows("Discarded messages")).to_contain_text(["Length limit", re.compile(r"Queue deleted.*short \(2\)")])
    console.audit()
