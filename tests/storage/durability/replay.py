"""A writer or a reader by qpid.messaging that comes back by itself when its broker does. Only Python 2.7 runs it.

    replay.py send|receive COUNT

The broker is at BROKER. It prints "half" at half of the messages, and, of what it reads, each body with whether it came again.
"""

import os
import sys

from qpid.messaging import Connection, Message

ADDRESS = "replay; {create: always, node: {durable: true}}"
# In seconds: for a message, and for all answers that are still to come.
TIMEOUT = 60


def send(session, count):
    sender = session.sender(ADDRESS)
    for number in range(count):
        if number == count // 2:
            print("half")
        sender.send(Message("%d" % number, durable=True), sync=False)
    sender.sync(timeout=TIMEOUT)


def receive(session, count):
    receiver = session.receiver(ADDRESS)
    receiver.capacity = 10
    bodies = set()
    while len(bodies) < count:
        message = receiver.fetch(timeout=TIMEOUT)
        session.acknowledge(message, sync=False)
        print("%s %s" % (message.content, bool(message.redelivered)))
        is_new = message.content not in bodies
        bodies.add(message.content)
        if is_new and len(bodies) == count // 2:
            print("half")
    session.sync(timeout=TIMEOUT)


def main():
    what, count = sys.argv[1:]
    broker = "guest/guest@" + os.environ["BROKER"]
    connection = Connection.establish(broker, reconnect=True, reconnect_interval=0.1)
    {"send": send, "receive": receive}[what](connection.session(), int(count))
    connection.close()


main()
