"""A single broker whose disk hangs, or fills with messages of very different sizes."""

import json

import pika
import pytest

from support.client import Client
from support.disks import hanging_disk
from support.metrics import journal_metric
from support.publishing import PERSISTENT
from support.steps import get_bodies, get_one
from support.waiting import pump_until, until

MIB = 1 << 20


def test_small_waiting_messages_do_not_keep_consumed_large_ones(make_node, how):
    node = make_node(json.dumps({"journal": {"segment_size": "8 MiB", "spare_segments": 0}})).start()
    channel, lines = node.channel(), [b"%0100d" % number for number in range(600)]
    for queue in "files", "audit":
        channel.queue_declare(queue, durable=True)
    for first in range(0, len(lines), 3):
        channel.basic_publish("", "files", bytes(MIB), PERSISTENT)
        # The following confirms make this settlement durable. Otherwise, a kill could bring the last file back.
        get_one(channel, "files")
        for line in lines[first : first + 3]:
            channel.basic_publish("", "audit", line, PERSISTENT)
    node.restart(how)
    # The journal keeps what a start would replay, which is up to 64 MiB.
    until(lambda: journal_metric(node, "used_bytes") < 80 * MIB, "the consumed messages are gone")
    until(lambda: journal_metric(node, "live_bytes") < 200 * len(lines), "the live bytes are measured")
    assert journal_metric(node, "live_bytes") > 100 * len(lines)
    assert get_bodies(node.channel(), "audit", len(lines)) == lines


@pytest.mark.extended
def test_a_drained_backlog_leaves_the_disk_without_further_publishes(make_node):
    node = make_node(json.dumps({"memory": {"queue": "64 KiB"}, "journal": {"segment_size": "8 MiB", "spare_segments": 0}})).start()
    channel = node.channel()
    channel.queue_declare("orders", durable=True)
    for _ in range(1600):
        channel.basic_publish("", "orders", bytes(100_000), PERSISTENT)
    get_bodies(channel, "orders", 1600)
    until(lambda: journal_metric(node, "used_bytes") < 20 * MIB, "the consumed pages are gone", pause=0.2)


def test_the_size_limit_of_a_stream_counts_headers(node, how):
    channel, limit = node.channel(confirms=False), 5_000_000
    channel.queue_declare("marks", durable=True, arguments={"x-queue-type": "stream", "x-max-length-bytes": limit})
    channel.tx_select()
    for _ in range(6):
        for _ in range(1000):
            channel.basic_publish("", "marks", b"", pika.BasicProperties(headers={"context": "x" * 4000}))
        channel.tx_commit()
    until(lambda: 1200 < node.queue("marks")["messages"] < 2400, "the stream is trimmed")
    node.restart(how)
    until(lambda: limit <= node.queue("marks")["message_bytes"] < 2 * limit, "the stream reports its stored size")
    until(lambda: journal_metric(node, "live_bytes") < 2 * limit, "the journal keeps no more")


@pytest.mark.extended
def test_a_disk_that_hangs_is_reported_until_it_responds(node, queue):
    api, channel, notices = Client(node), node.channel(confirms=False), []
    channel.connection.add_on_connection_blocked_callback(lambda _, frame: notices.append(frame.method.reason))
    channel.connection.add_on_connection_unblocked_callback(lambda *_: notices.append("unblocked"))

    def reports():
        return [it["reason"] for it in node.ask("/health/ready")["reasons"]], [it["code"] for it in api.get("findings")]

    with hanging_disk(node):
        channel.basic_publish("", queue, b"waits", PERSISTENT)
        assert pump_until(channel.connection, lambda: notices, "connection.blocked") == ["the disk does not respond"]
        until(lambda: reports() == (["disk_stalled"], ["disk_stalled"]), "health and the findings name the disk")
        assert journal_metric(node, "unsynced_seconds") >= 8
        assert "the disk does not respond" in node.log()
    pump_until(channel.connection, lambda: notices[-1] == "unblocked", "connection.unblocked")
    until(lambda: reports() == ([], []) and journal_metric(node, "unsynced_seconds") == 0, "the reports end")
    assert get_one(channel, queue).body == b"waits"
