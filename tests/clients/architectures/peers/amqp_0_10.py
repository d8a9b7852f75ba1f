"""A peer over AMQP 0-10, with qpid.messaging for Python 2.7: see arguments.py."""

import hashlib
import json
import logging
import os
import threading

from arguments import END, parse, parts, say, texts
from qpid.messaging import Connection, Message


def connect():
    return Connection.establish(os.environ["BROKER"])


def target(place):
    """The address of a target."""
    exchange, key = place.split("/", 1)
    return "%s/%s" % (exchange, key) if exchange else key


def source(place):
    """The address of a source."""
    if "/" not in place:
        # A queue of 0-10 has a limit of 100 MiB unless it says otherwise.
        return place + "; {create: always, node: {durable: True, x-declare: {arguments: {'qpid.max_size': 0}}}}"
    exchange, key = place.split("/", 1)
    if not key.startswith("{"):
        return "%s/%s" % (exchange, key)
    binding = "{exchange: '%s', key: 'all', arguments: %s}" % (exchange, json.dumps(json.loads(key)))
    return "%s; {link: {x-bindings: [%s]}}" % (exchange, binding)


def send(options):
    connection = connect()
    session = connection.session(transactional=bool(options.transaction))
    sender = session.sender(target(options.place))
    headers = dict(pair.split("=", 1) for pair in options.header)

    def publish(text):
        # In a transaction the commit is what is waited for.
        sender.send(Message(text, durable=True, properties=dict(headers)), sync=not options.transaction)

    todo = texts(options)
    if options.roll_back_first:
        for text in todo[: options.transaction]:
            publish(text)
        session.rollback()
    for number, text in enumerate(todo, 1):
        publish(text)
        if options.transaction and number % options.transaction == 0:
            session.commit()
    for _ in range(options.ends):
        publish(END)
    if options.transaction:
        session.commit()
    connection.close()


def receive(options):
    connection = connect()
    session = connection.session(transactional=bool(options.transaction))
    receiver = session.receiver(source(options.place), capacity=options.transaction or 100)
    say("ready")
    ends, held = 0, []
    while ends < options.ends:
        message = receiver.fetch()
        session.acknowledge(message, sync=not options.transaction)
        if message.content == END:
            ends += 1
        else:
            held.append(message.content)
        if options.stop_in_transaction and len(held) == options.transaction:
            say("holding")
            threading.Event().wait(600)
        done = ends == options.ends
        if options.transaction and (done or len(held) == options.transaction):
            session.commit()
        if done or len(held) >= options.transaction:
            for text in held:
                say(text)
            held = []
    connection.close()


def answer(_options):
    connection = connect()
    session = connection.session()
    receiver = session.receiver("requests; {create: always, node: {durable: True}}", capacity=10)
    say("ready")
    while True:
        message = receiver.fetch()
        session.acknowledge(message)
        if message.content == END:
            break
        sender = session.sender(message.reply_to)
        sender.send(Message(message.content.upper(), correlation_id=message.correlation_id))
        sender.close()
    connection.close()


def ask(options):
    connection = connect()
    session = connection.session()
    mine = session.receiver("#; {create: always}", capacity=10)
    sender = session.sender("requests")
    for text in texts(options):
        sender.send(Message(text, reply_to=mine.source, correlation_id=text))
    for _ in range(options.count):
        message = mine.fetch()
        session.acknowledge(message)
        say("%s: %s" % (message.correlation_id, message.content))
    connection.close()


def send_file(options):
    connection = connect()
    sender = connection.session().sender(target(options.place))
    for part in parts(options):
        sender.send(Message(part, durable=True))
    connection.close()


def receive_file(options):
    connection = connect()
    session = connection.session()
    receiver = session.receiver(source(options.place), capacity=4)
    say("ready")
    digest = hashlib.sha256()
    for _ in range(options.parts):
        message = receiver.fetch()
        digest.update(message.content)
        session.acknowledge(message)
    connection.close()
    say(digest.hexdigest())


if __name__ == "__main__":
    logging.basicConfig(level=logging.WARNING)
    told = parse()
    globals()[told.command.replace("-", "_")](told)
