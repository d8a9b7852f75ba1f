"""Finding and repairing messages: ids, filters, typed headers, summary, discard and edit."""

import re
import signal
import subprocess
import threading
import time
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path

import pika
import pytest

from support.messages import browse, download, numbers, pages, transfer
from support.node import binary
from support.publishing import fill
from support.steps import depth, wait_depth
from support.waiting import TIMEOUT, until

PUBLISH = "exchanges/%2F/amq.default/publish"
DIES = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
VALUES = {"void": None, "bool": True, "i8": -1, "u8": 255, "i16": -300, "u16": 65535, "i32": -70000, "u32": 2**32 - 1}
VALUES |= {"i64": "9007199254740993", "f32": 0.1, "f64": "NaN", "decimal": "-0.050", "timestamp": "99", "string": "ä", "bytes": "/wA="}
VALUES |= {"array": [{"type": "decimal", "value": "1.50"}], "table": {"a": {"type": "u8", "value": 1}}}
TYPED = {kind: {"type": kind, "value": value} for kind, value in VALUES.items()}


@pytest.fixture(scope="session")
def configuration():
    return "memory: {queue: 64 KiB}\n"


def reject(api, path, count=1):
    api.post(f"{path}/get", count=count, ackmode="reject_requeue_false")


def test_dead_letters_are_counted_filtered_and_retried_by_their_latest_death(node, api):
    dead, a, b = fill(node, "dead", 1), fill(node, "a", 3, **DIES), fill(node, "b", 2, **DIES, **{"x-max-length": 2})
    reject(api, a, 3)
    api.post(PUBLISH, routing_key="b", payload="2")
    wait_depth(node.channel(), "dead", 5)
    groups = [(it["died_in"], it["reason"], it["count"]) for it in api.post(f"{dead}/summary")["groups"]]
    assert groups == [(None, None, 1), ("a", "rejected", 3), ("b", "maxlen", 1)]
    assert numbers(api, dead, selector="\"x-first-death-reason\" = 'rejected'") == [0, 1, 2]
    assert numbers(api, dead, routing_key="dead", body_contains="2") == [2]
    assert numbers(api, dead, routing_key="a") == []
    stopped = api.post(f"{dead}/retry", paged=True, reason="maxlen")
    assert (stopped["moved"], stopped["stopped"]) == (0, "queue 'b' is full")
    assert transfer(api, f"{b}/discard", count=1) == 1
    assert transfer(api, f"{dead}/retry", reason="maxlen", after=stopped["next"]) == 1
    assert transfer(api, f"{dead}/retry", died_in="a") == 3
    assert [numbers(api, it) for it in (dead, a, b)] == [[0], [0, 1, 2], [2, 0]]


def test_an_edit_changes_only_what_it_names(node, api):
    dead, work = fill(node, "dead"), fill(node, "work", **DIES)
    properties = {"headers": TYPED, "message_id": "m", "delivery_mode": 2}
    api.post(PUBLISH, routing_key="work", payload="wrong", typed=True, properties=properties)
    assert browse(api, work, typed=True)[0]["properties"] == properties
    reject(api, work)
    [old] = until(lambda: browse(api, dead, typed=True))
    changes = {"id": old["id"], "payload": "right", "typed": True, "headers": {"i8": TYPED["bytes"]}, "remove_headers": ["u8"]}
    assert api.post(f"{dead}/edit", **changes) == {"destination": "work"}
    api.refused(404, "POST", f"{dead}/edit", **changes)
    old["properties"]["headers"] |= {"i8": TYPED["bytes"], "x-edited-by": {"type": "string", "value": "guest"}}
    del old["properties"]["headers"]["u8"]
    [new] = api.post(f"{work}/get", count=9, typed=True, ackmode="ack_requeue_false")
    assert (new["payload"], new["properties"], browse(api, dead)) == ("right", old["properties"], [])
    until(lambda: "messages edited over HTTP" in node.log())


def test_a_message_of_amqp_0_10_is_edited(node, api):
    def run(tool, *arguments):
        command = [binary(), tool, "-b", f"guest/guest@127.0.0.1:{node.port}", "-a", "q", *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT, check=True).stdout

    path = fill(node, "q")
    run("send", "--content-string", "old", "-P", "kept=1", "-P", "removed=2", "--correlation-id", "c")
    [old] = browse(api, path, typed=True)
    headers = {"big": {"type": "u64", "value": str(2**64 - 1)}}
    api.post(f"{path}/edit", id=old["id"], destination="q", payload="longer", typed=True, headers=headers, remove_headers=["removed"])
    old["properties"]["headers"] |= headers | {"x-edited-by": {"type": "string", "value": "guest"}}
    del old["properties"]["headers"]["removed"]
    assert [it["properties"] for it in browse(api, path, typed=True)] == [old["properties"]]
    assert run("receive", "-m", "1").strip() == "longer"


