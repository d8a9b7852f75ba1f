"""A blocking AMQP 1.0 client on Qpid Proton's protocol engine.

Unlike `proton.utils`, it grants no credit and settles nothing by itself, so a test decides which frames are sent. It
prints every frame, and pytest shows that trace for a test that fails.

    peer = connect()
    assert peer.sender("queue://q").send(Message(body="hello")).remote_state == Delivery.ACCEPTED
    assert peer.receiver("/queues/q").receive().accept().message.body == "hello"
"""

import itertools
import select
import socket
import time
import uuid
from collections import deque
from functools import cached_property

from proton import SSL, Collector, Connection, Data, Delivery, Described, Endpoint, Event, Link, Message, Terminus, Transport, symbol, ulong

from support.waiting import until

SELECTOR, NO_LOCAL = ulong(0x0000468C00000004), ulong(0x0000468C00000003)
DECLARE, DISCHARGE, TRANSACTIONAL_STATE = ulong(0x31), ulong(0x32), 0x34
PAIRED = {"snd_settle_mode": Link.SND_SETTLED, "properties": {symbol("paired"): True}}
DURABLE = {"durability": Terminus.DELIVERIES, "expiry_policy": Terminus.EXPIRE_NEVER}
DIRECT_BINDING, TOPIC_BINDING, HEADERS_BINDING = (ulong(0x0000468C00000000 + code) for code in range(3))


class Closed(Exception):
    """The broker has ended a link, a session or the connection. `name` is the error condition, or None."""

    def __init__(self, scope, condition):
        super().__init__(f"{scope} closed: {condition}")
        self.scope, self.name = scope, condition and condition.name


def contents(data):
    """The value in a `proton.Data`, or None."""
    data.rewind()
    return data.get_object() if data.next() else None


def configure(terminus, fields):
    """Sets the fields of a source or target. `capabilities` and `outcomes` are lists of strings, or one string."""
    for field, value in fields.items():
        data = getattr(terminus, field)
        if not isinstance(data, Data):
            setattr(terminus, field, value)
        elif isinstance(value, dict):
            data.put_dict({symbol(key): item for key, item in value.items()})
        elif isinstance(value, str):
            data.put_symbol(value)
        else:
            data.put_array(False, Data.SYMBOL)
            data.enter()
            for item in value:
                data.put_symbol(item)
            data.exit()


