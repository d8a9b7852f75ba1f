"""Publishes the stock lines to amq.topic. For Python 2.7 with qpid.messaging, over AMQP 0-10.

The broker is at BROKER, or on this machine.
"""

from __future__ import print_function

import os

from qpid.messaging import Connection, Message

BROKER = os.environ.get("BROKER", "localhost:5672")
ADDRESS = "amq.topic"
STOCKS = ["GOOG 616.47", "RHT 42.46", "VMW 78.25", "CSCO 23.29", "IBM 141.43"]


def main():
    """Each message is with the broker when its call returns."""
    connection = Connection(BROKER)
    connection.open()
    try:
        sender = connection.session().sender(ADDRESS)
        for number, stock in enumerate(STOCKS, 1):
            line = "%d %s" % (number, stock)
            print("Sending message: " + line)
            sender.send(Message(line))
    finally:
        connection.close()


if __name__ == "__main__":
    main()
