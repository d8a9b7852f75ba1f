"""Delayed messages and retries on a single broker."""

import datetime
import itertools
import re
import signal
import time
from types import SimpleNamespace

import pika
import pytest

from support.client import Client
from support.delays import DELAY, HOUR, TIME, bodies, burst_into_limited_queues, now, receive, send
from support.messages import pages, transfer
from support.qpid_clients import Qpid
from support.raw import Raw
from support.steps import Inbox, channel_refused, depth, get_bodies, get_one, is_empty, wait_depth
from support.waiting import until


def delayed(node, queue):
    return node.queue(queue)["messages_delayed"]


def test_messages_arrive_in_the_order_of_their_times(node, queue):
    channel, start = node.channel(confirms=False), now()
    channel.tx_select()
    send(channel, queue, "past", {TIME: 5, DELAY: HOUR})
    send(channel, queue, "negative", {DELAY: -1})
    send(channel, queue, "second".ljust(300_000), {TIME: start + 1100})
    send(channel, queue, "first", {TIME: start + 1000}, delivery_mode=1, expiration="900")
    channel.tx_commit()
    assert bodies(node.channel(), queue, 4) == ["past", "negative", "first", "second"]


def test_waiting_messages_are_reported_limited_and_purged(node):
    api, channel = Client(node), node.channel()
    channel.queue_declare("q", durable=True, arguments={"x-max-delayed": 5})
    api.put("operator-policies/%2F/cap", pattern="", definition={"max-delayed": 2})
    seconds = now() // 1000 + 600
    send(channel, "q", "", {TIME: datetime.datetime.fromtimestamp(seconds, datetime.UTC)})
    api.post("exchanges/%2F/amq.default/publish", routing_key="q", payload="", properties={"headers": {DELAY: HOUR}})
    with pytest.raises(pika.exceptions.NackError):
        send(channel, "q", "", {DELAY: HOUR})
    report = node.queue("q")
    assert [report[key] for key in ("messages", "messages_dlx", "messages_delayed", "next_delivery_at")] == [0, 0, 2, seconds * 1000]
    assert depth(channel, "q") == 0
    with channel_refused(406):
        node.channel().queue_delete("q", if_empty=True)
    assert channel.queue_purge("q").method.message_count == 2
    node.restart(signal.SIGKILL)
    assert (delayed(node, "q"), node.queue("q")["next_delivery_at"]) == (0, None)


def test_invalid_headers_and_arguments_are_refused(node, queue):
    for name, value in [(DELAY, "5"), (DELAY, 11 * 8760 * HOUR), (TIME, 2**62), (TIME, True)]:
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match=name):
            send(node.channel(), queue, "", {name: value})
    for arguments in [{"x-delayed-retry-jitter": 101}, {"x-delayed-retry-type": "some"}, {"x-delayed-retry-min": 1, "x-group-key": "g"}]:
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match=next(iter(arguments))):
            node.channel().queue_declare("invalid", arguments=arguments)


def test_a_dead_letter_is_not_delayed_again(node, queue):
    channel = node.channel()
    channel.queue_declare("q", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue})
    send(channel, "q", "", {DELAY: 300})
    channel.basic_reject(get_one(channel, "q", auto_ack=False).method.delivery_tag, requeue=False)
    assert depth(channel, queue) == 1


def test_a_restart_keeps_due_times_and_flags_only_what_was_due(node, how):
    channel = node.channel()
    channel.queue_declare("q", durable=True, arguments={"x-delayed-retry-min": HOUR})
    send(channel, "q", "retried")
    channel.basic_nack(channel.basic_get("q")[0].delivery_tag)
    send(channel, "q", "transient", {DELAY: 50}, delivery_mode=1)
    send(channel, "q", "due", {DELAY: 50})
    wait_depth(channel, "q", 2)
    due = now() + 2000
    send(channel, "q", "waiting", {TIME: due})
    node.restart(how)
    was_waiting = now() < due
    first, second = receive(node.channel(), "q", 2)
    assert (first, second[0]) == (("due", how == signal.SIGKILL), "waiting")
    assert not (was_waiting and second[1])
    assert delayed(node, "q") == 1


