"""What clients and a receiver of OTLP see of the broker's traces."""

import json
import os
import random
import socket
import subprocess
import time
import urllib.request
from functools import partial
from pathlib import Path

import pika
import pytest

from support import mqtt
from support.publishing import publish
from support.waiting import TIMEOUT, pump_until, until

HERE = Path(__file__).parent
TRACE, PRODUCER = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
PARENT = f"00-{TRACE}-{PRODUCER}-01"
SAMPLED = {"traceparent": PARENT, "tracestate": "shop=1,bank=2", "customer": 7}


def publish_order(channel, headers=SAMPLED, exchange="", key="orders", body=b"two apples", **properties):
    publish(channel, key, body, exchange=exchange, mandatory=True, headers=headers, **properties)


def take(channel):
    return channel.basic_get("orders", auto_ack=True)[1].headers


def run(*command, **environment):
    done = subprocess.run(list(map(str, command)), env=os.environ | environment, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 0, done.stderr
    return done.stdout and json.loads(done.stdout)


def python(node, headers):
    publish_order(node.channel(), headers or None, delivery_mode=2)


def javascript(node):
    return run("node", HERE / "consumer.mjs", node.port)


def qpid(node, *headers, timeout=0):
    program = [os.environ["PYTHON_2"], HERE / "client_0_10.py"]
    return run(*program, node.port, timeout, *map(json.dumps, headers), PYTHONPATH=os.environ["QPID_PYTHON"])


resumable = partial(qpid, timeout=60)
WAYS = [(python, javascript), (python, qpid), (qpid, javascript), (qpid, qpid), (resumable, resumable)]


@pytest.mark.parametrize(("produce", "consume"), WAYS)
def test_the_brokers_spans_are_between_producer_and_consumer(start, receiver, produce, consume):
    node = start(service_name="shop")
    before = time.time_ns()
    produce(node, SAMPLED)
    between = time.time_ns()
    headers = consume(node)
    spans = published, route, store, deliver, settle = [receiver.one(step) for step in ["publish", "route", "store", "deliver", "settle"]]
    assert [span.parent for span in spans] == [PRODUCER, published.id, published.id, published.id, deliver.id]
    assert headers == SAMPLED | {"traceparent": f"00-{TRACE}-{deliver.id}-01"}
    assert {(span.trace, span.state, span.service, span.failed) for span in spans} == {(TRACE, "shop=1,bank=2", "shop", False)}
    assert before < published.start < route.start < route.end < store.start < store.end < published.end < between
    assert between < deliver.start < deliver.end < settle.start < settle.end < time.time_ns()
    assert (published.outcome, settle.outcome) == ("confirmed", "accepted")
    assert published.attributes["network.protocol.version"] == ("0-9-1" if produce is python else "0-10")
    assert deliver.attributes["messaging.destination.subscription.name"] == "orders"


def test_spans_follow_the_conventions_and_stay_out_of_the_log(start, receiver):
    node = start(level="info,fairlead_traces=off")
    publish_order(node.channel(), message_id="m", correlation_id=PARENT)
    assert node.channel().basic_get("orders", auto_ack=True)[1].correlation_id == PARENT
    node.terminate()
    assert [(span.name, span.kind) for span in receiver.spans] == [
        ("route amq.default", "internal"),
        ("publish amq.default", "consumer"),
        ("deliver amq.default", "producer"),
    ]
    assert receiver.one("publish").attributes == {
        "messaging.system": "fairlead",
        "messaging.operation.name": "publish",
        "messaging.operation.type": "process",
        "messaging.destination.name": "amq.default",
        "messaging.message.id": "m",
        "messaging.message.conversation_id": PARENT,
        "messaging.message.body.size": 10,
        "messaging.fairlead.destination.routing_key": "orders",
        "messaging.fairlead.vhost": "/",
        "messaging.fairlead.outcome": "confirmed",
        "network.protocol.name": "amqp",
        "network.protocol.version": "0-9-1",
    }
    assert "messaging" not in node.log()


@pytest.mark.parametrize("protocol", ["mqtt", "stomp"])
def test_spans_name_the_protocols_other_than_amqp(start, receiver, protocol):
    node, packets = start(), mqtt.Encoder(mqtt.V5)
    channel = node.channel()
    channel.queue_bind("orders", "amq.topic", "orders")
    login, message = {
        "mqtt": (packets.connect("till"), packets.publish("orders", user_properties=[("traceparent", PARENT)])),
        "stomp": (b"CONNECT\nlogin:guest\npasscode:guest\n\n\0", f"SEND\ndestination:/topic/orders\ntraceparent:{PARENT}\n\n\0".encode()),
    }[protocol]
    with socket.create_connection(("127.0.0.1", node.port), TIMEOUT) as client:
        client.sendall(login + message)
        until(lambda: channel.basic_get("orders", auto_ack=True)[0], "the message")
    node.terminate()
    attributes = receiver.one("publish").attributes
    assert (attributes["network.protocol.name"], attributes.get("network.protocol.version")) == (protocol, None)


@pytest.mark.parametrize("given", [{}, {"customer": 7}])
@pytest.mark.parametrize(("produce", "consume"), WAYS[:4])
def test_the_broker_begins_a_trace(start, receiver, produce, consume, given):
    node = start(sample_one_in=1)
    produce(node, given)
    headers = consume(node)
    published, deliver = receiver.one("publish"), receiver.one("deliver")
    assert (published.parent, deliver.parent) == ("", published.id)
    assert headers == given | {"traceparent": f"00-{published.trace}-{deliver.id}-01"}


@pytest.mark.parametrize(("one_in", "traces"), [(0, 0), (10, 3)])
def test_one_in_so_many_is_sampled(start, receiver, one_in, traces):
    node = start(sample_one_in=one_in)
    channel = node.channel()
    for _ in range(30):
        publish_order(channel, None)
    assert sum(take(channel) is not None for _ in range(30)) == traces
    node.terminate()
    assert len({span.trace for span in receiver.spans}) == traces


def test_unsampled_and_malformed_contexts_and_full_heads_pass_unchanged(start, receiver):
    node = start(sample_one_in=1)
    parents = [PARENT[:-1] + "0", "", 7, None, [PARENT], "00-1-1-01", PARENT.upper(), PARENT + "-more", "ff" + PARENT[2:], "-" * 30_000]
    parents += [PARENT.replace(TRACE, "0" * 32), PARENT.replace(PRODUCER, "0" * 16), PARENT.replace("4b", "é"), PARENT.replace("-4", "-+")]
    channel = node.channel()
    for headers in [{"traceparent": parent} for parent in parents] + [{"long": "x" * 4000}]:
        publish_order(channel, headers)
        qpid(node, headers)
        assert [take(channel), take(channel)] == [headers, headers]
    node.terminate()
    assert receiver.spans == []


@pytest.mark.parametrize("state", ["no pair", "é=1", "a=b," * 10_000, 7], ids=range(4))
def test_a_bad_state_goes_to_the_consumer_but_not_into_spans(start, receiver, state):
    channel = start().channel()
    publish_order(channel, SAMPLED | {"tracestate": state})
    assert take(channel)["tracestate"] == state
    assert receiver.one("deliver").state == ""


@pytest.mark.parametrize("size", [0, 1_000_000])
def test_a_trace_goes_on_after_a_restart(start, receiver, size):
    node, body = start(), random.randbytes(size)
    publish_order(node.channel(), body=body, delivery_mode=2)
    node.terminate()
    _, properties, got = node.start().channel().basic_get("orders")
    deliver = receiver.one("deliver")
    assert (got, deliver.parent) == (body, receiver.one("publish").id)
    assert deliver.id in properties.headers["traceparent"]


def test_each_delivery_has_its_outcome(start, receiver):
    node = start()
    channel = node.channel()
    publish_order(channel)
    channel.basic_get("orders")
    channel.close()
    receiver.one("settle")
    channel = node.channel()
    for requeue in [True, False]:
        channel.basic_reject(channel.basic_get("orders")[0].delivery_tag, requeue)
    node.terminate()
    assert [span.outcome for span in receiver.of("settle")] == [None, "released", "rejected"]
    assert [span.attributes["messaging.fairlead.redelivered"] for span in receiver.of("deliver")] == [False, True, True]


def test_transactions(start, receiver):
    channel = start().channel(confirms=False)
    channel.tx_select()
    publish_order(channel)
    channel.tx_commit()
    channel.basic_ack(channel.basic_get("orders")[0].delivery_tag)
    before = time.time_ns()
    channel.tx_commit()
    assert (receiver.one("publish").outcome, receiver.one("settle").outcome) == ("transacted", "accepted")
    assert receiver.one("settle").end > before


@pytest.mark.parametrize(("exchange", "key", "error"), [("", "nowhere", "unroutable"), ("missing", "", "refused"), ("", "full", "refused")])
def test_a_publish_that_fails_is_an_error(start, receiver, exchange, key, error):
    channel = start().channel()
    channel.queue_declare("full", durable=True, arguments={"x-max-length": 0, "x-overflow": "reject-publish"})
    with pytest.raises(pika.exceptions.AMQPChannelError):
        publish_order(channel, exchange=exchange, key=key)
    span = receiver.one("publish")
    assert (span.failed, span.attributes["error.type"]) == (True, error)


def flow(node, count):
    """Sends so many traced messages, each with an untraced one behind it, and takes them without settling; their headers."""
    channel, got = node.channel(confirms=False), []
    for _ in range(count):
        publish_order(channel)
        publish_order(channel, SAMPLED | {"traceparent": PARENT[:-1] + "0"})
    channel.basic_consume("orders", lambda _channel, _method, properties, _body: got.append(properties.headers))
    pump_until(channel.connection, lambda: len(got) == 2 * count)
    return got


def test_a_consumer_that_never_settles_holds_a_limited_number_of_spans(start, receiver):
    node = start()
    parents = [headers["traceparent"].split("-")[2] for headers in flow(node, 1100)]
    node.connections[-1].close()
    until(lambda: len(receiver.of("settle")) >= 1024)
    node.terminate()
    assert len(receiver.of("settle")) == 1024
    assert parents == [parent for span in receiver.of("deliver") for parent in (span.id, PRODUCER)]


@pytest.mark.parametrize("listens", [False, True], ids=["refuses", "never answers"])
def test_a_dead_receiver_disturbs_nobody(start, listens):
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        if listens:
            dead.listen()
        node = start(endpoint=f"http://127.0.0.1:{dead.getsockname()[1]}")
        # More spans than may wait. Trying to send them all would take longer than `terminate` waits.
        flow(node, 3500)
        until(lambda: "spans were dropped" in node.log())
        node.terminate()
        assert node.log().count("spans were dropped") == 1 + listens


@pytest.mark.parametrize("status", [429, 502, 503, 504])
def test_spans_are_sent_again_when_the_receiver_is_back(start, receiver, status):
    receiver.status = status
    node = start()
    publish_order(node.channel())
    until(lambda: receiver.refusals)
    receiver.status = 200
    take(node.channel())
    assert receiver.one("publish").trace == receiver.one("deliver").trace == TRACE
    assert lost(node) == 0


def lost(node):
    with urllib.request.urlopen(node.http + "/metrics") as answer:
        return next(int(line.split()[1]) for line in answer if line.startswith(b"fairlead_spans_lost_total "))


# The second answer is a partial success with one rejected span.
@pytest.mark.parametrize(("status", "answer", "reason"), [(400, b"", "http status: 400"), (200, b"\x0a\x09\x08\x01\x12\x05quota", "quota")])
def test_rejected_spans_are_counted_and_logged(start, receiver, status, answer, reason):
    receiver.status, receiver.answer = status, answer
    node = start()
    publish_order(node.channel())
    until(lambda: reason in node.log())
    assert lost(node) > 0


def test_variables_of_opentelemetry_are_read_or_named_as_ignored(start, receiver, monkeypatch):
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "team=the%20shop")
    monkeypatch.setenv("OTEL_SERVICE_NAME", "other")
    node = start()
    publish_order(node.channel())
    assert receiver.one("publish").resource.items() >= {"team": "the shop", "service.name": "fairlead"}.items()
    assert 'variables="OTEL_SERVICE_NAME"' in node.log()


@pytest.mark.parametrize("on", [False, True])
def test_without_an_endpoint_there_is_no_thread_and_no_change(start, on):
    node = start() if on else start(endpoint="", sample_one_in=1)
    publish_order(node.channel())
    threads = [path.read_text() for path in Path(f"/proc/{node.process.pid}/task").glob("*/comm")]
    assert ("traces\n" in threads, take(node.channel()) != SAMPLED) == (on, on)


@pytest.mark.parametrize("form", ["{}", "https://{}", "http://ann:hunter2@{}", "http://{}?a", "http://{}00000", "http://", "http://{}/a b"])
def test_a_bad_endpoint_is_refused_at_the_start(start, receiver, form):
    with pytest.raises(AssertionError, match=r"traces.endpoint.*expected http://HOST") as refusal:
        start(endpoint=form.format(f"127.0.0.1:{receiver.server_port}"))
    assert "hunter2" not in str(refusal.value)
