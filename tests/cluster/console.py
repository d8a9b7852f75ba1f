"""A QMF console for Python 2.7: moves, reroutes and purges one message each, and prints the queues' depths."""

import os
import sys

from qpid.messaging import Connection
from qpidtoollibs import BrokerAgent

source, target = sys.argv[1:]
connection = Connection.establish(os.environ["BROKER"], username="guest", password="guest")
agent = BrokerAgent(connection)
agent._method("queueMoveMessages", {"srcQueue": source, "destQueue": target, "qty": 1})
agent.getQueue(source).reroute(1, False, "amq.fanout")
agent.getQueue(source).purge(1)
print(" ".join(str(agent.getQueue(name).msgDepth) for name in (source, target)))
connection.close()