def test_retries_back_off_until_the_delivery_limit(make_node):
    definition = "{delayed-retry-min: 50, delayed-retry-multiplier: 3, delivery-limit: 3}"
    node = make_node(f"policies: [{{name: retry, pattern: q, definition: {definition}}}]\n").start()
    channel, times = node.channel(), []
    channel.queue_declare("q", durable=True, arguments={"x-queue-type": "quorum"})
    send(channel, "q", "")
    for method, properties, _ in itertools.islice(channel.consume("q", inactivity_timeout=30), 4):
        assert (properties.headers or {}).get("x-delivery-count", 0) == len(times)
        times.append(now())
        channel.basic_nack(method.delivery_tag)
    assert all(after - before >= delay for (before, after), delay in zip(itertools.pairwise(times), [50, 150, 450], strict=True))
    until(lambda: node.queue("q")["message_stats"]["exhausted"] == 1)


def test_the_retry_type_selects_the_failures_that_wait(node):
    for kind, ready in {"all": [], "failed": ["nack"], "returned": ["reject"], "disabled": ["reject", "nack"]}.items():
        channel = node.channel()
        channel.queue_declare(kind, arguments={"x-delayed-retry-min": HOUR, "x-delayed-retry-type": kind})
        for body in ("reject", "nack", "close"):
            send(channel, kind, body)
            channel.basic_get(kind)
        channel.basic_reject(1)
        channel.basic_nack(2)
        channel.close()
        assert delayed(node, kind) == 2 - len(ready)
        assert bodies(node.channel(), kind, len(ready) + 1) == [*ready, "close"]


def test_delayed_messages_cannot_raise_the_memory_alarm(make_node):
    node = make_node("memory: {page_out_above: 16 MiB, stop_publishers_above: 32 MiB, spill_transient: false}\n").start()
    channel = node.channel()
    for _ in range(2):
        channel.queue_declare("q")
        with pytest.raises(pika.exceptions.NackError):
            for _ in range(20):
                send(channel, "q", "x" * 2**20, {DELAY: HOUR})
        assert delayed(node, "q") > 3
        send(channel, "q", "not delayed")
        channel.queue_delete("q")


@pytest.mark.extended
def test_a_prepared_branch_of_amqp_0_10_keeps_its_delay(node, queue, how):
    client = Qpid(node.port)
    assert client.put("invalid", queue, "", True, {DELAY: "soon"}) == {"error": 542}
    client.start("s", "x")
    client.put("s", queue, "", True, {DELAY: HOUR})
    client.end("s", "x")
    client.prepare("s", "x")
    client.close()
    node.restart(how)
    client = Qpid(node.port)
    client.commit("s", "x")
    client.close()
    assert delayed(node, queue) == 1
    assert is_empty(node.channel(), queue)