class Peer:
    """A connection with one session. `mechanisms=None` skips SASL, and `fields` are attributes of `proton.Connection`.

    `tls` is a `proton.SSLDomain`, and `wrap` replaces the connected socket.
    """

    def __init__(self, port, user="guest", password="guest", mechanisms="PLAIN", transport=None, trace=True, tls=None, wrap=None, **fields):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.connection, self.transport = Connection(), Transport()
        self.numbers = itertools.count()
        if wrap:
            self.socket = wrap(self.socket)
        if tls:
            SSL(self.transport, tls)
        if trace:
            label = self.socket.getsockname()[1]
            self.transport.tracer = lambda _, line: print(label, line[:600])
            self.transport.trace(Transport.TRACE_FRM)
        if mechanisms:
            self.transport.sasl().allow_insecure_mechs = True
            self.transport.sasl().allowed_mechs(mechanisms)
            self.connection.user, self.connection.password = user, password
        for field, value in (transport or {}).items():
            setattr(self.transport, field, value)
        for field, value in {"container": str(uuid.uuid4()), **fields}.items():
            setattr(self.connection, field, value)
        self.transport.bind(self.connection)
        self.connection.open()
        self.session = self.begin()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.drop()

    def flush(self):
        while (pending := self.transport.pending()) > 0:
            self.transport.pop(self.socket.send(self.transport.peek(pending)))

    def pump(self, seconds=0):
        """Writes the pending frames, and reads once if data arrives in time."""
        self.transport.tick(time.monotonic())
        try:
            self.flush()
            if self.transport.capacity() > 0 and select.select([self.socket], [], [], seconds)[0]:
                if data := self.socket.recv(self.transport.capacity()):
                    self.transport.push(data)
                else:
                    self.transport.close_tail()
        except ConnectionError:
            self.transport.close_tail()

    def wait(self, condition, what="the condition", link=None):
        """Exchanges frames until `condition` returns a true value. Raises `Closed` if the connection or `link` ends first."""
        endpoints = [("link", link), ("session", link.session)] if link else []

        def check():
            if found := condition():
                return found
            for scope, endpoint in [*endpoints, ("connection", self.connection)]:
                if endpoint.state & Endpoint.REMOTE_CLOSED:
                    raise Closed(scope, endpoint.remote_condition)
            if self.transport.capacity() < 0:
                raise Closed("transport", self.transport.condition)
            return None

        return until(check, what, pause=0.02, idle=self.pump)

    def begin(self, **fields):
        session = self.connection.session()
        for field, value in fields.items():
            setattr(session, field, value)
        session.open()
        self.wait(lambda: session.state & Endpoint.REMOTE_ACTIVE, "begin")
        return session

    def end(self, session):
        session.close()
        self.wait(lambda: session.state & Endpoint.REMOTE_CLOSED, "end")

    def round_trip(self):
        """Waits until the broker has read every frame that was sent so far."""
        self.flush()
        self.end(self.begin())

    def sender(self, address=None, name=None, session=None, link=None, source=None, **target):
        """Attaches a sender. The keywords are fields of its target, and `link` has attributes of `proton.Link`."""
        sender = (session or self.session).sender(name or f"link-{next(self.numbers)}")
        configure(sender.source, source or {})
        configure(sender.target, {"address": address, **target})
        return Sender(self, sender, link)

    def receiver(self, address=None, name=None, session=None, link=None, credit=0, **source):
        """Attaches a receiver. The keywords are fields of its source, and `link` has attributes of `proton.Link`."""
        receiver = (session or self.session).receiver(name or f"link-{next(self.numbers)}")
        configure(receiver.source, {"address": address, **source})
        receiver.flow(credit)
        return Receiver(self, receiver, link)

    def publish(self, address, *messages, **target):
        """Sends messages or bodies over a new link, and checks that each is accepted."""
        sender = self.sender(address, **target)
        for delivery in [sender.transfer(message) for message in messages]:
            assert sender.outcome(delivery).remote_state == Delivery.ACCEPTED, delivery.remote.condition
        sender.close()

    def take(self, address, **source):
        """Accepts the available messages over a new link, and returns their bodies."""
        receiver = self.receiver(address, **source)
        bodies = receiver.take()
        receiver.close()
        return bodies

    def coordinator(self, session=None):
        outcomes = ["amqp:accepted:list", "amqp:rejected:list"]
        return self.sender(session=session, source={"outcomes": outcomes}, type=Terminus.COORDINATOR, capabilities=["amqp:local-transactions"])

    def close(self):
        self.connection.close()
        self.wait(lambda: self.connection.state & Endpoint.REMOTE_CLOSED, "close")
        self.drop()

    def drop(self):
        """Closes the socket without a `close` frame."""
        self.transport.trace(Transport.TRACE_OFF)
        self.socket.close()


class Attached:
    """A link that the broker has accepted. A refusal raises `Closed`. `remote` is the broker's terminus."""

    def __init__(self, peer, link, fields):
        self.peer, self.link = peer, link
        for field, value in (fields or {}).items():
            setattr(link, field, value)
        link.open()
        self.remote = link.remote_target if link.is_sender else link.remote_source
        try:
            self.wait(lambda: self.remote.type != Terminus.UNSPECIFIED, "attach")
        except Closed:
            link.close()
            peer.pump()
            raise

    def wait(self, condition, what="the condition"):
        return self.peer.wait(condition, what, self.link)

    def error(self):
        """Waits until the broker detaches the link with an error, and returns the name of the condition."""
        return self.wait(lambda: self.link.remote_condition, "a detach with an error").name

    def close(self):
        self.link.close()
        self.wait(lambda: self.link.state & Endpoint.REMOTE_CLOSED, "detach")

    def detach(self):
        """Detaches without closing. Proton reports the answer only as an event."""
        events = Collector()
        self.peer.connection.collect(events)

        def is_detached():
            while (event := events.peek()) and event.type != Event.LINK_REMOTE_DETACH:
                events.pop()
            return event

        self.link.detach()
        self.wait(is_detached, "detach")
        events.release()


