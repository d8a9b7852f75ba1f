"""Sends each line of its input to the queue `q` and receives it again: echo.py [RECONNECT_URL...].

Without arguments, the client fetches its reconnect URLs from `amq.failover`.
"""

import os
import sys
import time

from qpid.messaging import Connection, Message
from qpid.messaging.util import auto_fetch_reconnect_urls

connection = Connection.establish(
    os.environ["BROKER"], reconnect=True, reconnect_urls=sys.argv[1:], username="guest", password="guest"
)
if not sys.argv[1:]:
    auto_fetch_reconnect_urls(connection)
while not connection.reconnect_urls:
    time.sleep(0.01)
session = connection.session()
sender, receiver = session.sender("q"), session.receiver("q")
print("ready")
for line in iter(sys.stdin.readline, ""):
    sender.send(Message(content=line.strip(), durable=True))
    message = receiver.fetch()
    # An earlier message comes again if its acknowledgement was lost with the node.
    while message.redelivered and message.content != line.strip():
        message = receiver.fetch()
    session.acknowledge()
    print("received %s" % message.content)
