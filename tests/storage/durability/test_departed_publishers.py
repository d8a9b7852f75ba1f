"""Publishers that close their socket while an alarm blocks them. Their connections end, and no message vanishes."""

import fcntl
import os
import socket
import struct
import termios
from contextlib import suppress
from types import SimpleNamespace

import pytest
from pika import spec

from protocols.stomp.wire import Stomp
from support.client import Client
from support.mqtt import Mqtt
from support.raw import HEARTBEAT, Raw, encode_frame
from support.steps import depth, get_bodies
from support.waiting import TIMEOUT, until

DISK_ALARM = "journal: {stop_publishers_below: 16 TiB}"
MEMORY_ALARM = "memory: {spill_transient: false, stop_publishers_above: 1 MiB}"


def with_amqp(node, bodies):
    client = Raw.open(SimpleNamespace(host="127.0.0.1", port=node.port, user="guest", password="guest", vhost="/"))
    client.call(1, spec.Channel.Open(), spec.Channel.OpenOk)
    for body in bodies:
        client.publish(1, "amq.topic", "jobs", body)
    return client.sock


def with_stomp(node, bodies):
    client = Stomp(socket.create_connection(("127.0.0.1", node.port), TIMEOUT)).log_in()
    for body in bodies:
        client.post("SEND", {"destination": "/topic/jobs"}, body)
    return client.socket


def with_mqtt(node, bodies):
    client = Mqtt(node.port)
    client.connect(keep_alive=0)
    client.send(*(client.encode.publish("jobs", body, qos=0) for body in bodies))
    return client.socket


IDLE_FRAMES = {with_amqp: encode_frame(HEARTBEAT, 0, b""), with_stomp: b"\n", with_mqtt: b"\xc0\0"}


def leave(client, resets):
    # A reset, which unread input causes too, would drop the bytes that the broker has not received yet.
    until(lambda: fcntl.ioctl(client, termios.TIOCOUTQ, bytes(4)) == bytes(4), "the broker's socket has all bytes")
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
    client.close()


def with_queue(node):
    channel = node.channel(confirms=False)
    channel.queue_declare("jobs")
    channel.queue_bind("jobs", "amq.topic", "jobs")
    return channel


def open_files(node):
    return len(os.listdir(f"/proc/{node.process.pid}/fd"))


def discarded(node):
    return Client(node).get("discards")["reasons"].get("refused", 0)


def blocked(node):
    return sum(it["state"] == "blocked" for it in Client(node).get("connections"))


@pytest.mark.parametrize("resets", [False, True], ids=["closed", "reset"])
@pytest.mark.parametrize("publish", [with_amqp, with_stomp, with_mqtt])
def test_complete_messages_are_stored_while_there_is_room(make_node, publish, resets):
    node = make_node(DISK_ALARM).start()
    channel, bodies = with_queue(node), [b"%d" % number for number in range(50)]
    until(lambda: "disk alarm" in node.log(), "the alarm")
    before = open_files(node)
    client = publish(node, bodies)
    until(lambda: blocked(node) == 1, "the publisher is blocked")
    leave(client, resets)
    assert get_bodies(channel, "jobs", len(bodies)) == bodies
    until(lambda: open_files(node) <= before, "the connection has ended")
    assert discarded(node) == 0


@pytest.mark.parametrize("publish", [with_amqp, with_stomp, with_mqtt])
def test_the_other_messages_are_counted_and_the_backlog_stays_bounded(make_node, publish):
    node = make_node(MEMORY_ALARM).start()
    channel, requests, each = with_queue(node), 100, 10
    before = open_files(node)
    for _ in range(requests):
        leave(publish(node, [bytes(4000)] * each), False)
    until(lambda: open_files(node) <= before, "all connections have ended")
    until(lambda: depth(channel, "jobs") + discarded(node) == requests * each, "each message is stored or counted")
    assert 0 < depth(channel, "jobs") < requests * each * 3 / 4
    assert "messages are discarded" in node.log()
    until(lambda: "publishes_lost" in [it["code"] for it in Client(node).get("findings")], "the finding", pause=0.2)


@pytest.mark.parametrize("transaction", [{}, {"transaction": "t"}], ids=["plain", "transacted"])
def test_a_job_stays_if_its_result_is_discarded(make_node, transaction):
    node = make_node(MEMORY_ALARM).start()
    channel = with_queue(node)
    channel.queue_declare("work")
    worker = Stomp(socket.create_connection(("127.0.0.1", node.port), TIMEOUT)).log_in()
    job = worker.send("/amq/queue/work", b"job").subscribe("/amq/queue/work", {"ack": "client-individual"}).message()
    worker.request("BEGIN", {"transaction": "t"})
    until(lambda: leave(with_amqp(node, [bytes(50_000)]), False) or discarded(node), "there is no room", pause=0.05)
    until(lambda: len(Client(node).get("connections")) == 2, "the publishers have ended")
    before = discarded(node)
    # The first result may still fit, but the last does not.
    for body in (b"first", *[bytes(4000)] * 15):
        worker.post("SEND", {"destination": "/topic/jobs"}, body)
    worker.post("ACK", {"id": job.headers["ack"], **transaction})
    worker.post("COMMIT", {"transaction": "t"})
    leave(worker.socket, False)
    until(lambda: discarded(node) > before, "a result is discarded")
    assert get_bodies(channel, "work", 1) == [b"job"]


def test_a_transaction_without_room_stores_nothing(make_node):
    node = make_node(MEMORY_ALARM).start()
    channel = with_queue(node)
    until(lambda: leave(with_amqp(node, [bytes(50_000)]), False) or discarded(node), "there is no room", pause=0.05)
    until(lambda: len(Client(node).get("connections")) == 1, "the publishers have ended")
    before, stored = open_files(node), depth(channel, "jobs")
    client = Stomp(socket.create_connection(("127.0.0.1", node.port), TIMEOUT)).log_in().request("BEGIN", {"transaction": "t"})
    # The first message may still fit, but the last does not.
    for body in (b"first", *[bytes(4000)] * 15):
        client.post("SEND", {"destination": "/topic/jobs", "transaction": "t"}, body)
    leave(client.post("COMMIT", {"transaction": "t"}).socket, False)
    until(lambda: open_files(node) <= before, "the connection has ended")
    assert depth(channel, "jobs") == stored


@pytest.mark.parametrize(("publish", "crowd"), [(with_amqp, 0), (with_stomp, 0), (with_mqtt, 0), (with_stomp, 130)])
def test_a_connection_ends_although_its_end_of_stream_waits_behind_unsent_bytes(make_node, publish, crowd):
    node = make_node(DISK_ALARM).start()
    channel = with_queue(node)
    until(lambda: "disk alarm" in node.log(), "the alarm")
    # Their unread bytes keep the share of sockets, so that the next one gets the smallest buffer.
    others = [with_amqp(node, [b"other"]) for _ in range(crowd)]
    until(lambda: blocked(node) == crowd, "the others are blocked")
    for other in others:
        other.sendall(IDLE_FRAMES[with_amqp])
    before, client = open_files(node), publish(node, [b"first"])
    until(lambda: blocked(node) == crowd + 1, "the publisher is blocked")
    client.setblocking(False)
    with suppress(BlockingIOError):
        # Unread input would make the close a reset.
        client.recv(4096)
    with suppress(BlockingIOError):
        while True:
            client.send(IDLE_FRAMES[publish] * 4096)
    client.close()
    until(lambda: open_files(node) <= before, "the connection has ended")
    assert get_bodies(channel, "jobs", 1) == [b"first"]
