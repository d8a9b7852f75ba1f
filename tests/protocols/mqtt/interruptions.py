"""States that must outlast a restart of the broker, or the loss of a node.

Each scenario is a generator, which yields once for the interruption. After it, `connect` leads to the server that is
then running. The scenarios share one interruption, because an interruption takes seconds.
"""

import time

import pytest

from protocols.mqtt.steps import numbered, publish_all, unique
from support.mqtt import PUBCOMP, PUBLISH, PUBREC, PUBREL, V311

SCENARIOS = []


def scenario(function):
    SCENARIOS.append(function)
    return function


class Interrupted:
    """Runs the first half of every scenario. A failure is kept for the test of that scenario."""

    def __init__(self, connect):
        self.generators, self.errors = {it: it(connect, unique()) for it in SCENARIOS}, {}
        for function, generator in self.generators.items():
            try:
                next(generator)
            except Exception as error:
                self.errors[function] = error

    def finish(self, function, crashed_at):
        """Runs the second half. `crashed_at` is a time of `time.monotonic`, or None after a shutdown."""
        if function in self.errors:
            raise self.errors[function]
        with pytest.raises(StopIteration):
            self.generators[function].send(crashed_at)


def resume(connect, client_id, **options):
    client = connect(client_id, stored=True, **options)
    assert client.connack.session_present
    return client


@scenario
def subscriptions_and_their_options(connect, name):
    client = connect(name, stored=True)
    client.subscribe(f"{name}/+", f"{name}/a/removed", qos=2, no_local=True, retain_as_published=True, subscription_ids=7)
    client.unsubscribe(f"{name}/a/removed")
    yield
    client, publisher = resume(connect, name), connect()
    client.publish(f"{name}/own")
    publisher.publish(f"{name}/a/removed")
    publisher.publish(f"{name}/a", "new", qos=2, retain=True)
    assert [(it.payload, it.qos, it.retain, it.properties) for it in client.drain()] == [(b"new", 2, True, {"subscription_ids": [7]})]


@scenario
def backlog_of_an_offline_session(connect, name):
    properties = {"content_type": "text/plain", "user_properties": [("a", "1"), ("a", "2")], "correlation_data": b"\xff"}
    connect.subscriber(name, client_id=name, stored=True, version=V311).disconnect()
    publish_all(connect(), name, numbered(50), **properties)
    yield
    assert [(it.payload, it.properties) for it in resume(connect, name).drain()] == [(it, properties) for it in numbered(50)]


@scenario
def ended_sessions(connect, name):
    connect(name, stored=True).disconnect()
    temporary = connect.subscriber(name, client_id=name)
    temporary.publish(name)
    yield
    assert connect().publish(name) < 0x80
    assert not connect(name, stored=True).connack.session_present


@scenario
def retained_messages(connect, name):
    client = connect()
    for level, payload, qos in (("a", "old", 1), ("a", "new", 2), ("b", "transient", 0), ("c", "removed", 1), ("c", "", 1)):
        client.publish(f"{name}/{level}", payload, qos, retain=True, content_type="text/plain")
    yield
    found = connect.subscriber(f"{name}/+", qos=2).drain()
    assert sorted((it.payload, it.qos, it.retain) for it in found) == [(b"new", 2, True), (b"transient", 0, True)]
    assert all(it.properties == {"content_type": "text/plain"} for it in found)


@scenario
def membership_of_a_group(connect, name):
    connect.subscriber(f"$share/group/{name}", client_id=name, stored=True).disconnect()
    connect().publish(name, "job")
    yield
    assert resume(connect, name).receive().payload == b"job"


@scenario
def packet_ids_of_redeliveries(connect, name):
    client, publisher = connect.subscriber(name, client_id=name, qos=2, stored=True), connect()
    for number, payload in enumerate(numbered(7)):
        publisher.publish(name, payload, qos=2 - number % 2)
    client.receive()
    sent = [client.expect(PUBLISH) for _ in range(6)]
    yield
    assert [(it.id, it.payload, it.qos, it.dup) for it in resume(connect, name).drain()] == [(it.id, it.payload, it.qos, True) for it in sent]


