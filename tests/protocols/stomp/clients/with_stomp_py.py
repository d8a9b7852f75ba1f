"""with_stomp_py.py PORT VERSION NAME: stores a message, and receives it after the broker has restarted."""

import queue
import sys
import time

import stomp

port, version, name = sys.argv[1:]
destination = f"/queue/{name}"


class Events(stomp.ConnectionListener):
    def __init__(self):
        self.messages, self.receipts, self.ends = queue.Queue(), queue.Queue(), queue.Queue()
        self.on_message, self.on_receipt = self.messages.put, self.receipts.put

    def on_error(self, frame):
        print(frame, file=sys.stderr)

    def on_disconnected(self):
        self.ends.put(None)


def connect():
    kind = {"1.0": stomp.Connection10, "1.1": stomp.Connection11, "1.2": stomp.Connection12}[version]
    connection, events = kind([("127.0.0.1", int(port))], **({} if version == "1.0" else {"vhost": "/"})), Events()
    connection.set_listener("events", events)
    connection.connect("guest", "guest", wait=True)
    return connection, events


def acknowledge(connection, headers):
    identifiers = {"1.0": ["message-id"], "1.1": ["message-id", "subscription"], "1.2": ["ack"]}[version]
    connection.ack(*(headers[key] for key in identifiers), receipt="acknowledged")


connection, events = connect()
for text, end in (("aborted", connection.abort), ("committed", connection.commit)):
    transaction = connection.begin()
    connection.send(destination, text, persistent="true", transaction=transaction)
    end(transaction)
connection.send(destination, "zwölf", content_type="text/plain", persistent="true", at="12:30", receipt="stored")
events.receipts.get()
print("stored", flush=True)

events.ends.get()
while True:
    try:
        connection, events = connect()
        break
    # The socket of the broker that is ending can still accept the connection, and then resets it.
    except (stomp.exception.StompException, OSError):
        time.sleep(0.05)
connection.subscribe(destination, id="1", ack="client-individual", headers={"prefetch-count": 1})
for _ in range(2):
    message = events.messages.get()
    acknowledge(connection, message.headers)
    events.receipts.get()
    print(message.body, message.headers.get("at"), flush=True)
connection.disconnect(receipt="end")
events.ends.get()
