"""Messages over HTTP: publish, route, get, browse, move and retry."""

import base64
import signal
import socket
import threading
from contextlib import ExitStack, suppress
from http.client import HTTPException

import pika
import pytest

from support.client import Client
from support.waiting import TIMEOUT, until

PUBLISH = "exchanges/%2F/amq.default/publish"
DIES = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}


def fill_in_transaction(node, queue, count=0, arguments=None, size=0, **options):
    """Declares a queue with persistent messages, each with its number as its body and as the header `n`."""
    channel = node.channel(confirms=False)
    channel.queue_declare(queue, durable=True, arguments=arguments, **options)
    channel.tx_select()
    for number in range(count):
        channel.basic_publish("", queue, str(number).ljust(size), pika.BasicProperties(delivery_mode=2, headers={"n": number}))
    channel.tx_commit()


def numbers(api, queue, **options):
    return [int(message["payload"]) for message in api.post(f"queues/%2F/{queue}/browse", count=10_000, truncate=9, **options)]


def report(moved, skipped=0, stopped=None):
    return {"moved": moved, "skipped": skipped, "stopped": stopped}


def test_a_published_message_is_on_disk_with_all_its_properties(node, api):
    fill_in_transaction(node, "q")
    texts = dict.fromkeys(("content_type", "content_encoding", "correlation_id", "reply_to", "message_id", "type", "app_id"))
    properties = {name: name for name in texts} | {"delivery_mode": 2, "priority": 3, "timestamp": 99, "expiration": "600000"}
    properties |= {"user_id": "guest", "headers": {"list": [1, True, {"ä": None}]}}
    assert api.post(PUBLISH, routing_key="q", payload="/wA=", payload_encoding="base64", properties=properties) == {"routed": True}
    assert api.post(PUBLISH, routing_key="nowhere", payload="") == {"routed": False}
    node.restart(signal.SIGKILL)
    [shown] = api.post("queues/%2F/q/browse")
    assert (shown["properties"], shown["payload"], shown["payload_encoding"]) == (properties, "/wA=", "base64")
    _, got, body = node.channel().basic_get("q")
    assert (vars(got), body) == (properties | {"cluster_id": None}, base64.b64decode("/wA="))


def test_bad_requests_are_refused_with_their_fault(node, api):
    fill_in_transaction(node, "q", 1, {"x-max-length": 1, "x-overflow": "reject-publish"})
    for change, reason in [
        ({}, "full"),
        ({"routing_key": "k" * 256}, "routing_key has 256 bytes"),
        ({"payload": "!", "payload_encoding": "base64"}, "not valid base64"),
        ({"properties": {"user_id": "other"}}, "user id 'other'"),
        ({"properties": {"expiration": "soon"}}, "invalid expiration"),
        ({"properties": {"type": "t" * 256}}, "type has 256 bytes"),
        ({"properties": {"headers": {"a": [{"n" * 256: 1}]}}}, "name of a header"),
        ({"properties": {"headers": {"a": "x" * 70_000}}}, "properties have"),
    ]:
        assert reason in api.refused(400, "POST", PUBLISH, **{"routing_key": "q", "payload": "", **change})
    assert "exchange 'x'" in api.refused(404, "POST", "exchanges/%2F/x/publish", routing_key="", payload="")
    assert "ackmode is missing" in api.refused(400, "POST", "queues/%2F/q/get")
    assert "selector, character" in api.refused(400, "POST", "queues/%2F/q/browse", selector="n >")
    assert "unknown field 'selektor'" in api.refused(400, "POST", "queues/%2F/q/retry", selektor="n = 1")
    assert "is the source queue" in api.refused(400, "POST", "queues/%2F/q/move", destination="q")
    assert "queue 'x'" in api.refused(404, "POST", "queues/%2F/q/move", destination="x")
    assert numbers(api, "q") == [0]


def test_a_publish_is_held_to_the_message_size_in_force(node, api):
    def is_refused(size):
        return "(limits.message_size)" in api.request("POST", PUBLISH, {"routing_key": "", "payload": "x" * size})[1].get("reason", "")

    node.configure("limits: {message_size: 100}\n")
    node.restart(signal.SIGTERM)
    assert (is_refused(100), is_refused(101)) == (False, True)
    node.configure("limits: {message_size: 2 MiB}\n")
    until(lambda: not is_refused(101), "the reload")
    assert api.post(PUBLISH, routing_key="", payload='"\\' * (1 << 20)) == {"routed": False}
    assert is_refused((2 << 20) + 1)


