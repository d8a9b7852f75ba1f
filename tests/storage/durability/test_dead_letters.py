"""Dead letters are not lost to a full or missing target, to the order of the startup, or to the search for cycles."""

import json
import re
import signal
import time
import urllib.request
from pathlib import Path

import pika
import pytest

from support.client import Client
from support.metrics import samples
from support.node import after
from support.publishing import PERSISTENT, publish_numbers
from support.steps import Inbox, channel_refused, depth, get_bodies, get_one, wait_depth
from support.waiting import until

TO_DUE = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "due"}
AT_LEAST_ONCE = {"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once", **TO_DUE}


def kept(node, count):
    until(lambda: node.queue("wait")["messages_dlx"] == count, f"{count} kept dead letters")


@pytest.mark.parametrize("given", ["argument", "policy"])
def test_at_least_once_dead_letters_wait_for_a_full_target(node, given):
    channel, arguments = node.channel(), AT_LEAST_ONCE | {"x-message-ttl": 0}
    if given == "policy":
        node.put("/api/policies/%2F/safe", {"pattern": "wait", "definition": {"dead-letter-strategy": arguments.pop("x-dead-letter-strategy")}})
    channel.queue_declare("due", durable=True, arguments={"x-overflow": "reject-publish", "x-max-length": 10})
    channel.queue_declare("wait", durable=True, arguments=arguments)
    bodies = publish_numbers(channel, "wait", range(100))
    kept(node, 90)
    assert sorted(get_bodies(channel, "due", 100)) == sorted(bodies)
    kept(node, 0)


def test_at_least_once_dead_letters_wait_for_a_missing_target_and_count_for_the_limit(node, how):
    channel = node.channel()
    channel.queue_declare("wait", durable=True, arguments=AT_LEAST_ONCE | {"x-message-ttl": 1, "x-max-length": 20})
    bodies = publish_numbers(channel, "wait", range(20))
    kept(node, 20)
    with pytest.raises(pika.exceptions.NackError):
        publish_numbers(channel, "wait", range(1))
    for condition in ("if-drained", "if_drained"):
        assert "has 20 messages" in Client(node).refused(400, "DELETE", f"queues/%2F/wait?{condition}=true")
    with channel_refused(406):
        node.channel().queue_delete("wait", if_empty=True)
    until(lambda: "a dead letter stays in its queue" in node.log())
    node.restart(how)
    channel = node.channel()
    channel.queue_declare("due", durable=True)
    assert sorted(get_bodies(channel, "due", 20)) == sorted(bodies)


def test_an_unused_queue_with_a_waiting_dead_letter_stops_no_timer(node):
    channel = node.channel()
    channel.queue_declare("wait", durable=True, arguments=AT_LEAST_ONCE | {"x-message-ttl": 0})
    bodies = publish_numbers(channel, "wait", range(1))
    kept(node, 1)
    node.put("/api/policies/%2F/unused", {"pattern": "wait", "definition": {"expires": 1}})
    channel.queue_declare("ticks")
    channel.queue_declare("clock", arguments=TO_DUE | {"x-message-ttl": 200, "x-dead-letter-routing-key": "ticks"})
    channel.basic_publish("", "clock", b"tick")
    assert get_one(channel, "ticks").body == b"tick"
    channel.queue_declare("due", durable=True)
    assert get_bodies(channel, "due", 1) == bodies
    until(lambda: "wait" not in [queue["name"] for queue in Client(node).get("queues")], "the deletion")


@pytest.mark.parametrize(("count", "size"), [(2500, 0), (12, 1_000_000)])
def test_waiting_dead_letters_do_not_hold_up_fresh_messages(node, count, size):
    channel = node.channel(confirms=False)
    channel.queue_declare("wait", durable=True, arguments=AT_LEAST_ONCE)
    bodies = publish_numbers(channel, "wait", range(count), size, pika.BasicProperties(delivery_mode=2, expiration="1"))
    kept(node, count)
    channel.basic_publish("", "wait", b"fresh")
    assert Inbox(channel, "wait", auto_ack=True).wait(1) == [b"fresh"]
    channel.queue_declare("due", durable=True)
    kept(node, 0)
    assert sorted(Inbox(channel, "due", auto_ack=True).wait(count)) == sorted(bodies)


def test_waiting_dead_letters_outlast_the_replacement_of_their_policy(node):
    api = Client(node)

    def set_policy():
        api.put("policies/%2F/safe", pattern="wait", definition={name[2:]: value for name, value in TO_DUE.items()})

    channel = node.channel()
    set_policy()
    channel.queue_declare("wait", durable=True, arguments={"x-dead-letter-strategy": "at-least-once", "x-message-ttl": 0})
    bodies = publish_numbers(channel, "wait", range(3))
    kept(node, 3)
    api.delete("policies/%2F/safe")
    # A message that expires in a second queue shows that the longest pause between attempts has passed.
    channel.queue_declare("due", durable=True)
    channel.queue_declare("clock", arguments={"x-message-ttl": 1500, **TO_DUE})
    channel.basic_publish("", "clock", b"tick")
    assert get_one(channel, "due").body == b"tick"
    set_policy()
    assert sorted(get_bodies(channel, "due", 3)) == bodies


