"""Sends the numbers from 0 on to the queue `q` over a connection that reconnects: send.py COUNT."""

import os
import sys

from qpid.messaging import Connection, Message

connection = Connection.establish(
    os.environ["BROKER"], reconnect=True, reconnect_interval=0.05, username="guest", password="guest"
)
sender = connection.session().sender("q; {create: always}")
sender.capacity = 50
for number in range(int(sys.argv[1])):
    sender.send(Message(content=u"%d" % number), sync=False)
sender.sync()
connection.close()
print("sent")
