"""Queues, their diagnosis, and names that are awkward in a URL or on a page."""

import re
import subprocess

import pika
import pytest

from console import shop
from console.browser import encoded, expect
from support.jobs import submit, take_all
from support.publishing import declare
from support.waiting import pump_until, until


def test_one_click_explains_why_a_queue_is_growing(node, console):
    shop.set_up(node)
    with shop.traffic(node):
        console.follow("invoices.render")
        console.shows(re.compile(r"In [\d.]+/s, out 0/s; the limit is reached in \d+ \w+. The consumers hold 50 unacknowledged messages"))
        expect(console.rows("Recent publishers")).to_contain_text(["checkout"])
        console.shows("are held by invoice-worker (50).")
        expect(console.role("group", "Graph of Flow")).to_contain_text("invoice-worker, 1 consumer")
        console.click("Table of Backlog")
        console.click("Table of Flow")
        expect(console.rows("Backlog").first).to_contain_text("50")
        console.audit()
        console.follow("Consumers")
        console.shows("Prefetch full", "50 of 50")
        console.follow("invoice-worker")
        expect(console.role("region", "Connection")).to_contain_text("invoices.render-1")
        console.field("Selected virtual host").select_option("/")
        worker = console.rows("Clients").filter(has_text="invoice-worker")
        expect(worker).to_contain_text("Prefetch full")
        expect(worker.locator("[data-title=Unacked]")).to_have_text("50")


def test_a_finding_leads_the_overview_and_the_list(node, api, console):
    api.put("queues/%2F/healthy")
    api.put("queues/%2F/leaky", arguments={"x-dead-letter-exchange": "missing"})
    expect(console.role("list", "Findings")).to_contain_text("No dead-letter route · queue leaky")
    console.audit()
    console.follow("Queues")
    expect(console.rows("Queues").get_by_role("link")).to_have_text(["leaky", "healthy"])
    console.field("Finding").select_option("any")
    expect(console.rows("Queues")).to_have_count(1)
    console.follow("leaky")
    expect(console.role("list", "Findings")).to_contain_text("No dead-letter route")
    expect(console.role("list", "Findings").get_by_role("link")).to_have_count(0)


def test_findings_of_one_kind_are_merged_and_no_kind_is_hidden(node, new_tab):
    # The broker needs a minute to report most of these findings.
    codes = ["no_consumers"] * 4 + ["consumer_stuck", "limit_drops", "limit_refuses", "discards", "dead_letters"]
    common = {"severity": "warning", "since": 0, "evidence": {}, "related": [], "summary": "Number 1921.", "action": "Advice."}
    items = [{**common, "code": code, "object": {"kind": "queue", "vhost": "/", "name": f"q{at}"}} for at, code in enumerate(codes)]
    console = new_tab(node.http)
    console.page.route("**/api/findings?*", lambda route: route.fulfill(json={"items": items, "total_count": len(items)}))
    kinds = console.open().role("list", "Findings").get_by_role("listitem")
    expect(kinds).to_have_count(6)
    expect(kinds.first).to_contain_text("No consumers · 4 queuesq0: Number 1,921.")
    expect(kinds.first.get_by_text("Advice.")).to_have_count(1)
    # In this kind of finding, a number may be a port or a part of a name.
    expect(kinds.nth(1)).to_contain_text("Number 1921.")
    kinds.first.get_by_text("1 more").click()
    expect(console.role("link", "q3")).to_be_visible()
    console.audit()


def test_add_publish_purge_and_delete(node, api, console):
    console.open("queues").click("Add queue")
    console.click("Add argument")
    console.fill({"Name": "it's work", "Name of argument 1": "x-max-length", "Value of argument 1": "-1"})
    console.click("Add queue")
    expect(console.role("alert")).to_contain_text("x-max-length")
    console.fill({"Value of argument 1": "9"})
    console.submit("Add queue", "Added the queue.")
    console.role("navigation", "Sections").get_by_role("link", name="Settings").click()
    expect(console.rows("Settings in effect").filter(has_text="max-length")).to_have_text(re.compile("9Argument"))

    console.click("Publish")
    console.fill({"Body": "'$(old)'"})
    console.click("Copy as curl")
    command = console.field("curl command").inner_text().replace("-u 'guest'", "--noproxy '*' -fu guest:guest")
    subprocess.run(command, shell=True, check=True, capture_output=True)
    console.submit("Publish", "Published the message.")

    def bodies():
        return [it["payload"] for it in api.post("queues/%2F/it's%20work/browse", count=9)]

    assert bodies() == ["'$(old)'"] * 2
    console.click("Purge")
    expect(console.role("heading", "Purge queue")).to_be_visible()
    expect(console.role("button", "Delete 2 messages")).to_be_enabled()
    node.channel().basic_publish("", "it's work", "new")
    console.submit("Delete 2 messages", "Deleted 2 messages.")
    assert bodies() == ["new"]

    console.click("Delete queue")
    expect(console.role("button", "Delete queue it's work and lose 1 message")).to_be_disabled()
    console.fill({"Type it's work to confirm": "it's work"})
    console.submit("Delete queue it's work and lose 1 message", "There are no queues yet")


