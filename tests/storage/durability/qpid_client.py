"""Apache Qpid's own client of AMQP 0-10, which only Python 2.7 runs, as a program that does what its standard input says.

The broker is at BROKER. Each line is a JSON list: the name of one of `Client`'s methods, and its arguments. The answer is a
line, too: the JSON of what the method returned, or `{"error": CODE}` for an exception of the session's. With `--many-lives`
it connects only at `reconnect`, and answers every exception with `{"error": TEXT}`.
"""

import json
import os
import sys

from qpid.connection import Connection
from qpid.datatypes import Message, RangedSet
from qpid.session import SessionException
from qpid.util import connect

TIMEOUT = 60


class Client(object):
    """One connection, with as many sessions as are named."""

    def __init__(self, host, port):
        self.connection = Connection(connect(host, int(port)), username="guest", password="guest")
        self.connection.start()
        self.sessions = {}

    def session(self, name):
        if name not in self.sessions:
            # A name is of one connection of its user at a time.
            own = "%s of %d" % (name, os.getpid())
            self.sessions[name] = self.connection.session(own, timeout=0)
            self.sessions[name].dtx_select()
        return self.sessions[name]

    def xid(self, name):
        return self.session("names").xid(format=1, global_id=str(name), branch_id="branch")

    def declare(self, queue):
        self.session("names").queue_declare(queue=str(queue), durable=True)

    def count(self, queue):
        return self.session("names").queue_query(queue=str(queue)).message_count

    def put(self, session, queue, body, persistent=True, headers=None):
        session = self.session(session)
        mode = session.delivery_mode.persistent if persistent else session.delivery_mode.non_persistent
        properties = session.delivery_properties(routing_key=str(queue), delivery_mode=mode)
        more = [session.message_properties(application_headers=headers)] if headers else []
        session.message_transfer(message=Message(properties, *(more + [str(body)])))

    def take(self, session, queue, count):
        """So many bodies, accepted."""
        session = self.session(session)
        # One wait for all commands, so that a branch fits into a short life of the kill test.
        session.auto_sync = False
        session.message_subscribe(destination="d", queue=str(queue))
        session.message_flow(destination="d", unit=session.credit_unit.message, value=count)
        session.message_flow(destination="d", unit=session.credit_unit.byte, value=0xFFFFFFFF)
        messages = [session.incoming("d").get(timeout=TIMEOUT) for _ in range(count)]
        session.message_cancel(destination="d")
        for message in messages:
            session.message_accept(RangedSet(message.id))
        session.sync()
        session.auto_sync = True
        return [message.body for message in messages]

    def listen(self, queue):
        """Subscribes without acknowledgements."""
        session = self.session("listener")
        session.message_subscribe(destination="d", queue=str(queue), accept_mode=session.accept_mode.none)
        session.incoming("d").start()

    def heard(self, count):
        """The next bodies that `listen` has received."""
        return [self.session("listener").incoming("d").get(timeout=TIMEOUT).body for _ in range(count)]

    def read(self, stream, offset, count):
        """The body and the offset of so many messages of a stream."""
        session = self.session("reader")
        session.message_subscribe(destination="d", queue=str(stream), arguments={"x-stream-offset": offset})
        session.message_flow(destination="d", unit=session.credit_unit.message, value=count)
        session.message_flow(destination="d", unit=session.credit_unit.byte, value=0xFFFFFFFF)
        messages = [session.incoming("d").get(timeout=TIMEOUT) for _ in range(count)]
        return [(it.body, it.get("message_properties").application_headers["x-stream-offset"]) for it in messages]

    def hold(self, queue):
        """Takes a message and does not settle it; whether it is flagged as redelivered."""
        session = self.session("worker")
        session.message_subscribe(destination="d", queue=str(queue))
        session.message_flow(destination="d", unit=session.credit_unit.message, value=1)
        session.message_flow(destination="d", unit=session.credit_unit.byte, value=0xFFFFFFFF)
        message = session.incoming("d").get(timeout=TIMEOUT)
        self.held = message.id
        return bool(message.get("delivery_properties").redelivered)

    def accept_held(self):
        session = self.session("worker")
        session.message_accept(RangedSet(self.held))
        session.sync(timeout=TIMEOUT)

    def leave(self):
        """Closes all in order."""
        for session in self.sessions.values():
            session.close(timeout=TIMEOUT)
        self.connection.close(timeout=TIMEOUT)

    def start(self, session, xid):
        return self.session(session).dtx_start(xid=self.xid(xid)).status

    def end(self, session, xid):
        return self.session(session).dtx_end(xid=self.xid(xid)).status

    def prepare(self, session, xid):
        return self.session(session).dtx_prepare(xid=self.xid(xid)).status

    def commit(self, session, xid, one_phase=False):
        return self.session(session).dtx_commit(xid=self.xid(xid), one_phase=one_phase).status

    def rollback(self, session, xid):
        return self.session(session).dtx_rollback(xid=self.xid(xid)).status

    def set_timeout(self, session, xid, seconds):
        self.session(session).dtx_set_timeout(xid=self.xid(xid), timeout=seconds)

    def recover(self, session):
        return sorted(xid.global_id for xid in self.session(session).dtx_recover().in_doubt)


def many_lives():
    client = None
    for line in iter(sys.stdin.readline, ""):
        words = json.loads(line)
        try:
            if words[0] == "reconnect":
                client, answer = Client("127.0.0.1", words[1]), None
            else:
                answer = getattr(client, words[0])(*words[1:])
        except Exception as error:
            # A lost connection comes as one of many exceptions that have no common base.
            answer = {"error": repr(error)}
        sys.stdout.write(json.dumps(answer) + "\n")
        sys.stdout.flush()


def main():
    client = Client(*os.environ["BROKER"].split(":"))
    # Not `for line in sys.stdin`: that reads ahead.
    for line in iter(sys.stdin.readline, ""):
        words = json.loads(line)
        try:
            answer = getattr(client, words[0])(*words[1:])
        except SessionException as error:
            answer = {"error": error.args[0].error_code}
        sys.stdout.write(json.dumps(answer) + "\n")
        sys.stdout.flush()


if "--many-lives" in sys.argv:
    many_lives()
else:
    main()
