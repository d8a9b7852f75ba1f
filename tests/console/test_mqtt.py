"""The list of MQTT sessions, and the pages of the queues behind sessions and retained messages."""

import re

import pytest

from console.browser import expect
from protocols.mqtt.steps import Clients, numbered, publish_all, queue_of

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.fixture
def connect(node):
    with Clients(node.port) as clients:
        yield clients


def test_a_session_is_found_and_ended(connect, console):
    console.follow("MQTT sessions")
    console.shows("There are no MQTT sessions")
    connect.subscriber(MARKUP, "b", "c", "long" * 60, client_id=MARKUP, qos=2)
    connect.subscriber("meters/+", client_id="meter", stored=True).disconnect()
    publish_all(connect(), "meters/1", numbered(3))
    console.page.reload()
    rows = console.rows("MQTT sessions")
    expect(rows).to_contain_text([re.compile("Connected.*Temporary.*QoS 2.*and 1 more"), "OfflinemeterguestStoredmeters/+ QoS 130060 min"])
    expect(rows.get_by_role("link")).to_have_text([MARKUP, "meter"])
    expect(console.page.locator("main img")).to_have_count(0)
    console.audit()
    console.page.set_viewport_size({"width": 390, "height": 900})
    console.audit()
    console.page.set_viewport_size({"width": 1440, "height": 900})
    console.fill({"Filter client ids": "met"})
    expect(rows).to_have_count(1)
    console.follow("meter")
    console.shows("The messages wait for an MQTT client that is offline.")
    for tab in ["messages", "bindings", "settings"]:
        console.open(f"queues/%2F/{queue_of('meter')}?tab={tab}").audit()
        expect(console.top).not_to_contain_text(re.compile(r"undefined|NaN|\[object|Could not load"))
    console.click("Delete queue")
    console.fill({f"Type {queue_of('meter')} to confirm": queue_of("meter")})
    console.click(f"Delete queue {queue_of('meter')} and lose 3 messages")
    expect(console.role("heading", "Queues")).to_be_visible()
    console.follow("MQTT sessions")
    expect(rows.get_by_role("link")).to_have_text([MARKUP])


def test_a_retained_message_is_deleted(connect, console):
    publisher = connect()
    for topic, value in [("lamp", "replaced"), ("door", "locked"), ("lamp", "dimmed")]:
        publisher.publish(topic, value, retain=True)
    console.open("queues/%2F/amq.mqtt.retained?tab=messages").shows("The queue holds 2 retained MQTT messages")
    expect(console.rows("Messages")).to_have_count(2)
    console.audit()
    console.click(re.compile("dimmed"))
    console.click("Delete message")
    console.submit("Delete 1 message", "Deleted 1 message.")
    assert connect.subscriber("#").payloads() == [b"locked"]


def test_an_offline_session_that_drops_messages_is_marked(api, connect, console):
    connect.subscriber("t", client_id="meter", stored=True).disconnect()
    api.put("policies/%2F/short", pattern="^mqtt-", definition={"max-length": 1})
    publish_all(connect(), "t", numbered(3))
    console.follow("MQTT sessions")
    expect(console.rows("MQTT sessions")).to_contain_text([re.compile(r"Offline, has dropped messages.*60 min.*\d\sm?s$")])