def test_selected_queues_are_purged_and_deleted_together(node, api, console):
    channel = node.channel()
    for name in ["old.1", "old.2", "kept"]:
        channel.queue_declare(name)
        channel.basic_publish("", name, "body")
    console.open("queues").field("Select all").check()
    console.fill({"Filter queues": "old"})
    console.click("Purge 2 queues")
    console.submit("Delete 2 messages", "Deleted 2 messages.")
    console.field("Select all").check()
    console.click("Delete 2 queues")
    console.shows("This permanently deletes old.1, old.2.", "2 queues would be deleted.")
    channel.basic_publish("", "old.2", "late")
    console.click("Delete 2 queues")
    expect(console.role("alert")).to_contain_text("Stopped after 1 of 2")
    expect(console.rows("Affected queues")).to_contain_text("old.2")
    assert [(it["name"], it["messages"]) for it in api.get("queues")] == [("kept", 1), ("old.2", 1)]


NAMES = {
    **{name: name for name in ["..", ".", "a/b#?%", "~x", "<img src=x onerror=alert(1)>", "תור הזמנות", "w" * 255]},
    "a\u202egpj\x07": "a‹U+202E›gpj‹U+0007›",
}


def test_awkward_names_are_text_and_reach_their_own_queue(node, api, console):
    channel = node.channel()
    for name in ["contents", *NAMES]:
        channel.queue_declare(name)
        channel.queue_bind(name, "amq.direct", name)
        channel.basic_publish("", name, name, pika.BasicProperties(headers={name[:128]: name, "x-death": name}))
    for page in ["topology", "exchanges/%2F/amq.direct?tab=bindings", "queues"]:
        console.open(page).audit()
    for typed, found in [("^[c~][ox]", ["contents", "~x"]), ("b#?%", ["a/b#?%"]), ("alert(", ["<img src=x onerror=alert(1)>"])]:
        console.fill({"Filter queues": typed})
        expect(console.rows("Queues").get_by_role("link")).to_have_text(found)
    console.fill({"Filter queues": ""})
    for shown in NAMES.values():
        console.follow(shown)
        console.follow("Messages")
        console.rows("Messages").get_by_role("button").click()
        expect(console.field("Body")).to_have_text(shown)
        console.check_width()
        expect(console.page.locator("main img")).to_have_count(0)
        console.follow("Bindings")
        console.click(re.compile("^Unbind"))
        console.click(re.compile("^Unbind"))
        console.shows("There are no bindings.")
        console.click("Delete queue")
        console.fill({f"Type {shown} to confirm": shown})
        console.click(f"Delete queue {shown} and lose 1 message")
        expect(console.role("heading", "Queues")).to_be_visible()
    assert [(it["name"], it["messages"]) for it in api.get("queues")] == [("contents", 1)]


def test_a_connection_is_inspected_and_closed_with_a_reason(node, api, console):
    connection = node.connect(client_properties={"connection_name": "<b>worker</b>"})
    channel = connection.channel()
    channel.queue_declare("jobs")
    channel.basic_consume("jobs", print, consumer_tag="first")
    name = until(lambda: api.get("consumers"))[0]["channel_details"]["connection_name"]
    address = name.split()[0]
    console.open("connections").click("<b>worker</b>")
    console.click(address)
    console.shows("Channel 1", "first")
    assert encoded(address) in console.page.url
    console.audit()
    console.click("Close connection")
    console.fill({"Reason": "déploiement & more"})
    console.submit(f"Close {address}", "Closed the connection.")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="déploiement & more"):
        pump_until(connection, lambda: False)


def test_a_queue_is_paused_and_resumed(api, console):
    api.put("queues/%2F/jobs")
    console.follow("Queues")
    console.follow("jobs")
    console.click("Pause queue")
    console.submit("Pause queue", "Paused the queue.")
    console.shows("The queue is paused.")
    assert api.get("queues/%2F/jobs")["state"] == "paused"
    console.open("queues")
    expect(console.rows("Queues")).to_contain_text(["Paused"])
    console.follow("jobs")
    console.click("Resume queue")
    console.submit("Resume queue", "Resumed the queue.")
    assert api.get("queues/%2F/jobs")["state"] == "running"


def test_arguments_are_changed_and_a_key_is_purged(node, api, console):
    submit(declare(node, "jobs", fair_key="tenant", max_length=5), "<1 <2 b1", queue="jobs")
    console.follow("Queues")
    console.follow("jobs")
    console.follow("Keys")
    expect(console.rows("Keys").filter(has_text="<")).to_contain_text("2")
    console.audit()
    console.rows("Keys").filter(has_text="<").get_by_role("button").click()
    console.submit("Purge key and lose 2 messages", "Purged the key.")
    console.role("navigation", "Sections").get_by_role("link", name="Settings").click()
    console.click("Edit arguments")
    console.fill({"Value of argument 2": "9"})
    console.click("Preview")
    console.submit("Save arguments", "Changed the arguments.")
    assert api.get("queues/%2F/jobs")["arguments"] == {"x-fair-key": "tenant", "x-max-length": 9}
    assert take_all(node.channel(), "jobs") == "b1"


def test_a_parked_message_shows_its_own_key_and_the_reason(api, console):
    api.put("queues/%2F/orders", durable=True)
    api.post("exchanges/%2F/amq.default/publish", routing_key="orders", payload="x")
    api.put("bridges/%2F/b", **{"from": {"queue": "orders"}, "to": {"exchange": "amq.direct"}})
    until(lambda: api.get("bridges/%2F/b")["parked"])
    console.open("queues/%2F/bridge.b.parked?tab=messages")
    expect(console.rows("Messages")).to_contain_text(["ordersthe target exchange has no queue"])