def test_large_publishes_have_bounds_that_small_ones_pass(node, api):
    assert "excluding the payload" in api.refused(400, "POST", PUBLISH, routing_key="\\", more=[0] * 400_000, payload="")
    assert "more than 12582912 bytes" in api.request("POST", PUBLISH, b" " * ((12 << 20) + 1))[1]["reason"]
    head = f"POST /api/{PUBLISH} HTTP/1.1\r\nHost: localhost\r\nAuthorization: {api.login['Authorization']}\r\n"
    with ExitStack() as stack:
        for status in (b"100", b"100", b"503"):
            client = stack.enter_context(socket.create_connection(node.http.removeprefix("http://").split(":"), TIMEOUT))
            client.sendall(f"{head}Content-Length: 2000000\r\nExpect: 100-continue\r\n\r\n".encode())
            assert client.recv(100).split()[1] == status
        assert api.post(PUBLISH, routing_key="", payload="") == {"routed": False}


def test_route_follows_exchanges_and_headers_and_publishes_nothing(node, api):
    for queue in "ab":
        fill_in_transaction(node, queue)
    api.post("bindings/%2F/e/amq.topic/q/a", routing_key="order.*")
    api.post("bindings/%2F/e/amq.topic/e/amq.headers", routing_key="#")
    api.post("bindings/%2F/e/amq.headers/q/b", arguments={"size": 3})
    for key, headers, queues in [("order.new", {"size": 3}, ["a", "b"]), ("x", {"CC": ["order.old"]}, ["a"]), ("x", {"size": 4}, [])]:
        assert api.post("exchanges/%2F/amq.topic/route", routing_key=key, headers=headers) == {"queues": queues}
    assert numbers(api, "a") == []


def test_get_settles_as_asked_and_looking_is_no_failed_delivery(node, api):
    fill_in_transaction(node, "dead")
    fill_in_transaction(node, "q", 3, DIES | {"x-queue-type": "quorum", "x-delivery-limit": 0})
    for mode, redelivered in [("ack_requeue_true", False), ("reject_requeue_true", True)]:
        got = api.post("queues/%2F/q/get", count=2, ackmode=mode)
        assert [(it["payload"], it["message_count"], it["redelivered"]) for it in got] == [("0", 2, redelivered), ("1", 1, redelivered)]
    api.post("queues/%2F/q/get", ackmode="ack_requeue_false")
    api.post("queues/%2F/q/get", ackmode="reject_requeue_false")
    assert (numbers(api, "q"), numbers(api, "dead")) == ([2], [1])


def test_answers_are_bounded_and_what_they_lack_stays(node, api):
    fill_in_transaction(node, "q", 2, size=9 << 20)
    assert "truncate" in api.refused(400, "POST", "queues/%2F/q/get", ackmode="ack_requeue_false")
    assert numbers(api, "q") == [0, 1]
    assert len(api.post("queues/%2F/q/get", ackmode="ack_requeue_false", count=2, truncate=8 << 20)) == 1
    assert numbers(api, "q") == [1]


def test_browse_leaves_messages_and_queues_as_they_are(node, api):
    fill_in_transaction(node, "q", 5)
    assert numbers(api, "q", selector="n > 2") == [3, 4]
    got = api.post("queues/%2F/q/get", count=9, ackmode="ack_requeue_false")
    assert [it["redelivered"] for it in got] == [False] * 5
    fill_in_transaction(node, "fragile", 1, auto_delete=True)
    assert numbers(api, "fragile") == [0]
    fragile = node.queue("fragile")
    assert (fragile["messages"], fragile["message_stats"]["deliver_get"]) == (1, 0)


def test_a_move_keeps_the_order_of_messages_from_the_disk(node, api):
    fill_in_transaction(node, "a", 3000, size=8000)
    fill_in_transaction(node, "b")
    node.restart(signal.SIGTERM)
    assert api.post("queues/%2F/a/move", destination="b", selector="n >= 2990", count=2) == report(2)
    assert api.post("queues/%2F/a/move", destination="b") == report(2998)
    assert (numbers(api, "a"), numbers(api, "b")) == ([], [2990, 2991, *range(2990), *range(2992, 3000)])
    until(lambda: 'name="a" destination="b" messages=2998' in node.log(), "the line in the audit trail")


@pytest.mark.parametrize("limit", [{"max-length": 3}, {"max-length": 3, "overflow": "reject-publish"}, {"max-length-bytes": 3500}])
def test_a_move_stops_before_a_full_queue_drops_anything(node, api, limit):
    fill_in_transaction(node, "a", 5, size=1000)
    fill_in_transaction(node, "b", 1, size=1000)
    api.put("policies/%2F/short", pattern="^b$", definition=limit)
    assert api.post("queues/%2F/a/move", destination="b") == report(2, stopped="queue 'b' is full")
    assert (numbers(api, "a"), numbers(api, "b")) == ([2, 3, 4], [0, 0, 1])


