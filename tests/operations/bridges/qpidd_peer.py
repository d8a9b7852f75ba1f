"""Sends what qpidd sends for a dynamic route: `exchange.bind` with an operation. It runs under Python 2.7."""

import os
import sys

from qpid.connection import Connection
from qpid.util import connect

host, port = os.environ["BROKER"].split(":")
connection = Connection(connect(host, int(port)), username="guest", password="guest")
connection.start()
session = connection.session("peer")
for step in sys.argv[1:]:
    operation, key = step.split(":")
    session.exchange_bind(queue="q", exchange="amq.topic", binding_key=key, arguments={"qpid.fed.op": operation, "qpid.fed.origin": "x"})
session.sync()
session.close()
connection.close()
