"""A broker that is still reading its journal answers HTTP, and stops at once on SIGTERM. It starts even if its memory is full."""

import fcntl
import http.client
import json
import signal
from contextlib import closing, contextmanager

import pika
import pytest

from support.client import Client
from support.memory import MemoryLimit
from support.node import HTTP_ADDRESS
from support.waiting import TIMEOUT, until

MESSAGES = 100


@pytest.fixture
def killed(node, queue):
    """A broker with messages in its journal, and without a process."""
    channel = node.channel()
    for _ in range(MESSAGES):
        channel.basic_publish("", queue, b"a message", pika.BasicProperties(delivery_mode=2))
    node.kill()
    return node


@contextmanager
def recovering(node):
    """Starts the broker and holds its recovery: Linux blocks the opening of a file while another process has a lease on it."""
    with min(node.folder.glob("data/journal/*.segment")).open() as segment:
        # The default signal for the holder of a lease, SIGIO, would end this process.
        fcntl.fcntl(segment, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(segment, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        node.spawn()
        until(lambda: fcntl.fcntl(segment, fcntl.F_GETLEASE) != fcntl.F_WRLCK, "the broker opens the segment")
        yield until(lambda: HTTP_ADDRESS.search(node.log()), "the HTTP address in the log")[1]


def get(connection, path):
    connection.request("GET", path)
    answer = connection.getresponse()
    return answer.status, json.loads(answer.read())


def test_http_answers_while_the_journal_is_read(killed):
    with recovering(killed) as address:
        connection = http.client.HTTPConnection(address, timeout=TIMEOUT)
        ready, live, queues = (get(connection, path) for path in ("/health/ready", "/health/live", "/api/queues"))
    with closing(connection):
        assert (ready[0], ready[1]["reasons"][0]["reason"]) == (503, "recovering")
        assert live[0] == 200
        assert (queues[0], queues[1]["error"]) == (503, "recovering")
        killed.await_ready()
        # The same connection now reaches the broker.
        assert get(connection, "/health/ready")[0] == 200
        assert get(connection, "/api/queues")[1][0]["messages_ready"] == MESSAGES


def test_a_stop_does_not_wait_for_the_journal(killed, queue):
    with recovering(killed):
        killed.terminate()
    assert "Broker stopped before it had read its journal" in killed.log()
    assert killed.start().queue(queue)["messages_ready"] == MESSAGES


@pytest.mark.long
def test_a_broker_starts_although_its_queues_take_all_of_its_memory(node):
    channel, queues = node.channel(confirms=False), [f"urgent{number}" for number in range(100)]
    for queue in queues:
        # A queue with priorities keeps an entry for each message in memory.
        channel.queue_declare(queue, durable=True, arguments={"x-max-priority": 2})
        channel.queue_bind(queue, "amq.fanout")
    for _ in range(12_000):
        channel.basic_publish("amq.fanout", "", b"", pika.BasicProperties(delivery_mode=2))
    channel.confirm_delivery()
    channel.basic_publish("amq.fanout", "", b"", pika.BasicProperties(delivery_mode=2))
    node.memory_limit = MemoryLimit(None, "the configuration has a limit that the stored messages exceed")
    node.configure("memory: {limit: 64 MiB}")
    node.restart(signal.SIGKILL)
    until(lambda: "memory_alarm" in [it["reason"] for it in node.ask("/health/ready")["reasons"]], "the alarm")
    assert node.queue(queues[0])["messages"] == 12_001
    for queue in queues:
        Client(node).delete(f"queues/%2F/{queue}/contents")
    until(lambda: not node.ask("/health/ready")["reasons"], "the end of the alarm")
