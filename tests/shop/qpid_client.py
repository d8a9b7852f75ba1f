"""The shop's AMQP 0-10 client, for Python 2.7. Each input line is a JSON list of a function's name and its arguments.

The result is one line of JSON. An exception, such as that of a lost connection, ends the process.
"""

import json
import os
import sys

from qpid.messaging import Connection, Empty, Message

# The client would scan all packages for its own version during the handshake, which can time out on a busy machine.
sys.modules["pkg_resources"] = None
session = Connection.establish(os.environ["BROKER"], username="guest", password="guest", sasl_mechanisms="PLAIN").session()
senders = {}


def publish(exchange, fields):
    if exchange not in senders:
        senders[exchange] = session.sender(str(exchange))
    message = Message(
        str(fields["body"]),
        subject=str(fields["key"]),
        correlation_id=str(fields["id"]),
        priority=fields["priority"],
        properties={"failures": fields["failures"]},
        user_id=str(fields["user"]),
        content_type=str(fields["content_type"]),
        durable=True,
    )
    senders[exchange].send(message, sync=True)


def subscribe(queue):
    session.receiver(str(queue), capacity=5)


def receive(timeout):
    try:
        message = session.next_receiver(timeout).fetch()
    except Empty:
        return None
    return {
        "id": message.correlation_id,
        "key": message.properties["x-amqp-0-10.routing-key"],
        "body": message.content,
        "priority": message.priority,
        "failures": message.properties["failures"],
        "user": message.user_id,
        "content_type": message.content_type,
    }


def accept():
    session.acknowledge()


for line in iter(sys.stdin.readline, ""):
    request = json.loads(line)
    print(json.dumps(globals()[request[0]](*request[1:])))
