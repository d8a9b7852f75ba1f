"""Clients of AMQP 0-9-1 and AMQP 0-10 that send to a queue and receive from it."""

import json
import subprocess
from pathlib import Path

import pika

from support import qpid_clients
from support.waiting import until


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

    def __init__(self, port, *user_and_password):
        super().__init__(qpid_clients.command(Path(__file__).with_name("messaging.py"), *user_and_password), port)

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
