"""Prints what is published to amq.topic until it is interrupted. For Python 2.7 with qpid.messaging, over AMQP 0-10.

The broker is at BROKER, or on this machine.
"""

from __future__ import print_function

import os
import signal
import sys

from qpid.messaging import Connection, Empty

BROKER = os.environ.get("BROKER", "localhost:5672")
ADDRESS = "amq.topic"


def main():
    """The queue behind the receiver is made and bound by the library."""
    # An exception in the middle of what the library writes would be a fault of its connection: Ctrl-c is looked for in between.
    interrupted = []
    signal.signal(signal.SIGINT, lambda number, frame: interrupted.append(number))
    connection = Connection(BROKER)
    connection.open()
    try:
        session = connection.session()
        receiver = session.receiver(ADDRESS)
        print("To end program, press Ctrl-c")
        sys.stdout.flush()
        while not interrupted:
            try:
                message = receiver.fetch(timeout=1)
            except Empty:
                continue
            print("Reading message: " + message.content)
            sys.stdout.flush()
            session.acknowledge(message)
    finally:
        connection.close()


if __name__ == "__main__":
    main()
