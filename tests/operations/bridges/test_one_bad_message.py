"""A message that a bridge cannot read or deliver affects no other message, is kept, and is reported."""

import signal
import urllib.request

import pika
import pytest

from operations.bridges.parts import LARGE, SMALL_LIMITS, Relay, numbers
from support.waiting import pump_until, until

LOCAL = {"queue": "q", "declare": True}
PROTOCOLS = ["0-9-1", "0-10", "1.0"]
LIMITED = {"x-queue-type": "quorum", "x-delivery-limit": 1}


def pass_large_messages(here, there, protocol, prefetch):
    queue = f"large-{protocol}-{prefetch}"
    there.declare(queue, arguments=LIMITED)
    there.send(queue, "0", "1", LARGE, "2", LARGE, "3", "4")
    here.bridge("b", {"remote": there.remote(protocol=protocol), "queue": queue}, LOCAL, wait=None, prefetch=prefetch)
    until(lambda: here.api.request("GET", "queues/%2F/q")[0] == 200, "the bridge declares its target")
    assert here.bodies("q", 5) == numbers(5)
    here.wait("b", state="running", error="limits.incomplete_message_bytes", held=2, forwarded=5, failures=0, unconfirmed=0)
    until(lambda: "a bridge cannot read a message" in here.log(), "the warning")
    with urllib.request.urlopen(f"{here.http}/metrics") as metrics:
        assert 'fairlead_bridge_held_messages{bridge="b",vhost="/"} 2' in metrics.read().decode()
    here.api.delete(here.path("b"))
    assert there.bodies(queue, 2) == [LARGE, LARGE]
    assert (there.depth(queue), here.depth("q")) == (0, 0)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_message_that_is_too_large_to_read_stays_at_the_source(broker, there, protocol):
    here = broker(limits=SMALL_LIMITS)
    for prefetch in [1, 1000]:
        pass_large_messages(here, there, protocol, prefetch)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_held_message_is_delivered_once_while_consumers_come_and_go(broker, there, protocol):
    here = broker(limits=SMALL_LIMITS)
    there.declare("q", arguments=LIMITED)
    there.send("q", LARGE)
    here.bridge("b", {"remote": there.remote(protocol=protocol), "queue": "q"}, LOCAL, wait="idle", when="consumers")
    got = []
    for body in numbers(2):
        there.send("q", body)
        with here.open() as connection:
            connection.channel().basic_consume("q", lambda *delivery: got.append(delivery[3].decode()), auto_ack=True)
            pump_until(connection, lambda body=body: body in got)
        here.wait("b", state="idle", held=1, failures=0)
    until(lambda: there.queue("q")["messages"] == 1, "the acknowledgements")


def test_once_does_not_finish_while_it_holds_a_message(broker, there):
    here = broker(limits=SMALL_LIMITS)
    there.declare("q")
    there.send("q", "0", LARGE, "1")
    here.bridge("b", {"remote": there.remote(), "queue": "q"}, LOCAL, wait=None, when="once")
    here.wait("b", state="running", held=1, forwarded=2, backlog=0)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_routing_key_that_is_not_utf_8_is_parked(here, there, protocol):
    there.declare("q", "amq.fanout", arguments=LIMITED)
    for key, body in [("good", "0"), ("cafe-key", "bad"), ("good", "1")]:
        there.send(key, body, exchange="amq.fanout")
    with Relay(there.port) as relay:
        relay.replaced = (b"cafe-key", b"caf\xe9-key")
        here.bridge("b", {"remote": there.remote(relay.port, protocol=protocol), "queue": "q"}, LOCAL, wait=None)
        here.wait("b", forwarded=2, parked=1, failures=0)
    assert here.bodies("q", 2) == numbers(2)
    ((_, properties, body),) = here.receive("bridge.b.parked", 1)
    assert body.endswith(b"bad")
    assert "caf\\xe9-key" in f"{properties.headers['x-bridge-routing-key']} {properties.headers} {body}"


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_unreadable_messages_from_rabbitmq(broker, rabbit, protocol):
    here = broker(limits=SMALL_LIMITS)
    for prefetch in [1, 1000]:
        pass_large_messages(here, rabbit, protocol, prefetch)
    rabbit.declare(protocol, "amq.fanout", arguments=LIMITED)
    for key, body in [("good", "0"), (b"caf\xe9", "bad"), ("good", "1")]:
        rabbit.send(key, body, exchange="amq.fanout")
    here.bridge("keys", {"remote": rabbit.remote(protocol=protocol), "queue": protocol}, LOCAL, wait=None)
    here.wait("keys", forwarded=2, parked=1, failures=0)
    assert here.bodies("q", 2) == numbers(2)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_forbidden_routing_key_is_parked(here, there, protocol):
    there.declare("q", "amq.topic", "#")
    there.api.add_user("mover")
    there.api.put("topic-permissions/%2F/mover", exchange="amq.topic", write="^good$", read=".*")
    here.declare("q", "amq.fanout")
    for key in ["bad", "good"]:
        here.send(key, key, exchange="amq.fanout")
    here.bridge("b", LOCAL, {"remote": {"urls": [there.url("mover:secret")], "protocol": protocol}, "exchange": "amq.topic"}, wait=None)
    here.wait("b", forwarded=1, parked=1)
    assert (there.bodies("q", 1), here.bodies("bridge.b.parked", 1)) == (["good"], ["bad"])


@pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
def test_a_shovel_parks_a_message_whose_own_exchange_is_missing(here, there, protocol):
    there.declare("q")
    here.api.put("exchanges/%2F/only-here", type="fanout")
    here.declare("q", "only-here")
    here.send("k", "bad", exchange="only-here")
    here.send("q", "good")
    here.api.put("parameters/shovel/%2F/b", value={"src-uri": "amqp://", "src-queue": "q", "dest-uri": there.url(), "dest-protocol": protocol})
    here.wait("b", forwarded=1, parked=1)
    assert (there.bodies("q", 1), here.bodies("bridge.b.parked", 1)) == (["good"], ["bad"])


@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish"])
def test_a_message_above_the_byte_limit_of_the_target_queue_is_parked(here, overflow):
    here.declare("q", arguments={"x-max-length-bytes": 1000, "x-overflow": overflow})
    here.declare("out")
    here.send("out", "0", "x" * 2000, "1")
    here.bridge("b", {"queue": "out"}, LOCAL, wait=None)
    here.wait("b", forwarded=2, parked=1)
    assert here.bodies("q", 2) == numbers(2)


def push_oversized_messages(here, there, protocol):
    queue, oversized = f"small-{protocol}", ["x" * 9000, "y" * 20_000]
    there.declare(queue, arguments={"x-max-length-bytes": 1000, "x-overflow": "reject-publish"})
    here.declare("q")
    here.bridge("b", LOCAL, {"remote": there.remote(protocol=protocol), "queue": queue})
    for number, body in enumerate(oversized):
        here.send("q", body, str(number))
        assert there.bodies(queue, 1) == [str(number)]
    here.wait("b", forwarded=2, parked=2, failures=0)
    assert here.bodies("bridge.b.parked", 2) == oversized


@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_a_message_above_the_byte_limit_of_a_remote_queue_is_parked(here, there, protocol):
    push_oversized_messages(here, there, protocol)


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_a_message_above_the_byte_limit_of_a_queue_in_rabbitmq_is_parked(here, rabbit, protocol):
    push_oversized_messages(here, rabbit, protocol)


def park(here, name="b"):
    """Parks three messages without a delivery mode, and returns the name of their queue."""
    here.declare("q", "amq.fanout", arguments=LIMITED)
    here.send("key", *numbers(3), exchange="amq.fanout", properties=pika.BasicProperties())
    here.bridge(name, LOCAL, {"exchange": "amq.direct"}, wait=None)
    here.wait(name, parked=3)
    return next(it["name"] for it in here.api.get("queues") if it["name"] != "q")


def test_parked_messages_survive_a_crash_and_return_with_their_routing_key(here):
    queue = park(here)
    here.api.delete(here.path("b"))
    here.restart(signal.SIGKILL)
    assert here.depth(queue) == 3
    here.declare("repaired")
    here.ctl("queues", "move", queue, "repaired", "--keep-routing-key")
    assert {(it.exchange, it.routing_key) for it, _, _ in here.receive("repaired", 3)} == {("amq.fanout", "key")}


@pytest.mark.parametrize(("kind", "name"), [("policies", "b"), ("operator-policies", "b" * 250)], ids=["regular", "operator"])
def test_a_policy_does_not_remove_parked_messages(here, kind, name):
    here.api.put(f"{kind}/%2F/all", pattern="^[^q]", definition={"message-ttl": 0})
    queue = park(here, name)
    here.declare("witness")
    here.api.put(f"{kind}/%2F/all", pattern="^[^q]", definition={"expires": 1, "max-length": 1})
    until(lambda: here.api.request("GET", "queues/%2F/witness")[0] == 404, "the expiry of an ordinary queue")
    assert here.bodies(queue, 3) == numbers(3)


@pytest.mark.long
def test_properties_that_have_outgrown_a_frame_stay_at_the_source(here, rabbit):
    rabbit.declare("grown")
    # The header x-death adds the bytes that no longer fit.
    rabbit.declare("expiring", arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "grown"})
    rabbit.send("expiring", "bad", properties=pika.BasicProperties(headers={"padding": "x" * 131_000}))
    rabbit.send("expiring", "good")
    here.bridge("b", {"remote": rabbit.remote(), "queue": "grown"}, LOCAL, wait=None)
    here.wait("b", error="bytes of properties", held=1, forwarded=1, failures=0)