def test_a_refused_request_leaves_the_message(node, api):
    path, _ = fill(node, "q", 1), fill(node, "full", 1, **{"x-max-length": 1})
    [message] = browse(api, path)
    for status, fields, reason in [
        (400, {}, "not a dead letter"),
        (404, {"destination": "missing"}, "missing"),
        (503, {"destination": "full"}, "is full"),
        (400, {"headers": {"x-edited-by": "other"}}, "the broker maintains"),
        (400, {"typed": True, "headers": {"a": 1}}, "'type' and 'value'"),
        (400, {"typed": True, "headers": {"a": {"type": "u8", "value": 256}}}, "fits the type u8"),
        (400, {"typed": True, "headers": {"a": {"type": "int", "value": 1}}}, "one of void"),
    ]:
        assert reason in api.refused(status, "POST", f"{path}/edit", id=message["id"], **fields)
    assert "unknown field" in api.refused(400, "POST", f"{path}/discard", id=message["id"])
    assert "offset is 2" in api.refused(400, "POST", f"{path}/body", id=message["id"], offset=2)
    assert transfer(api, f"{path}/discard", ids=[]) == 0
    blind, one = api.add_user("blind", read=""), {"id": message["id"]}
    for action, fields in {"discard": {}, "summary": {}, "body": one, "edit": one}.items():
        blind.refused(403, "POST", f"{path}/{action}", **fields)
    api.add_user("mute", write="").refused(403, "POST", f"{path}/edit", destination="q", **one)
    assert browse(api, path) == [message]


def test_unacknowledged_messages_are_shown_and_never_taken(node, api):
    path, channel = fill(node, "q", 3), node.channel()
    channel.basic_get("q")
    [held] = browse(api, path, state="unacknowledged")
    assert download(api, path, held) == b"0"
    api.refused(404, "POST", f"{path}/edit", id=held["id"], destination="q")
    assert transfer(api, f"{path}/discard") == 2
    channel.close()
    assert numbers(api, path) == [0]


@pytest.mark.parametrize("arguments", [{}, {"x-max-priority": 2}])
def test_ids_and_until_select_stored_messages(node, api, arguments):
    path, target = fill(node, "q", 1003, **arguments), fill(node, "target")
    ids = {int(it["payload"]): it["id"] for it in browse(api, path)}
    limit = api.post(f"{path}/browse", paged=True, count=0)["until"]
    fill(node, "q", 200, first=1003, **arguments)
    assert transfer(api, f"{path}/move", destination="target", ids=[ids[301], ids[2]]) == 2
    assert transfer(api, f"{path}/discard", ids=[ids[500], ids[2]]) == 1
    assert transfer(api, f"{path}/discard", until=limit) == 1000
    node.restart(signal.SIGKILL)
    assert (sorted(numbers(api, path)), numbers(api, target)) == (list(range(1003, 1203)), [2, 301])


@pytest.mark.parametrize("event", ["restart", "redeclaration"])
def test_an_old_id_never_names_another_message(node, api, event):
    path = fill(node, "q", 2)
    page = api.post(f"{path}/browse", paged=True)
    if event == "restart":
        node.restart(signal.SIGKILL)
    else:
        api.delete(path)
        fill(node, "q", 2)
    for fields in ({"ids": [page["items"][0]["id"]]}, {"after": page["next"]}, {"until": page["until"]}):
        api.refused(409, "POST", f"{path}/discard", **fields)
    assert numbers(api, path) == [0, 1]


@pytest.mark.long
def test_kills_during_100_000_retries_lose_nothing(node, api):
    dead, work = fill(node, "dead"), fill(node, "work", 100_000, **DIES)
    api.put("policies/%2F/empty", pattern="^work$", definition={"message-ttl": 1})
    wait_depth(node.channel(), "dead", 100_000)
    api.delete("policies/%2F/empty")

    def retry():
        with suppress(OSError, HTTPException):
            transfer(api, f"{dead}/retry")

    for progress in (5_000, 30_000, 55_000):
        channel, thread = node.channel(), threading.Thread(target=retry)
        thread.start()
        until(lambda channel=channel, progress=progress: depth(channel, "work") >= progress, pause=0.001)
        node.kill()
        thread.join()
        node.start()
    assert transfer(api, f"{dead}/retry") > 0, "the kills came too late"
    found = numbers(api, work)
    print(f"{len(found) - 100_000} duplicates after 3 kills")
    assert (set(found), numbers(api, dead)) == (set(range(100_000)), [])


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_searching_3_000_000_messages_adds_under_20_mb(node, api):
    def memory():
        return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[1]) * 1024

    node.configure(None)
    node.restart(signal.SIGTERM)
    path = fill(node, "q")
    options = ["-b", f"guest/guest@127.0.0.1:{node.port}", "-a", "q", "-m", "2999999", "--durable", "yes", "--content-size", "100"]
    subprocess.run([binary(), "send", *options], check=True)
    node.channel().basic_publish("", "q", b"needle", pika.BasicProperties(delivery_mode=2))
    node.restart(signal.SIGTERM)
    samples, done, began = [memory()], threading.Event(), time.monotonic()

    def sample():
        while not done.wait(0.02):
            samples.append(memory())

    threading.Thread(target=sample, daemon=True).start()
    found = pages(api, f"{path}/browse", paged=True, count=9, body_contains="needle")
    done.set()
    added = max(samples) - samples[0]
    print(f"the search took {time.monotonic() - began:.1f} s and added {added / 1e6:.1f} MB")
    assert (sum(page["scanned"] for page in found), sum(len(page["items"]) for page in found)) == (3_000_000, 1)
    assert added < 20e6