def test_a_crash_during_a_move_loses_nothing(node, api):
    def move():
        with suppress(OSError, HTTPException):
            api.post("queues/%2F/a/move", destination="b")

    fill_in_transaction(node, "a", 5000)
    fill_in_transaction(node, "b")
    mover = threading.Thread(target=move)
    mover.start()
    until(lambda: node.queue("b")["messages"] > 500, "the second batch", pause=0.001)
    node.restart(signal.SIGKILL)
    mover.join()
    assert {*numbers(api, "a"), *numbers(api, "b")} == set(range(5000))


def test_retry_sends_each_dead_letter_to_its_own_queue(node, api):
    fill_in_transaction(node, "dead", 1)
    for queue in ("a", "gone", "b"):
        fill_in_transaction(node, queue, 2, DIES)
        api.post(f"queues/%2F/{queue}/get", count=2, ackmode="reject_requeue_false")
    api.delete("queues/%2F/gone")
    reasons = {"the message is not a dead letter": 1, "there is no queue 'gone'": 2}
    assert api.post("queues/%2F/dead/retry") == report(4, skipped=3) | {"skip_reasons": reasons}
    assert [numbers(api, queue) for queue in ("a", "b", "dead")] == [[0, 1], [0, 1], [0, 0, 1]]
    assert api.post("queues/%2F/a/browse")[0]["properties"]["headers"]["x-death"][0]["count"] == 1


def test_a_dead_letter_that_dies_again_is_retried_once(node, api):
    fill_in_transaction(node, "dead")
    fill_in_transaction(node, "q", 1200, DIES | {"x-message-ttl": 1})
    for selector, moved in [("", 1200), ("n < 600", 600)]:
        until(lambda: node.queue("dead")["messages_ready"] == 1200, "the death of all")
        assert api.post("queues/%2F/dead/retry", selector=selector)["moved"] == moved


def test_each_request_needs_a_login_its_tag_its_permissions_and_this_site(node, api):
    fill_in_transaction(node, "a", 3)
    fill_in_transaction(node, "b")
    lacking = {"read": api.add_user("writer", read=""), "write": api.add_user("reader", write="")}
    watcher, allowed = api.add_user("watcher", tags=""), api.add_user("worker", configure="", read="^a$", write="^amq.default$")
    for path, body, rights in [
        (PUBLISH, {"routing_key": "b", "payload": "7"}, ["write"]),
        ("exchanges/%2F/amq.default/route", {}, ["write"]),
        ("queues/%2F/a/get", {"ackmode": "ack_requeue_false"}, ["read"]),
        ("queues/%2F/a/browse", {}, ["read"]),
        ("queues/%2F/a/move", {"destination": "b", "count": 1}, ["read", "write"]),
        ("queues/%2F/a/retry", {}, ["read", "write"]),
    ]:
        for right in rights:
            assert f"{right} access" in lacking[right].refused(403, "POST", path, **body)
        assert "tags" in watcher.refused(403, "POST", path, **body)
        assert Client(node, None).request("POST", path, body)[0] == 401
        assert api.request("POST", path, body, {"Origin": "https://page.example"})[0] == 403
        assert api.request("GET", path)[0] == 405
        allowed.post(path, **body)
    assert (numbers(api, "a"), numbers(api, "b")) == ([2], [7, 1])


def test_topic_permissions_limits_and_owners_hold(node, api):
    user = api.add_user("ann")
    api.put("topic-permissions/%2F/ann", exchange="amq.topic", write="^own", read="")
    hidden = {"headers": {"BCC": ["other"]}}
    assert "'other'" in user.refused(403, "POST", "exchanges/%2F/amq.topic/publish", routing_key="own", payload="", properties=hidden)
    fill_in_transaction(node, "private", 1, exclusive=True)
    assert "exclusive" in user.refused(400, "POST", "queues/%2F/private/browse")
    assert "exclusive" in user.refused(400, "DELETE", "queues/%2F/private/contents")
    fill_in_transaction(node, "a", 2)
    api.put("vhost-limits/%2F/max-bytes", value=1)
    assert "bytes" in user.refused(400, "POST", PUBLISH, routing_key="a", payload="")
    assert "bytes" in user.post("queues/%2F/a/move", destination="private")["stopped"]
    assert numbers(api, "a") == [0, 1]
