"""Browsing, editing, retrying, moving and deleting messages."""

import gzip
import json
import random
import re

import pika

from console import shop
from console.browser import expect
from support.layouts import Layout
from support.waiting import until

FIXED = shop.order(2)[0].replace("EURO", "EUR")


def ready(node, *queues):
    return [node.queue(name)["messages_ready"] for name in queues]


def test_a_dead_letter_is_fixed_in_six_actions_by_keyboard(node, console):
    shop.set_up(node)
    keyboard = console.page.keyboard

    def activate(role, name):
        target = console.role(role, name)
        until(lambda: target.evaluate("it => it === document.activeElement") or keyboard.press("Tab"), f"the focus on {name}")
        keyboard.press("Enter")

    activate("link", "Dead letters")
    expect(console.role("table", "Dead-letter queues")).to_be_visible()
    activate("link", "payments.failed")
    activate("button", re.compile("48102"))
    console.shows('"customer": 9007199254740993', "9007199254740993i64", "1.25decimal", "Rejected in payments.charge")
    console.audit()
    activate("button", "Edit and retry")
    expect(console.field("Body")).to_be_focused()
    keyboard.press("Control+a")
    keyboard.insert_text(FIXED)
    expect(console.role("deletion")).to_have_text("EURO")
    expect(console.role("insertion")).to_have_text("EUR")
    console.audit()
    activate("button", "Retry edited message")
    expect(console.rows("Messages")).to_have_count(4)

    method, properties, body = node.channel().basic_get("payments.charge")
    assert (method.exchange, method.routing_key) == ("orders", "order.placed")
    assert (body.decode(), properties.headers["x-edited-by"]) == (FIXED, "guest")
    properties.headers = {name: value for name, value in properties.headers.items() if not name.startswith("x-")}
    assert properties == shop.order(2)[1]


def test_an_edit_keeps_line_endings_and_changes_headers(node, console):
    channel = node.channel()
    channel.queue_declare("q")
    channel.basic_publish("", "q", "\ufeffone\r\ntwo\r\n", pika.BasicProperties(headers={"a": 1, "b": "x", "c": "two\nlines"}))
    console.open("queues/%2F/q?tab=messages").click(re.compile("one two"))
    console.click("Edit")
    console.fill({"Body": console.field("Body").input_value().replace("two", "2"), "Value of header 1": "many"})
    console.click("Remove header 2")
    console.click("Send edited message")
    expect(console.role("alert")).to_contain_text("expected")
    console.field("Type of header 1").select_option("i64")
    console.fill({"Value of header 1": str(2**63 - 1)})
    console.submit("Send edited message", "Sent the edited message to q.")
    _, properties, body = channel.basic_get("q")
    assert (body.decode(), properties.headers) == ("\ufeffone\r\n2\r\n", {"a": 2**63 - 1, "c": "two\nlines", "x-edited-by": "guest"})


def test_single_messages_selections_and_groups(node, console):
    shop.set_up(node, dead_letters=6)
    node.channel().basic_publish("", "payments.charge", "late", pika.BasicProperties(expiration="0"))
    until(lambda: ready(node, "payments.failed") == [7])
    console.open("dead-letters/%2F/payments.failed")
    expect(console.rows("Causes")).to_contain_text(["Rejected6", "Expired1"])
    console.click("Open rejected in payments.charge")
    expect(console.rows("Messages")).to_have_count(6)
    console.click(re.compile("48103"))
    expect(console.field("Body").locator(".json-key").first).to_have_text('"order"')
    console.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    console.click("Copy")
    console.shows("Copied the body")
    assert json.loads(console.page.evaluate("navigator.clipboard.readText()")) == json.loads(shop.order(3)[0])
    console.click("Delete message")
    console.submit("Delete 1 message", "Deleted 1 message.")
    for number in ["48101", "48104"]:
        console.role("checkbox", re.compile(number)).check()
    console.click("Move 2 selected")
    console.fill({"Destination queue": "nowhere"})
    console.click("Move 2 messages")
    expect(console.role("alert")).to_contain_text("nowhere")
    console.fill({"Destination queue": "sms.outbound"})
    console.submit("Move 2 messages", "Moved 2 messages.")
    console.click("Retry rejected in payments.charge")
    console.submit("Retry 3 messages", "Retried 3 messages.")
    assert ready(node, "payments.failed", "sms.outbound", "payments.charge") == [1, 2, 3]


def test_paging_and_searching_have_no_side_effects(node, console):
    channel = node.channel()
    channel.queue_declare("q")
    for number in range(61):
        channel.basic_publish("", "q", f"body {number}", pika.BasicProperties(headers={"n": number}))
    channel.basic_get("q")
    console.open("queues/%2F/q?tab=messages").click("Next")
    expect(console.rows("Messages")).to_have_count(10)
    console.click("Previous")
    expect(console.rows("Messages")).to_have_count(50)
    expect(console.role("button", "Purge")).to_have_count(0)
    # Small pages make the newest messages span several responses.
    console.page.route("**/browse", lambda route: route.continue_(post_data={**route.request.post_data_json, "count": 25}), times=2)
    console.field("Order").select_option("newest")
    console.field("Header column").select_option("n")
    expect(console.rows("Messages").locator("[data-title=n]")).to_have_text([str(number) for number in range(60, 10, -1)])
    console.field("Order").select_option("")
    console.fill({"Selector": "n >"})
    expect(console.role("button", "Delete all")).to_be_disabled()
    console.click("Search")
    console.shows("selector")
    console.fill({"Selector": "n > 57", "Body contains": "y 5"})
    console.click("Search")
    expect(console.rows("Messages").get_by_role("button")).to_have_text(["body 58", "body 59"])
    console.fill({"Selector": "", "Body contains": ""})
    console.field("State").select_option("unacknowledged")
    console.click("Search")
    expect(console.rows("Messages").get_by_role("button")).to_have_text(["body 0"])
    method = channel.basic_get("q")[0]
    assert (method.redelivered, method.message_count) == (False, 59)


