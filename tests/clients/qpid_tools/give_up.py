"""Gives up commands of a session, and asks what has come of a transfer, by Apache Qpid's older Python client (2.7)."""

from __future__ import print_function

import os

from qpid.connection import Connection
from qpid.datatypes import RangedSet
from qpid.util import connect

host, port = os.environ["BROKER"].split(":")
connection = Connection(connect(host, int(port)))
connection.start(timeout=10)
session = connection.session("session", timeout=10)

print("resumed at", session.message_resume(destination="amq.direct", resume_id="half").offset)

first = session.sender.next_id
given_up = RangedSet()
given_up.add(first, first + 2)
session.channel.session_gap(given_up)
session.sender.next_id = first + 3
session.queue_declare("q")
print("complete:", all(number in session.sender._completed for number in [first, first + 2, first + 3]))

session.close(timeout=10)
connection.close(timeout=10)
