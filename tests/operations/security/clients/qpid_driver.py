"""Apache Qpid's client of AMQP 0-10, which only Python 2.7 runs, as a program that does what its standard input says.

Each line is a JSON list: the number of a client, one of `Client`'s methods, and its arguments. The answer is a line with
`{"value": ...}`, `{"refused": [WHAT, CODE, TEXT]}` or `{"fault": TEXT}`, and number and method in `to`.
"""

import hashlib
import json
import os
import select
import socket
import ssl
import sys
import threading
import traceback
import uuid

from qpid import delegates
from qpid.connection import Connection
from qpid.datatypes import Message
from qpid.messaging.message import get_codec
from qpid.saslmech.scram import SCRAM_base
from qpid.util import notify

TIMEOUT = 60
ENCODE_MAP, DECODE_MAP = get_codec("amqp/map")


class SharedTls(object):
    """The client reads in one thread and writes in another; OpenSSL allows one at a time."""

    def __init__(self, sock):
        self.sock, self.lock = sock, threading.Lock()

    def recv(self, size):
        while True:
            with self.lock:
                self.sock.setblocking(False)
                try:
                    return self.sock.recv(size)
                except ssl.SSLWantReadError:
                    pass
            select.select([self.sock], [], [])

    def send(self, data):
        with self.lock:
            self.sock.setblocking(True)
            return self.sock.send(data)

    def __getattr__(self, name):
        return getattr(self.sock, name)


class Watched(Connection):
    """Wakes who waits for the handshake when the socket is lost, which the client itself does not."""

    def run(self):
        try:
            Connection.run(self)
        finally:
            self.failed = True
            notify(self.condition)


class Handshake(delegates.Client):
    """Adds a virtual host and the client's own SCRAM. It uses its mechanism even if that is not offered."""

    def __init__(self, connection, login):
        delegates.Client.__init__(self, connection)
        self.login, self.offered, self.closed = login, None, None

    def connection_start(self, channel, start):
        self.offered = start.mechanisms
        mechanism, name, password = (self.login[key].encode("utf-8") for key in ("mechanism", "name", "password"))
        response = "\0%s\0%s" % (name, password) if mechanism == "PLAIN" else name
        if mechanism.startswith("SCRAM"):
            self.scram = SCRAM_base(getattr(hashlib, "sha" + mechanism.split("-")[-1]), name, password, mechanism)
            response = self.scram.initialResponse()
        channel.connection_start_ok(client_properties=self.client_properties, mechanism=mechanism, response=response)

    def connection_secure(self, channel, secure):
        channel.connection_secure_ok(response=self.scram.response(secure.challenge) if secure.challenge else "")

    def connection_tune(self, channel, tune):
        channel.connection_tune_ok()
        channel.connection_open(virtual_host=self.login["vhost"])

    def connection_close(self, channel, close):
        self.closed = ["connection", close.reply_code, close.reply_text]
        delegates.Client.connection_close(self, channel, close)


class Client(object):
    """One connection, and its newest session."""

    connection = session = answers = None

    def connect(self, login):
        sock = socket.create_connection(("127.0.0.1", login["port"]))
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.sendall(login["prefix"].decode("hex"))
        if login["authority"]:
            context = ssl.create_default_context(cafile=login["authority"])
            if login["pair"]:
                context.load_cert_chain(*login["pair"][:2])
            sock = SharedTls(context.wrap_socket(sock, server_hostname="localhost"))
        self.connection = Watched(sock, delegate=Handshake, login=login)
        self.connection.start(TIMEOUT)
        return self.connection.delegate.offered

    def open_channel(self):
        self.session, self.answers = self.connection.session(str(uuid.uuid4()), TIMEOUT), None
        self.session.timeout = TIMEOUT
        self.session.execution_sync()

    def command(self, name, arguments):
        getattr(self.session, name)(**arguments)

    def branch(self, name, *steps):
        xid = self.session.xid(format=1, global_id=str(name), branch_id="branch")
        self.session.dtx_select()
        for step in steps:
            getattr(self.session, "dtx_" + step)(xid=xid)

    def prepared(self):
        return [xid.global_id for xid in self.session.dtx_recover().in_doubt or []]

    def publish(self, exchange, key, body, headers, count):
        properties = self.session.delivery_properties(routing_key=key, delivery_mode=2), self.session.message_properties(application_headers=headers)
        for _ in range(count):
            self.session.message_transfer(destination=exchange, message=Message(*(properties + (str(body),))))

    def subscribe(self, queue, acquire_mode=0):
        self.session.message_subscribe(destination=queue, queue=queue, accept_mode=1, acquire_mode=acquire_mode)
        self.session.incoming(queue).start()

    def receive(self, queue):
        return self.session.incoming(queue).get(timeout=TIMEOUT).body

    def qmf(self, target, method, arguments):
        """Calls a method as qpid-config does; the agent's error, if there is one."""
        session = self.session
        if not self.answers:
            self.answers = "qmf.answers.%s" % uuid.uuid4()
            session.queue_declare(queue=self.answers, exclusive=True, auto_delete=True)
            session.exchange_bind(queue=self.answers, exchange="qmf.default.topic", binding_key=self.answers)
            self.subscribe(self.answers)
        properties = session.message_properties(
            content_type="amqp/map",
            app_id="qmf2",
            reply_to=session.reply_to("qmf.default.topic", self.answers),
            application_headers={"method": "request", "qmf.opcode": "_method_request"},
        )
        body = ENCODE_MAP({"_object_id": {"_object_name": "org.apache.qpid.broker:" + target}, "_method_name": method, "_arguments": arguments})
        request = Message(session.delivery_properties(routing_key="broker"), properties, body)
        session.message_transfer(destination="qmf.default.direct", message=request)
        return DECODE_MAP(self.receive(self.answers)).get("_values")

    def await_close(self):
        self.connection.thread.join(TIMEOUT)
        return self.connection.delegate.closed

    def close(self):
        if self.connection and self.connection.thread.is_alive() and not self.connection.delegate.closed:
            self.connection.close(TIMEOUT)

    def refusal(self):
        if self.connection and self.connection.delegate.closed:
            return self.connection.delegate.closed
        errors = [error for error in (self.session.exceptions if self.session else []) if hasattr(error, "error_code")]
        return ["session", errors[0].error_code, errors[0].description] if errors else None


def main():
    clients = {}
    # Not `for line in sys.stdin`: that reads ahead.
    for line in iter(sys.stdin.readline, ""):
        number, method, arguments = json.loads(line)
        client = clients.setdefault(number, Client())
        try:
            answer = {"value": getattr(client, method)(*arguments)}
        except Exception:
            # A refusal comes as one of many exceptions that have no common base.
            answer = {"refused": client.refusal()} if client.refusal() else {"fault": traceback.format_exc()}
        if method == "close":
            del clients[number]
        sys.stdout.write(json.dumps(dict(answer, to=[number, method])) + "\n")
    os._exit(0)


main()
