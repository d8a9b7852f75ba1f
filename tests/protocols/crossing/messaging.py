"""Sends and receives by qpid.messaging, which only Python 2.7 runs: a program that does what its standard input says.

Each line is a JSON list: a method of `Client` and its arguments, such as "send", a queue and a message. The answer is a line, too: the message,
null, or {"error": TEXT}. A message is a map of its fields. What JSON has no type for is a map of one item: {"bytes": HEX}, {"uuid": TEXT},
{"timestamp": SECONDS}.
"""

import json
import os
import sys
import uuid

import qpid.connection
from qpid.datatypes import RangedSet, timestamp
from qpid.messaging import Connection, Message
from qpid.util import connect

FIELDS = ["content", "content_type", "id", "subject", "user_id", "reply_to", "correlation_id", "durable", "priority", "ttl"]
TIMEOUT = 60


def packed(value):
    if isinstance(value, str):
        return {"bytes": value.encode("hex")}
    if isinstance(value, uuid.UUID):
        return {"uuid": str(value)}
    if isinstance(value, timestamp):
        return {"timestamp": float(value)}
    if isinstance(value, dict):
        return dict((name, packed(item)) for name, item in value.items())
    if isinstance(value, list):
        return [packed(item) for item in value]
    return value


def unpacked(value):
    if isinstance(value, list):
        return [unpacked(item) for item in value]
    if not isinstance(value, dict):
        return value
    if list(value) == ["bytes"]:
        return value["bytes"].decode("hex")
    if list(value) == ["uuid"]:
        return uuid.UUID(value["uuid"])
    if list(value) == ["timestamp"]:
        return timestamp(value["timestamp"])
    return dict((name, unpacked(item)) for name, item in value.items())


class Client(object):
    def __init__(self):
        login = dict(zip(["username", "password"], sys.argv[1:]))
        self.connection = Connection.establish(os.environ["BROKER"], **login)
        self.session = self.connection.session()

    def send(self, queue, fields):
        fields = unpacked(fields)
        message = Message(content=fields.pop("content", None), properties=fields.pop("properties", {}))
        for name, value in fields.items():
            setattr(message, str(name), value)
        sender = self.session.sender(queue)
        sender.send(message)
        sender.close()

    def receive(self, queue):
        receiver = self.session.receiver(queue)
        message = receiver.fetch(timeout=TIMEOUT)
        self.session.acknowledge(message)
        receiver.close()
        fields = dict((name, packed(getattr(message, name))) for name in FIELDS)
        fields["properties"] = packed(message.properties)
        return fields

    def browse(self, queue, count):
        """Browses so many messages in a new session of the low-level client. Returns the first one's delivery properties."""
        host, port = os.environ["BROKER"].split(":")
        connection = qpid.connection.Connection(connect(host, int(port)), username="guest", password="guest")
        connection.start()
        self.browser = connection.session(str(uuid.uuid4()))
        self.browser.message_subscribe(destination="d", queue=str(queue), acquire_mode=self.browser.acquire_mode.not_acquired)
        self.browser.message_flow("d", self.browser.credit_unit.message, count)
        self.browser.message_flow("d", self.browser.credit_unit.byte, 0xFFFFFFFF)
        self.browsed = [self.browser.incoming("d").get(timeout=TIMEOUT) for _ in range(count)]
        return {"routing_key": self.browsed[0].get("delivery_properties").routing_key}

    def subscribe(self, queue, capacity):
        """Creates a receiver in a new session, and returns when the broker has used its credit."""
        self.receiver = self.connection.session().receiver(queue, capacity=capacity)
        self.receiver.session.sync()

    def fetch(self):
        self.receiver.fetch(timeout=0)
        self.receiver.session.acknowledge()

    def acquire(self, index):
        transfer = self.browsed[index].id
        return {"acquired": transfer in self.browser.message_acquire(RangedSet(transfer)).transfers}

    def accept(self, index):
        self.browser.message_accept(RangedSet(self.browsed[index].id))
        self.browser.sync()


def main():
    client = Client()
    # Not `for line in sys.stdin`: that reads ahead.
    for line in iter(sys.stdin.readline, ""):
        words = json.loads(line)
        try:
            answer = getattr(client, words[0])(*words[1:])
        except Exception as error:
            answer = {"error": str(error)}
            client = Client()
        sys.stdout.write(json.dumps(answer) + "\n")
        sys.stdout.flush()


main()
