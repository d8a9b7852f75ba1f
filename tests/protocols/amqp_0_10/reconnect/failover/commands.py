"""Queries `known-hosts` and `amq.failover`, and prints the result as JSON: commands.py FUNCTION."""

import json
import os
import sys

import qpid.messaging
from qpid.connection import Connection
from qpid.datatypes import Message, uuid4
from qpid.delegates import Client
from qpid.session import SessionException
from qpid.util import connect

EXCHANGE = "amq.failover"


class RecordingClient(Client):
    def connection_open_ok(self, channel, open_ok):
        self.connection.known_hosts = open_ok.known_hosts or []
        Client.connection_open_ok(self, channel, open_ok)


def open_connection(user="guest"):
    host, port = os.environ["BROKER"].split(":")
    connection = Connection(connect(host, int(port)), delegate=RecordingClient, username=user, password=user)
    connection.start()
    return connection


def known_hosts():
    return open_connection().known_hosts


def has_exchange():
    return not open_connection().session("query").exchange_query(name=EXCHANGE).not_found


def watch():
    """Prints each list as its first URL and the sorted rest, until the process is killed."""
    connection = qpid.messaging.Connection.establish(os.environ["BROKER"], username="guest", password="guest")
    receiver = connection.session().receiver(EXCHANGE)
    while True:
        urls = receiver.fetch().properties[EXCHANGE]
        print(json.dumps([urls[0], sorted(urls[1:])]))


def outcome(action, user="guest"):
    """The action's result, or the error code that ends its session."""
    try:
        return action(open_connection(user).session(str(uuid4())))
    except SessionException as error:
        return error.args[0].error_code


def bind_queues(session, count=1, backlog=0, delete=False):
    for _ in range(count):
        queue = str(uuid4())
        session.queue_declare(queue=queue, exclusive=True)
        for _ in range(backlog):
            session.message_transfer(message=Message(session.delivery_properties(routing_key=queue), ""), sync=False)
        session.exchange_bind(exchange=EXCHANGE, queue=queue)
        if delete:
            session.queue_delete(queue=queue)
    return "ok"


def bound_after_bind_and_unbind(session):
    session.queue_declare(queue="own", exclusive=True)
    states = []
    for command in (session.exchange_bind, session.exchange_unbind):
        command(exchange=EXCHANGE, queue="own")
        states.append(not session.exchange_bound(exchange=EXCHANGE, queue="own").queue_not_matched)
    return states


def outcomes():
    return {
        "type": outcome(lambda session: session.exchange_query(name=EXCHANGE).type),
        "declare": outcome(lambda session: session.exchange_declare(exchange=EXCHANGE, type=EXCHANGE) or "ok"),
        "declare as topic": outcome(lambda session: session.exchange_declare(exchange=EXCHANGE, type="topic")),
        "delete": outcome(lambda session: session.exchange_delete(exchange=EXCHANGE)),
        "bound after bind and unbind": outcome(bound_after_bind_and_unbind),
        "bind a missing queue": outcome(lambda session: session.exchange_bind(exchange=EXCHANGE, queue="missing")),
        "bind without permission": outcome(bind_queues, user="reader"),
        "bind a full queue": outcome(lambda session: bind_queues(session, backlog=1000)),
        "bind 17 queues": outcome(lambda session: bind_queues(session, count=17)),
        "bind and delete 17 queues": outcome(lambda session: bind_queues(session, count=17, delete=True)),
    }


print(json.dumps(globals()[sys.argv[1]]()))
