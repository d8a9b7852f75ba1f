"""Apache Qpid's client, for Python 2.7: `PORT TIMEOUT [HEADERS]`.

With headers, in JSON, it sends a message to `orders`. Without, it takes one and prints its headers. A session with a timeout can be resumed.
"""

import json
import sys

from qpid.connection import Connection
from qpid.datatypes import Message, RangedSet
from qpid.util import connect

connection = Connection(connect("127.0.0.1", int(sys.argv[1])), username="guest", password="guest")
connection.start()
session = connection.session("sends" if sys.argv[3:] else "takes")
if int(sys.argv[2]):
    granted = []
    connection.delegate.session_timeout = lambda _, answer: granted.append(answer.timeout)
    session.channel.session_request_timeout(int(sys.argv[2]))
    session.queue_query(queue="orders")
    assert granted == [int(sys.argv[2])], granted
if sys.argv[3:]:
    parts = [session.delivery_properties(routing_key="orders", delivery_mode=session.delivery_mode.persistent)]
    headers = json.loads(sys.argv[3])
    if headers:
        parts.append(session.message_properties(application_headers=headers))
    session.message_transfer(message=Message(*parts + ["two apples"]))
else:
    session.message_subscribe(destination="d", queue="orders")
    session.incoming("d").start()
    message = session.incoming("d").get(timeout=20)
    sys.stdout.write(json.dumps(message.get("message_properties").application_headers))
    session.message_accept(RangedSet(message.id))
session.sync()
session.close(timeout=20)
connection.close(timeout=20)
