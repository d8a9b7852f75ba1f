"""Prints the messages of a queue, and reconnects when that is needed. For Python 2.7 with qpid.messaging."""

import os
import sys

from qpid.messaging import Connection

connection = Connection("guest/guest@" + os.environ["BROKER"], reconnect=True)
connection.open()
session = connection.session()
receiver = session.receiver(sys.argv[1], capacity=10)
print("subscribed")
while True:
    message = receiver.fetch()
    session.acknowledge()
    print(message.content)
