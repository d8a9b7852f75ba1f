"""qpid.messaging with `reconnect=True`, for Python 2.7. The library resends by itself, so any error ends the program."""

import os
import threading
import time

from qpid.messaging import Connection, Message

ADDRESS = "qpid-messaging; {create: always, node: {durable: True}}"


def receive(session):
    receiver = session.receiver(ADDRESS)
    while True:
        body = int(receiver.fetch().content)
        time.sleep(max(0, body / 1000.0 + 1 - time.time()))
        os.write(1, "received %d\n" % body)
        session.acknowledge()


connection = Connection.establish(os.environ["BROKER"], username="guest", password="guest", reconnect=True)
sender = connection.session().sender(ADDRESS)
receiving = threading.Thread(target=receive, args=[connection.session()])
receiving.daemon = True
receiving.start()
while receiving.is_alive():
    body = int(time.time() * 1000)
    sender.send(Message(content=str(body), durable=True))
    os.write(1, "confirmed %d\n" % body)
    time.sleep(0.1)
