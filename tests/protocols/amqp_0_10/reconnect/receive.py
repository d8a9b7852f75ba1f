"""Receives from the queue `q` over a connection that reconnects, until the number before COUNT: receive.py COUNT.

Each line is a number, with a star if it may have been delivered before. Then it sends a message to the queue `done`.
"""

import os
import sys

from qpid.messaging import Connection, Empty

connection = Connection.establish(
    os.environ["BROKER"], reconnect=True, reconnect_interval=0.05, username="guest", password="guest"
)
session = connection.session()
receiver = session.receiver("q; {create: always}", capacity=100)
left = set(range(int(sys.argv[1])))
unsettled = 0
while True:
    try:
        message = receiver.fetch(timeout=None if left else 1)
    except Empty:
        break
    number = int(message.content)
    print("%d%s" % (number, "*" if message.redelivered else ""))
    left.discard(number)
    unsettled += 1
    if unsettled == 10 or not left:
        session.acknowledge(sync=not left)
        unsettled = 0
session.sender("done; {create: always}").send("done")
connection.close()
