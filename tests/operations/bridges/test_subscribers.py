"""The local subscribers of a bridged exchange do not disturb each other."""

import signal
from collections import Counter

import pika
import pytest

from operations.bridges.parts import numbers
from support.waiting import until

FULL_AFTER_ONE = {"x-max-length": 1, "x-overflow": "reject-publish"}


def fill_one_subscriber(here, source, **remote):
    """Leaves two messages waiting for `small`, and sends several windows of other messages past them."""
    here.declare("audit", "amq.topic", "#")
    here.declare("small", "amq.topic", "slow", FULL_AFTER_ONE)
    place = {"remote": source.remote(**remote)} if source is not here else {}
    here.bridge("b", {**place, "exchange": "amq.direct", "keys": ["slow", "other"]}, {"exchange": "amq.topic"}, prefetch=5)
    source.send("slow", "first", "second", exchange="amq.direct")
    here.wait("b", error="the queue 'small' is full")
    source.send("slow", "third", exchange="amq.direct")
    source.send("other", *numbers(30), exchange="amq.direct")
    here.wait("b", forwarded=31, unconfirmed=2)
    audited = here.bodies("audit", here.depth("audit"))
    assert [body for body in audited if body.isdigit()] == numbers(30)
    # Only the message whose refusal has revealed the full queue may be repeated.
    assert Counter(body for body in audited if not body.isdigit()) - Counter(second=2) == Counter(first=1, third=1)
    assert "second" in audited


@pytest.mark.parametrize("protocol", ["0-9-1", "0-10", "1.0", "local"])
def test_a_full_queue_delays_only_its_own_messages(here, broker, protocol):
    fill_one_subscriber(here, here if protocol == "local" else broker(), protocol=protocol)
    assert here.bodies("small", 3) == ["first", "second", "third"]
    here.wait("b", forwarded=33, unconfirmed=0, dropped=0)
    assert here.depth("audit") == 0


@pytest.mark.long
def test_rabbitmq_takes_the_acknowledgements_that_overtake(here, rabbit):
    fill_one_subscriber(here, rabbit)
    assert here.bodies("small", 3) == ["first", "second", "third"]
    here.wait("b", forwarded=33, failures=0)


def test_the_waiting_messages_survive_a_crash(here, there):
    fill_one_subscriber(here, there)
    here.restart(signal.SIGKILL)
    assert sorted(here.bodies("small", 3)) == ["first", "second", "third"]


def test_the_deletion_of_the_full_queue_ends_the_wait(here, there):
    fill_one_subscriber(here, there)
    here.api.delete("queues/%2F/small")
    here.wait("b", forwarded=33, unconfirmed=0)
    assert here.depth("audit") == 0


def test_a_subscriber_behind_an_exchange_binding_gets_one_copy(here, there):
    for side in (here, there):
        side.api.post("bindings/%2F/e/amq.direct/e/amq.topic", routing_key="k")
    for exchange in ("amq.direct", "amq.topic"):
        here.declare(f"of.{exchange}", exchange, "k")
        source = {"remote": there.remote(), "exchange": exchange, "keys": "follow"}
        here.bridge(exchange, source, {"exchange": exchange}, skip_bridged_queues=True)
    until(lambda: len(there.keys("amq.direct")) == 2 and there.keys("amq.topic"), "the buffers are bound")
    here.wait("amq.direct", state="running")
    there.send("k", *numbers(5), exchange="amq.direct")
    for exchange in ("amq.direct", "amq.topic"):
        here.wait(exchange, forwarded=5)
    assert [here.depth("of.amq.direct"), here.depth("of.amq.topic")] == [5, 5]


@pytest.mark.parametrize("protocol", ["0-9-1", "0-10", "1.0"])
def test_bindings_that_differ_only_in_their_headers_each_get_copies(here, there, protocol):
    modes = {"a": {"x-match": "all"}, "b": {"x-match": "all"}, "c": {}}
    for queue, mode in modes.items():
        here.declare(queue)
        here.api.post(f"bindings/%2F/e/amq.match/q/{queue}", routing_key="same", arguments={**mode, "for": queue})
    here.bridge("b", {"remote": there.remote(protocol=protocol), "exchange": "amq.match", "keys": "follow"}, {"exchange": "amq.match"})
    until(lambda: len(there.keys("amq.match")) == 3, "the buffer's bindings")
    here.api.delete("queues/%2F/a")
    until(lambda: len(there.keys("amq.match")) == 2, "the removal of one binding")
    for queue in "bc":
        there.send("other", queue, exchange="amq.match", properties=pika.BasicProperties(headers={"for": queue}))
        assert here.bodies(queue, 1) == [queue]


def test_a_mode_that_amqp_0_10_lacks_does_not_stop_the_copies(here, there):
    here.declare("q")
    here.api.post("bindings/%2F/e/amq.match/q/q", arguments={"x-match": "any-with-x", "x-for": "q"})
    here.bridge("b", {"remote": there.remote(protocol="0-10"), "exchange": "amq.match", "keys": "follow"}, {"exchange": "amq.match"})
    for name in ["other", "q"]:
        there.send("k", name, exchange="amq.match", properties=pika.BasicProperties(headers={"x-for": name}))
    assert here.bodies("q", 1) == ["q"]


def test_copies_for_queues_that_other_bridges_fill_are_not_reported_as_lost(here, there):
    for broker in (here, there):
        broker.api.put("exchanges/%2F/shards", type="x-consistent-hash", durable=True)
        broker.api.put("queues/%2F/shard", durable=True)
        broker.api.post("bindings/%2F/e/amq.topic/e/shards", routing_key="#")
        broker.api.post("bindings/%2F/e/shards/q/shard", routing_key="1")
    here.bridge("shard", {"remote": there.remote(), "queue": "shard"}, {"queue": "shard"})
    here.bridge("copies", {"remote": there.remote(), "exchange": "amq.topic", "keys": "follow"}, {"exchange": "amq.topic"}, skip_bridged_queues=True)
    here.wait("copies", state="running")
    there.send("k", *numbers(20), exchange="amq.topic")
    for name in ("shard", "copies"):
        here.wait(name, forwarded=20, dropped=0)
    assert (here.api.get("queues/%2F/shard")["messages"], here.api.get("discards")["total"]) == (20, 0)
    assert here.api.get("exchanges/%2F/amq.topic")["message_stats"]["drop_unroutable"] == 0
