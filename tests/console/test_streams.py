"""A stream's page: its retention, its readers, and a browser that jumps."""

import re

from console.browser import expect
from support.publishing import declare
from support.streams import append, declare_delayed, send_delayed


def test_a_stream_shows_its_retention_readers_and_offsets(node, api, console):
    append(declare(node, queue_type="stream", max_age="7D"), "q", (f"event {number}" for number in range(60)))
    api.put("queues/%2F/q/offsets/audit", offset=10)
    console.open("queues/%2F/q").shows("Stream in virtual host", "The stream keeps its messages for 7D", "Next offset")
    expect(console.role("button", "Purge")).to_have_count(0)
    console.follow("Readers")
    expect(console.rows("Readers")).to_contain_text([re.compile(r"audit\s*10\s*50")])
    console.click("Set offset")
    console.fill({"Offset": "55"})
    console.submit("Set offset", "Set the offset.")
    expect(console.rows("Readers")).to_contain_text([re.compile(r"audit\s*55\s*5")])
    console.audit()
    console.follow("Messages")
    console.fill({"From offset": "58"})
    console.click("Search")
    expect(console.rows("Messages")).to_contain_text(["event 58", "event 59"])
    expect(console.role("button", re.compile("Delete (all|matching)"))).to_have_count(0)
    console.audit()
    console.fill({"From offset": "", "From time": "2100-01-01T00:00"})
    console.click("Search")
    expect(console.role("button", re.compile("event"))).to_have_count(0)


def test_a_holding_queue_names_its_exchange(node, console):
    declare_delayed(channel := node.channel(), "later")
    send_delayed(channel, "later", "k", "reminder", 3_600_000)
    console.open("queues/%2F/amq.delayed.later").shows("holds the messages of the delayed exchange later", "1 message is delayed")


def test_a_stream_shows_its_largest_lag(node, api, console):
    append(declare(node, queue_type="stream"), "q", range(60))
    for name, offset in [("audit", 50), ("billing", 10)]:
        api.put(f"queues/%2F/q/offsets/{name}", offset=offset)
    console.open("queues/%2F/q").shows("The slowest reader, billing, is 50 messages behind.", "Largest lag")
