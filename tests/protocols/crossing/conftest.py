"""Fixtures: a broker, and clients of both protocols that send to its queues and receive from them."""

import json
import subprocess
from pathlib import Path

import pika
import pytest

from support import java, qpid_clients
from support.node import OPEN, Nodes
from support.waiting import until

HERE = Path(__file__).parent


class Program:
    """A client that runs as long as the tests do, and does what lines of its standard input say."""

    def __init__(self, command, port):
        pipes = {"stdin": subprocess.PIPE, "encoding": "utf-8"}
        self.process = qpid_clients.start_as(command, qpid_clients.environment(port), **pipes)

    def tell(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def hear(self):
        line = self.process.stdout.readline()
        assert line, f"it ended with {self.process.wait()}"
        return line.rstrip("\n")

    def close(self):
        self.process.kill()
        self.process.communicate()


class Messaging(Program):
    """qpid.messaging. Its messages are maps: see messaging.py."""

    def ask(self, *words):
        self.tell(json.dumps(words))
        answer = json.loads(self.hear())
        assert not answer or "error" not in answer, answer["error"]
        return answer

    def send(self, queue, **fields):
        self.ask("send", queue, fields)

    def receive(self, queue):
        return self.ask("receive", queue)


class Jms(Program):
    """JMS. What it tells of a message is a map from names to types and values: see Crossing.java."""

    def answer(self):
        told = {}
        while line := self.hear():
            name, kind, value = line.split("\t")
            told[name] = (kind, value)
        return told

    def send(self, queue, kind):
        self.tell(f"send {queue} {kind}")
        return self.answer()

    def receive(self, queue):
        self.tell(f"receive {queue}")
        return self.answer()


class Pika:
    """A client of AMQP 0-9-1. A message is what basic.get gives: method, properties, body."""

    def __init__(self, channel):
        self.channel = channel

    def send(self, queue, body=b"", **properties):
        self.channel.basic_publish("", queue, body, pika.BasicProperties(**properties), mandatory=True)

    def receive(self, queue):
        return until(lambda: self._get(queue), f"a message in {queue}")

    def _get(self, queue):
        method, properties, body = self.channel.basic_get(queue, auto_ack=True)
        return (method, properties, body) if method else None


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    """A broker that lets everybody in."""
    with Nodes(tmp_path_factory.mktemp("node")) as nodes:
        yield nodes.make(OPEN).start()


@pytest.fixture(scope="session")
def messaging(node):
    client = Messaging(qpid_clients.command(HERE / "messaging.py"), node.port)
    yield client
    client.close()


@pytest.fixture(scope="session")
def jms(node, tmp_path_factory):
    class_path = java.compiled(HERE, tmp_path_factory.mktemp("classes"))
    client = Jms(java.command(class_path, "Crossing"), node.port)
    yield client
    client.close()


@pytest.fixture
def today(node):
    client = Pika(node.channel())
    yield client
    client.channel.connection.close()


@pytest.fixture
def queue(node):
    """A queue for this test."""
    channel = node.channel()
    name = channel.queue_declare("").method.queue
    yield name
    channel.queue_delete(name)
    channel.connection.close()