def test_a_binary_body_of_100_mb_is_previewed_and_downloaded(node, console):
    body = b"\xff\x00AB" + random.randbytes(100_000_000)
    channel = node.channel()
    channel.queue_declare("q")
    channel.basic_publish("", "q", body)
    console.open("queues/%2F/q?tab=messages").click("(binary)")
    console.shows("0000 ff 00 41 42", "Only the first 64 KiB are shown.")
    is_equal = console.download("Download") == body
    assert is_equal
    console.click("Edit")
    console.shows("It is kept unchanged.")


def test_a_compressed_message_with_a_stack_trace_is_readable_and_can_be_saved(node, console):
    channel, trace = node.channel(), "java.lang.IllegalStateException: no stock\n\tat shop.Orders.place(Orders.java:12)"
    channel.queue_declare("q")
    properties = pika.BasicProperties(message_id="../order 7", content_type="application/json", content_encoding="gzip", headers={"trace": trace})
    channel.basic_publish("", "q", gzip.compress(b'{"order":7}'), properties)
    channel.basic_publish("", "q", "größe".encode("latin-1"), pika.BasicProperties(content_type="text/plain; charset=iso-8859-1"))
    channel.basic_publish("", "q", gzip.compress(b"x " * 5_000_000), pika.BasicProperties(content_encoding="gzip"))
    console.open("queues/%2F/q?tab=messages")
    with console.page.expect_download() as saved:
        console.click("Export all")
    lines = [json.loads(line) for line in saved.value.path().read_text().splitlines()]
    assert len(lines) == 3 and lines[0]["properties"]["headers"]["trace"]["value"] == trace
    console.field("Header column").select_option("trace")
    expect(console.rows("Messages").locator("[data-title=trace]")).to_have_text([trace.splitlines()[0], "–", "–"])
    for row, text in [(2, "The rest is not shown"), (1, "größe"), (0, '"order": 7')]:
        console.rows("Messages").nth(row).get_by_role("button").click()
        console.shows(text)
    assert console.role("group", "Value").inner_text() == trace
    console.audit()
    with console.page.expect_download() as saved:
        console.click("Download")
    assert saved.value.suggested_filename == "_order_7.json.gz"


def test_delayed_messages_are_shown_delivered_and_deleted(node, console):
    channel = node.channel()
    channel.queue_declare("q")
    for body in ["first", "second", "third"]:
        channel.basic_publish("", "q", body, pika.BasicProperties(headers={"x-opt-delivery-delay": 3_000_000}))
    console.open("queues/%2F/q").shows("3 messages are delayed; the next is due in", re.compile(r"Delayed3next in \d+ min"))
    console.click("Purge")
    console.shows("3 delayed messages will stay")
    console.click("Cancel")
    console.open("queues/%2F/q?tab=messages&state=delayed").click("second")
    console.audit()
    console.click("Deliver")
    console.submit("Deliver 1 message", "Ended the delay of 1 message.")
    expect(console.rows("Messages")).to_have_count(2)
    console.click("Delete matching")
    console.submit("Delete 2 messages", "Deleted 2 messages.")
    assert (channel.basic_get("q")[2], node.queue("q")["messages_delayed"]) == (b"second", 0)


def test_a_parked_message_is_retried_in_its_work_queue_or_skipped_with_a_reason(node, api, new_tab):
    layout = Layout("loop", node)
    layout.publish(b"order")
    layout.fail()
    api.add_user("support", write="^amq.default$")
    page = f"queues/%2F/{layout.dead}?tab=messages"
    console = new_tab(node.http).open(page).log_in("support", "secret")
    console.click("order")
    console.click("Retry")
    console.click("Retry 1 message")
    console.shows("Skipped 1", "write access to exchange 'amq.topic'")
    api.put("permissions/%2F/support", configure="", write=".*", read=".*")
    console.submit("Retry 1 message", "Retried 1 message.")
    layout.fail()
    console.open("queues").open(page).click("order")
    console.click("Edit and retry")
    console.submit("Retry edited message", f"Sent the edited message to {layout.work}.")
    layout.fail()


def test_scheduled_messages_are_delivered_only_on_request(node, console):
    channel = node.channel()
    channel.queue_declare("q")
    channel.basic_publish("", "q", "later", pika.BasicProperties(headers={"x-opt-delivery-delay": 3_000_000}))
    console.open("queues/%2F/q?tab=messages&state=delayed").click("Deliver matching")
    console.submit("Deliver the retries", "Left 1 scheduled message waiting.")
    console.click("Deliver matching")
    console.role("checkbox", re.compile("scheduled")).check()
    console.submit("Deliver 1 message", "Ended the delay of 1 message.")
    assert channel.basic_get("q")[2] == b"later"