def inbound(state):
    """A publisher has reached this state of QoS 2, and then repeats what it does not know to be complete."""

    def steps(connect, name):
        connect.subscriber(name, client_id=f"{name}-reader", qos=2, stored=True).disconnect()
        client = connect(name, stored=True)
        client.send(client.encode.publish(name, "first", qos=2, id=7))
        if state != "publish_sent":
            client.expect(PUBREC)
        if state in ("pubrel_sent", "complete"):
            client.send(client.encode.ack(PUBREL, 7))
        if state == "complete":
            client.expect(PUBCOMP)
        yield
        client = resume(connect, name)
        if state in ("publish_sent", "pubrec_lost"):
            assert client.publish(name, "first", qos=2, id=7, dup=True) == 0
        elif state != "complete":
            assert client.release(7) in ((0, 0x92) if state == "pubrel_sent" else (0,))
        assert client.publish(name, "second", qos=2, id=7) == 0
        assert resume(connect, f"{name}-reader").payloads() == [b"first", b"second"]

    steps.__name__ = f"inbound_qos_2_{state}"
    return steps


def outbound(state):
    """A subscriber has reached this state of QoS 2. Once it has seen PUBREL, a second PUBLISH would be a duplicate."""

    def steps(connect, name):
        client = connect.subscriber(name, client_id=name, qos=2, stored=True)
        connect().publish(name, "first", qos=2)
        id = client.expect(PUBLISH).id
        if state != "publish_received":
            client.send(client.encode.ack(PUBREC, id))
        if state in ("pubrel_received", "pubcomp_sent"):
            client.expect(PUBREL)
        if state == "pubcomp_sent":
            client.send(client.encode.ack(PUBCOMP, id))
        yield
        client = resume(connect, name)
        connect().publish(name, "second", qos=2)
        *messages, last = client.drain()
        assert last.payload == b"second"
        repeated = [(it.kind, it.id) for it in messages + client.inbox]
        allowed = {
            "publish_received": [[(PUBLISH, id)]],
            "pubrec_sent": [[(PUBLISH, id)], [(PUBREL, id)]],
            "pubrel_received": [[(PUBREL, id)]],
            "pubcomp_sent": [[(PUBREL, id)], []],
        }
        assert repeated in allowed[state]

    steps.__name__ = f"outbound_qos_2_{state}"
    return steps


SCENARIOS += map(inbound, ("publish_sent", "pubrec_lost", "pubrec_received", "pubrel_sent", "complete"))
SCENARIOS += map(outbound, ("publish_received", "pubrec_sent", "pubrel_received", "pubcomp_sent"))


@scenario
def will_of_a_temporary_session(connect, name):
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    connect(will={"topic": name})
    yield
    watcher = resume(connect, name)
    assert (watcher.receive().payload, watcher.payloads()) == (b"gone", [])


@scenario
def unfinished_read_of_retained_messages(connect, name):
    publisher = connect()
    for payload in numbered(5):
        publisher.publish(f"{name}/{int(payload)}", payload, retain=True)
    connect.subscriber(f"{name}/+", client_id=name, stored=True, receive_maximum=2).expect(PUBLISH)
    yield
    assert resume(connect, name).payloads() == numbered(5)
    assert resume(connect, name).payloads() == []


@scenario
def delayed_will_that_a_reconnect_cancels(connect, name):
    connect(name, stored=True, will={"topic": name, "will_delay": 3000})
    yield
    watcher = connect.subscriber(name)
    resume(connect, name).disconnect(session_expiry=0)
    connect(name)
    assert watcher.payloads() == []


@scenario
def delayed_will_that_the_end_of_the_session_publishes(connect, name):
    connect(name, stored=True, will={"topic": name, "will_delay": 3000}).disconnect(0x04)
    yield
    watcher = connect.subscriber(name)
    connect(name)
    assert watcher.receive().payload == b"gone"


@scenario
def wills_of_stored_sessions(connect, name):
    connect.subscriber(f"{name}/+", client_id=name, stored=True).disconnect()
    connect(stored=True, will={"topic": f"{name}/discarded"}).disconnect()
    connect(stored=True, will={"topic": f"{name}/immediate", "retain": True})
    connect(stored=True, will={"topic": f"{name}/delayed", "will_delay": 1})
    crashed_at = yield
    watcher = resume(connect, name)
    both = [watcher.receive(), watcher.receive()]
    assert not crashed_at or time.monotonic() - crashed_at >= 5
    assert sorted(it.topic for it in (*both, *watcher.drain())) == [f"{name}/delayed", f"{name}/immediate"]
    assert connect.subscriber(f"{name}/immediate").payloads() == [b"gone"]
