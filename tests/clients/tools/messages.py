"""For Python 2.7 and qpid.messaging: sends one message, or browses or fetches all, and prints each as Python does.

    messages.py send ADDRESS ID CONTENT|- [NAME=VALUE ...]
    messages.py browse|fetch ADDRESS
"""

import os
import sys

from qpid.messaging import Connection, Empty, Message


def send(session, address, identity, content, *properties):
    """As the example spout does."""
    message = Message(content=None if content == "-" else content)
    message.content_type = "text/plain"
    message.properties["spout-id"] = identity + ":0"
    for given in properties:
        name, _, value = given.partition("=")
        message.properties[name] = value if "=" in given else None
    session.sender(address).send(message)
    print(message)


def fetch(session, address):
    """As the example drain does."""
    receiver = session.receiver(address)
    while True:
        try:
            print(receiver.fetch(timeout=0))
        except Empty:
            return
        session.acknowledge()


def browse(session, address):
    """The same, and leaves them."""
    fetch(session, address + "; {mode: browse}")


def main(action, *arguments):
    """Does it on a session of its own."""
    connection = Connection.establish(os.environ["BROKER"])
    {"send": send, "fetch": fetch, "browse": browse}[action](connection.session(), *arguments)
    connection.close()


main(*sys.argv[1:])