@pytest.mark.long
@pytest.mark.parametrize("durable", [False, True])
def test_lateness_at_10_000_messages_per_second(node, durable):
    """The messages are published in advance and read from the socket directly, because pika is too slow for this rate."""
    count, channel, mark = 50_000, node.channel(confirms=False), b"due at "
    channel.queue_declare("q", durable=durable)
    first = now() + 20_000
    for number in range(count):
        due = first + number * 7919 % count // 10
        send(channel, "q", f"{mark.decode()}{due}".ljust(100), {TIME: due})
    assert depth(channel, "q") == 0, "publishing took too long"
    lateness, rest = [], b""
    with Raw.open(SimpleNamespace(host="127.0.0.1", port=node.port, user="guest", password="guest", vhost="/"), timeout=60) as raw:
        raw.open_channel()
        raw.call(1, pika.spec.Basic.Consume(queue="q", no_ack=True), pika.spec.Basic.ConsumeOk)
        while len(lateness) < count:
            data, arrived = raw.sock.recv(1 << 20), time.time() * 1000
            assert data, "the connection was closed"
            *parts, rest = re.split(mark + rb"(\d+) ", rest + data)
            lateness += [arrived - int(due) for due in parts[1::2]]
    lateness.sort()
    print(f"lateness in ms: least {lateness[0]:.1f}, median {lateness[count // 2]:.1f}, p99 {lateness[count * 99 // 100]:.1f}")
    assert lateness[0] >= 0
    assert lateness[count // 2] < 100


def test_cancelled_and_delivered_messages_stay_so_after_a_restart(node, how):
    api, channel, path, start = Client(node), node.channel(), "queues/%2F/q", now() + 2 * HOUR
    channel.queue_declare("q", durable=True, arguments={"x-delayed-retry-min": HOUR})
    send(channel, "q", "retried")
    channel.basic_nack(channel.basic_get("q")[0].delivery_tag)
    send(channel, "q", "ready")
    for number in range(6):
        send(channel, "q", number, {TIME: start + number})

    def waiting():
        return [item for page in pages(api, f"{path}/browse", paged=True, state="delayed", count=2) for item in page["items"]]

    retry, *others = waiting()
    assert (retry["payload"], retry["failures"]) == ("retried", 1)
    assert [(it["due_at"] - start, it["failures"]) for it in others] == [(number, 0) for number in range(6)]
    for action, fields in [("discard", {"due_before": start}), ("discard", {"state": "unacknowledged"}), ("retry", {"state": "delayed"})]:
        assert "state" in api.refused(400, "POST", f"{path}/{action}", **fields)
    assert transfer(api, f"{path}/discard", state="delayed", due_after=start + 1, due_before=start + 4) == 3
    assert transfer(api, f"{path}/deliver", ids=[retry["id"], others[1]["id"], others[5]["id"]]) == 2
    node.restart(how)
    assert [it["payload"] for it in waiting()] == ["0", "4"]
    assert transfer(api, f"{path}/discard", state="delayed") == 2
    assert get_bodies(node.channel(), "q", 3) == [b"ready", b"retried", b"5"]


def test_delayed_messages_count_towards_the_quota_of_their_virtual_host(node, queue):
    Client(node).put("vhost-limits/%2F/max-bytes", value=100_000)
    channel = node.channel()
    with pytest.raises(pika.exceptions.AMQPChannelError):
        for _ in range(300):
            send(channel, queue, "x" * 50_000, {DELAY: HOUR})
    assert delayed(node, queue) == 2


@pytest.mark.parametrize("limit", [{"x-max-length": 1}, {"x-max-length-bytes": 7}])
def test_a_full_queue_refuses_delayed_publishes(node, limit):
    channel = node.channel()
    channel.queue_declare("q", durable=True, arguments={"x-overflow": "reject-publish", **limit})
    for headers in [{DELAY: HOUR}, {DELAY: HOUR}, None]:
        send(channel, "q", "body", headers)
    with pytest.raises(pika.exceptions.NackError):
        send(channel, "q", "body", {DELAY: HOUR})
    get_one(channel, "q")
    send(channel, "q", "body", {DELAY: HOUR})
    assert delayed(node, "q") == 3


def test_a_waiting_consumer_receives_a_message_that_is_delivered_early(node, queue):
    send(node.channel(), queue, "early", {DELAY: HOUR})
    inbox = Inbox(node.channel(), queue)
    assert transfer(Client(node), f"queues/%2F/{queue}/deliver", include_scheduled=True) == 1
    assert inbox.wait(1) == [b"early"]


@pytest.mark.parametrize("limit", [{"x-max-length": 3}, {"x-max-length-bytes": 3500}])
def test_an_early_delivery_keeps_the_order_of_due_times_and_displaces_nothing(node, limit):
    channel = node.channel()
    channel.queue_declare("q", durable=True, arguments=limit)
    for hours in [0, 4, 2, 3, 1]:
        send(channel, "q", str(hours).ljust(1000), {DELAY: hours * HOUR})
    report = Client(node).post("queues/%2F/q/deliver", include_scheduled=True)
    assert report["moved"] == 2 and "is full" in report["stopped"]
    node.restart(signal.SIGKILL)
    assert (bodies(node.channel(), "q", 3), delayed(node, "q")) == (["0", "1", "2"], 2)


def test_limits_do_not_drop_due_messages_that_a_consumer_waits_for(node):
    burst_into_limited_queues(node.channel())