def test_a_target_that_has_taken_a_letter_does_not_get_it_again(node):
    channel = node.channel()
    channel.queue_declare("wait", durable=True, arguments=AT_LEAST_ONCE | {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
    for name, arguments in (("open", {}), ("full", {"x-max-length": 1, "x-overflow": "reject-publish"})):
        channel.queue_declare(name, durable=True, arguments=arguments)
        channel.queue_bind(name, "amq.fanout")
    bodies = publish_numbers(channel, "wait", range(5))
    assert sorted(get_bodies(channel, "full", 5)) == bodies
    kept(node, 0)
    assert depth(channel, "open") == 5


def test_a_queue_that_drops_its_dead_letters_is_not_given_for_one_that_keeps_them(node):
    node.channel().queue_declare("wait", durable=True, arguments=TO_DUE)
    with channel_refused(406):
        node.channel().queue_declare("wait", durable=True, arguments=TO_DUE | {"x-dead-letter-strategy": "at-least-once"})


@pytest.mark.parametrize("brings", ["an exchange", "a policy", "a fault first"])
def test_nothing_expires_before_the_definitions_are_applied(make_node, tmp_path, brings):
    file, by_policy = tmp_path / "definitions.json", brings == "a policy"
    definitions = {
        "exchanges": [{"vhost": "/", "name": "dlx", "type": "fanout", "durable": False}],
        "queues": [
            {"vhost": "/", "name": "dead"},
            {"vhost": "/", "name": "work", "arguments": {} if by_policy else {"x-dead-letter-exchange": "dlx"}},
        ],
        "bindings": [{"vhost": "/", "source": "dlx", "destination": "dead"}],
    }
    file.write_text(json.dumps(definitions))
    node = make_node(f"definitions: {file}\nusers: [{{name: guest, password: guest}}]\n").start()
    channel = node.channel(confirms=False)
    channel.tx_select()
    for _ in range(1500):
        channel.basic_publish("", "work", b"job", pika.BasicProperties(delivery_mode=2, expiration="3000"))
    channel.tx_commit()
    expiry = time.time() + 3
    node.terminate()
    if by_policy:
        definitions["policies"] = [{"vhost": "/", "name": "p", "pattern": "work", "definition": {"dead-letter-exchange": "dlx"}}]
    after(expiry)
    if brings == "a fault first":
        file.write_text(json.dumps(definitions | {"permissions": [{"vhost": "/", "user": "nobody", "configure": "", "write": "", "read": ""}]}))
        node.spawn()
        assert node.ended() == 2
    file.write_text(json.dumps(definitions))
    wait_depth(node.start().channel(), "dead", 1500)


def test_a_publish_breaks_a_cycle(node):
    channel = node.channel()
    channel.queue_declare("work")
    for name, target in (("wait-2", "wait-1"), ("wait-1", "work")):
        channel.queue_declare(name, arguments={"x-message-ttl": 10, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": target})
    properties = None
    for _ in range(5):
        channel.basic_publish("", "wait-2", b"job", properties)
        properties = get_one(channel, "work").properties
    assert [death["count"] for death in properties.headers["x-death"]] == [5, 5]


@pytest.mark.parametrize(
    ("target", "cause"), [("lonely", "would create a dead-letter cycle"), ("nowhere", "routes it to no queue")]
)
def test_a_dropped_dead_letter_is_logged_with_its_queue(node, target, cause):
    channel = node.channel()
    channel.queue_declare("lonely", arguments={"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": target})
    channel.basic_publish("", "lonely", b"job")
    until(lambda: any(cause in line and 'queue="lonely"' in line for line in node.log().splitlines()))


def test_a_dead_letter_for_many_queues_is_stored_once(node):
    channel = node.channel()
    for number in range(40):
        channel.queue_declare(f"q{number}", durable=True)
        channel.queue_bind(f"q{number}", "amq.fanout")
    channel.queue_declare("delay", durable=True, arguments={"x-message-ttl": 200, "x-dead-letter-exchange": "amq.fanout"})
    for _ in range(4):
        channel.basic_publish("", "delay", b"x" * 500_000, PERSISTENT)
    wait_depth(channel, "q39", 4)
    channel.queue_declare("barrier", durable=True)
    with urllib.request.urlopen(node.http + "/metrics") as answer:
        [written] = [float(line.split()[1]) for line in answer if line.startswith(b"fairlead_journal_written_bytes_total ")]
    assert written < 8_000_000
    node.restart(signal.SIGKILL)
    assert get_bodies(node.channel(), "q17", 4) == [b"x" * 500_000] * 4


@pytest.mark.parametrize("outcome", ["rejected", "delivery_limit"])
def test_a_waiting_dead_letter_is_not_delivered_again_after_a_restart(node, how, outcome):
    channel = node.channel()
    channel.queue_declare("wait", durable=True, arguments=AT_LEAST_ONCE | {"x-delivery-limit": 0})
    publish_numbers(channel, "wait", range(1))
    channel.basic_reject(channel.basic_get("wait")[0].delivery_tag, requeue=outcome != "rejected")
    kept(node, 1)
    # Its confirm shows that the earlier records are on disk.
    channel.basic_publish("", "wait", b"fresh", PERSISTENT)

    node.restart(how)

    channel = node.channel()
    assert get_one(channel, "wait").body == b"fresh"
    channel.queue_declare("due", durable=True)
    assert [death["reason"] for death in get_one(channel, "due").properties.headers["x-death"]] == [outcome]


def test_displaced_messages_that_wait_stay_dead_letters_after_a_restart(node, how):
    channel = node.channel()
    channel.queue_declare("wait", durable=True, arguments=AT_LEAST_ONCE | {"x-overflow": "drop-head", "x-max-length": 2})
    bodies = publish_numbers(channel, "wait", range(5))
    kept(node, 3)
    assert get_bodies(channel, "wait", 2) == bodies[3:]
    # Its reply shows that the earlier records are on disk.
    channel.queue_declare("other", durable=True)

    node.restart(how)

    channel = node.channel()
    channel.queue_declare("due", durable=True)
    assert sorted(get_bodies(channel, "due", 3)) == bodies[:3]


def test_a_queue_that_is_deleted_after_a_rejection_still_sends_the_letters_that_were_only_on_disk(make_node):
    node = make_node("memory: {page_out_above: 1 MiB}").start()
    channel = node.channel()
    channel.queue_declare("due", durable=True)
    channel.queue_declare("wait", durable=True, auto_delete=True, arguments=TO_DUE)
    bodies = publish_numbers(channel, "wait", range(200), 100_000)
    worker = node.channel()
    Inbox(worker, "wait").wait(len(bodies))

    worker.basic_nack(len(bodies), multiple=True, requeue=False)
    worker.close()

    assert Inbox(channel, "due", auto_ack=True).wait(len(bodies)) == bodies
    until(lambda: samples(node, "queues_bequeathing")[0][1] == 0, "the end of the deleted queue")


@pytest.mark.parametrize("size", [5000, 1_500_000])
def test_a_dead_letter_shares_the_stored_body_of_its_original(node, how, size):
    channel = node.channel()
    channel.queue_declare("due", durable=True)
    channel.queue_declare("wait", durable=True, arguments=TO_DUE)
    bodies = publish_numbers(channel, "wait", range(4), size)
    before = samples(node, "journal_written_bytes_total")[0][1]
    Inbox(channel, "wait").wait(len(bodies))
    channel.basic_nack(len(bodies), multiple=True, requeue=False)
    wait_depth(channel, "due", len(bodies))
    channel.queue_delete("wait")
    assert samples(node, "journal_written_bytes_total")[0][1] - before < 100_000

    node.restart(how)

    assert Inbox(node.channel(), "due").wait(len(bodies)) == bodies


def test_a_queue_that_is_deleted_on_a_full_disk_sends_its_letters_after_a_restart(node, how):
    channel = node.channel()
    channel.queue_declare("due", durable=True)
    channel.queue_declare("wait", durable=True, arguments=TO_DUE)
    bodies = publish_numbers(channel, "wait", range(5), 100)
    node.configure("journal: {keep_free: 1 TiB, stop_publishers_below: 1 TiB}")
    node.restart(signal.SIGTERM)
    worker = node.channel()
    Inbox(worker, "wait").wait(len(bodies))
    worker.basic_nack(len(bodies), multiple=True, requeue=False)
    until(lambda: node.queue("wait")["messages_dlx"] == len(bodies), "the letters wait for disk space")

    worker.queue_delete("wait")
    node.configure(None)
    node.restart(how)

    assert Inbox(node.channel(), "due").wait(len(bodies)) == bodies


@pytest.mark.memory_limit(None, reason="the code of a debug build alone is as large as this test's limit, so the test subtracts it")
def test_rejections_stop_with_the_deliveries_before_their_letters_fill_the_memory(make_node):
    node = make_node("memory: {limit: 64 MiB}").start()
    channel, count = node.channel(confirms=False), 70_000
    channel.queue_declare("wait", durable=True, arguments=AT_LEAST_ONCE)
    publish_numbers(channel, "wait", range(count))
    channel.basic_qos(prefetch_count=1000)
    channel.basic_consume("wait", lambda _, method, *__: channel.basic_reject(method.delivery_tag, requeue=False))

    def has(condition):
        channel.connection.process_data_events(0.05)
        return condition(node.queue("wait"))

    until(lambda: has(lambda it: it["messages_dlx"] > 49_000 and it["messages_unacknowledged"] == 0), "the limit")
    assert node.queue("wait")["messages_ready"] > 0

    node.channel().queue_declare("due", durable=True)
    until(lambda: has(lambda _: node.queue("due")["messages"] == count), "all letters")
    kibibytes = dict(re.findall(r"(\w+):\s+(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text()))
    assert int(kibibytes["VmHWM"]) - int(kibibytes["RssFile"]) < 64 << 10
