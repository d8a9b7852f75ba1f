"""A console over qmf.console, for Python 2.7: prints a line for each heartbeat, and for each object of class queue that it is told of.

The broker is at BROKER.
"""

from __future__ import print_function

import os
import signal

from qmf.console import Console, Session


class Listener(Console):
    """Is told by the session's threads."""

    def heartbeat(self, agent, timestamp):
        print("heartbeat %s" % agent.label)

    def objectProps(self, broker, record):
        if record.getClassKey().getClassName() == "queue":
            print("queue %s %s" % (record.name, "deleted" if record.isDeleted() else "there"))


session = Session(Listener())
session.addBroker(os.environ["BROKER"])
# Until it is ended.
signal.pause()