class Sender(Attached):
    def transfer(self, message, transaction=None):
        """Sends a `Message`, an encoded message (bytes) or a body, and returns the delivery without waiting for its outcome."""
        if not isinstance(message, bytes):
            message = (message if isinstance(message, Message) else Message(body=message)).encode()
        self.wait(lambda: self.link.credit > 0, "credit")
        delivery = self.link.delivery(str(next(self.peer.numbers)))
        if transaction:
            delivery.local.data = [transaction.id]
            delivery.update(TRANSACTIONAL_STATE)
        self.link.stream(message)
        self.link.advance()
        if self.link.snd_settle_mode == Link.SND_SETTLED:
            delivery.settle()
        self.peer.flush()
        return delivery

    def outcome(self, delivery):
        self.wait(lambda: delivery.remote_state, "an outcome")
        return delivery

    def send(self, message, transaction=None):
        """`transfer`, and waits for the outcome, which is in the `remote_state` and `remote` of the result."""
        return self.outcome(self.transfer(message, transaction))


class Received:
    """A delivery. `encoded` has the bytes of all sections."""

    def __init__(self, peer, delivery, encoded):
        self.peer, self.delivery, self.encoded = peer, delivery, encoded

    @cached_property
    def message(self):
        message = Message()
        message.decode(self.encoded)
        if isinstance(message.body, memoryview):
            message.body = bytes(message.body)
        return message

    def settle(self, state, **fields):
        """`fields` are those of the outcome, such as `failed`, `undeliverable` and `annotations`."""
        for field, value in fields.items():
            setattr(self.delivery.local, field, value)
        self.delivery.update(state)
        self.delivery.settle()
        self.peer.flush()
        return self

    def accept(self):
        return self.settle(Delivery.ACCEPTED)


class Receiver(Attached):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.complete, self.partial = deque(), bytearray()

    def arrived(self):
        """The deliveries that were read from the socket and not yet returned by `receive` or `drain`."""
        while delivery := self.link.current:
            if delivery.pending:
                self.partial += self.link.recv(delivery.pending)
            if delivery.partial:
                break
            self.link.advance()
            self.complete.append(Received(self.peer, delivery, bytes(self.partial)))
            self.partial.clear()
        return self.complete

    def receive(self):
        """Waits for the next delivery. Grants one credit if the link has none."""
        if not self.arrived() and self.link.credit <= 0:
            self.link.flow(1)
        return self.wait(self.arrived, "a delivery").popleft()

    def drain(self, credit=1000):
        """The deliveries that are available now, unsettled."""

        def is_drained():
            self.arrived()
            return self.link.credit <= 0

        self.link.drain(credit)
        self.wait(is_drained, "the end of the drain")
        return [self.complete.popleft() for _ in range(len(self.complete))]

    def take(self):
        """Accepts the available messages, and returns their bodies."""
        return [received.accept().message.body for received in self.drain()]


class Management:
    """A link pair to the management node."""

    def __init__(self, peer, name="pair"):
        self.sender = peer.sender("/management", name, link=PAIRED)
        self.receiver = peer.receiver("/management", name, link=PAIRED)

    def request(self, method, path, body=None, identifier="request"):
        self.sender.transfer(Message(id=identifier, subject=method, address=path, reply_to="$me", body=body))

    def __call__(self, *request):
        """The status and the body of the response."""
        self.request(*request)
        response = self.receiver.receive().message
        return int(response.subject), response.body


class Transaction:
    """A transaction that is declared over the link of `Peer.coordinator`."""

    def __init__(self, coordinator):
        self.coordinator = coordinator
        declared = coordinator.send(Described(DECLARE, [None]))
        if declared.remote_state == Delivery.REJECTED:
            raise Closed("transaction", declared.remote.condition)
        self.id = bytes(declared.remote.data[0])

    def settle(self, received, outcome=Delivery.ACCEPTED):
        received.settle(TRANSACTIONAL_STATE, data=[self.id, Described(ulong(outcome), [])])

    def discharge(self, fail):
        """Returns the name of the error, or None."""
        delivery = self.coordinator.send(Described(DISCHARGE, [self.id, fail]))
        return None if delivery.remote_state == Delivery.ACCEPTED else delivery.remote.condition.name

    def commit(self):
        assert (error := self.discharge(False)) is None, error

    def rollback(self):
        assert (error := self.discharge(True)) is None, error
