"""Exchanges, bindings, the route explainer, the topology and bridges."""

import re

from console import shop
from console.browser import expect
from support.waiting import until


def test_three_actions_show_where_a_key_goes(node, console):
    shop.set_up(node)
    console.follow("Exchanges")
    console.follow("orders")
    console.fill({"Routing key": "order.paid"})
    console.shows("Reaches 3 queues")
    expect(console.rows("Step 1").filter(has_text="No match")).to_contain_text(["payments.charge"])
    console.fill({"Routing key": "refund"})
    console.shows("Reaches 1 queue: orders.unrouted", "the alternate exchange of orders")
    console.click("Publish")
    console.submit("Publish", "Published the message.")
    assert node.queue("orders.unrouted")["messages"] == 1


def test_an_exchange_is_added_bound_explained_and_deleted(api, console):
    api.put("queues/%2F/q")
    console.open("exchanges").click("Add exchange")
    console.fill({"Name": ".."})
    console.field("Type").select_option("headers")
    console.submit("Add exchange", "Added the exchange.")
    console.follow("Bindings")
    console.click("Add binding")
    console.click("Add argument")
    console.fill({"Destination": "q", "Name of argument 1": "region", "Value of argument 1": "EU"})
    console.submit("Add binding", "region: EU")
    console.follow("Route")
    console.shows("Reaches no queue")
    console.click("Add header")
    console.fill({"Name of header 1": "region", "Value of header 1": "EU"})
    console.shows("Reaches 1 queue: q")
    console.follow("Bindings")
    console.click(re.compile("^Unbind"))
    console.submit("Unbind q", "There are no bindings.")
    console.click("Delete")
    console.submit("Delete exchange ..", "Deleted exchange")
    assert ".." not in [it["name"] for it in api.get("exchanges")]


def test_watching_shows_messages_and_leaves_nothing_behind(node, api, console):
    console.open("exchanges/%2F/amq.topic?tab=watch").click("Start watching")
    console.shows("Waiting for messages")
    node.channel().basic_publish("amq.topic", "a.b", *shop.order(1))
    console.click(re.compile("48101"))
    console.shows("9007199254740993i64")
    console.audit()
    console.follow("Route")
    until(lambda: not api.get("queues"))
    console.follow("Watch")
    console.click("Start watching")
    expect(console.role("button", "Stop watching")).to_be_visible()
    console.page.reload()
    # This is shorter than the queue's own expiry.
    until(lambda: not api.get("queues"), deadline=45)
    api.put("policies/%2F/all", pattern="", definition={"dead-letter-exchange": "amq.fanout"})
    console.click("Start watching")
    console.shows("would dead-letter the watched copies")
    until(lambda: not api.get("queues"))


def test_the_graph_centres_on_an_object(node, console):
    shop.set_up(node)
    console.open("topology").follow(re.compile("^sms.outbound"))
    expect(console.role("group", "Graph of Wiring")).not_to_contain_text("payments")
    console.fill({"Name": "payments.charge"})
    console.click("Show")
    console.click("Table of Wiring")
    expect(console.rows("Wiring").filter(has_text="Dead letter")).to_contain_text(["failures"])
    console.follow("Open this queue")
    expect(console.role("heading", "payments.charge")).to_be_visible()


def test_a_bridge_is_added_controlled_and_deleted(node, api, console):
    shop.set_up(node)
    console.open("bridges").click("Add bridge")
    console.fill({"Name": "mover", "Source name": "payments.failed", "Target name": "sms.outbound"})
    console.role("group", "Target").get_by_label("Broker URL").fill(f"amqp://127.0.0.1:{node.port}/%2F")
    api.add_user("remote")
    console.fill({"User": "remote", "Password": "secret"})
    console.click("Copy as curl")
    expect(console.field("curl command")).not_to_contain_text("secret")
    console.submit("Add bridge", "Added the bridge.")
    until(lambda: node.queue("sms.outbound")["messages"] == 5)
    console.shows("From queue 'payments.failed' on this broker", "To queue 'sms.outbound' at amqp://127.0.0.1")
    console.open("topology").shows("mover, 1 bridge")
    console.follow("Bridges")
    console.click("mover")
    console.audit()
    for action, notice, is_paused in [("Pause", "Paused", True), ("Resume", "Resumed", False), ("Restart", "Restarted", False)]:
        console.click(action)
        console.shows(f"{notice} the bridge.")
        until(lambda expected=is_paused: api.get("bridges/%2F/mover")["paused"] == expected)
    expect(console.rows("Bridges").locator("[data-title=Rate]")).to_have_text("0/s")
    console.click("Delete")
    console.submit("Delete bridge mover", "There are no bridges")
