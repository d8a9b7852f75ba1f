"""What bridges do with messages between two Fairleads."""

import signal

import pika
import pytest

from operations.bridges.parts import numbers
from support.waiting import pump_until, until

PROTOCOLS = ["0-9-1", "0-10", "1.0"]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_queue_is_pulled_and_pushed_back_in_order_with_its_properties(here, there, protocol):
    remote = there.remote(protocol=protocol)
    there.declare("out")
    properties = pika.BasicProperties(delivery_mode=2, content_type="text/plain", correlation_id="c", priority=3, headers={"n": 7}, user_id="guest")
    there.send("out", *numbers(50), "x" * 300_000, "", properties=properties)
    here.bridge("pull", {"remote": remote, "queue": "out"}, {"queue": "middle", "declare": True})
    here.bridge("push", {"queue": "middle"}, {"remote": remote, "queue": "in", "declare": True})
    got = there.receive("in", 52)
    assert [body.decode() for _, _, body in got] == [*numbers(50), "x" * 300_000, ""]
    first = got[0][1]
    assert (first.delivery_mode, first.content_type, first.correlation_id, first.priority) == (2, "text/plain", "c", 3)
    assert (first.headers["n"], first.user_id) == (7, None)
    for name in ["pull", "push"]:
        here.wait(name, forwarded=52, unconfirmed=0, backlog=0)
    until(lambda: there.queue("out")["messages"] == 0, "the acknowledgements")


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_an_exchange_is_copied_through_a_buffer_that_outlives_a_pause(here, there, protocol):
    here.declare("prices", "amq.topic", "#")
    here.bridge("b", {"remote": there.remote(protocol=protocol), "exchange": "amq.topic", "keys": ["eu.*"]}, {"exchange": "amq.topic"})
    there.send("us.a", "unwanted", exchange="amq.topic")
    there.send("eu.a", "first", exchange="amq.topic")
    assert [(method.routing_key, body) for method, _, body in here.receive("prices", 1)] == [("eu.a", b"first")]
    here.ctl("bridges", "pause", "b")
    until(lambda: not there.api.get("consumers"), "the end of the consumer")
    there.send("eu.b", "second", exchange="amq.topic")
    here.restart(signal.SIGKILL)
    here.wait("b", state="paused")
    here.ctl("bridges", "resume", "b")
    assert here.bodies("prices", 1) == ["second"]
    here.ctl("bridges", "delete", "b")
    until(lambda: not there.api.get("queues"), "the deletion of the buffer")


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_follow_mirrors_bindings_and_reconciles_them_after_a_restart(here, there, protocol):
    here.bridge("b", {"remote": there.remote(protocol=protocol), "exchange": "amq.direct", "keys": "follow"}, {"exchange": "amq.direct"})
    here.declare("a", "amq.direct", "a")
    here.declare("b", "amq.direct", "b")
    until(lambda: there.keys("amq.direct") == ["a", "b"], "the mirrored bindings")
    here.api.post("bridges/%2F/b/pause")
    until(lambda: not there.api.get("consumers"), "the end of the consumer")
    here.api.delete("queues/%2F/a")
    here.restart(signal.SIGKILL)
    here.api.post("bridges/%2F/b/resume")
    until(lambda: there.keys("amq.direct") == ["b"], "the removal of the stale binding")
    there.send("b", "wanted", exchange="amq.direct")
    assert here.bodies("b", 1) == ["wanted"]


@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_when_consumers_leaves_messages_at_the_source_until_somebody_consumes(here, there, protocol):
    there.declare("work")
    there.send("work", *numbers(100))
    here.bridge("b", {"remote": there.remote(protocol=protocol), "queue": "work"}, {"queue": "work", "declare": True}, wait="idle", when="consumers")
    here.wait("b", backlog=100, forwarded=0)
    with here.open() as connection:
        channel, got = connection.channel(), []
        channel.basic_qos(prefetch_count=5)
        channel.basic_consume("work", lambda _, method, __, body: got.append((method.delivery_tag, body.decode())))
        pump_until(connection, lambda: len(got) == 5)
        # The consumer is stuck, so most of the backlog stays where other consumers can take it.
        until(lambda: here.api.get("bridges/%2F/b")["backlog"] not in (100, None), "the next inspection")
        assert there.depth("work") >= 80
        acknowledged = 0
        while acknowledged < 100:
            pump_until(connection, lambda: len(got) > acknowledged)  # noqa: B023 - it is called before the next change
            acknowledged = len(got)
            channel.basic_ack(got[-1][0], multiple=True)
    assert [body for _, body in got] == numbers(100)


@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_once_moves_what_was_there_and_stays_finished(here, there, protocol):
    there.declare("q")
    there.send("q", *numbers(10))
    here.bridge("b", {"remote": there.remote(protocol=protocol), "queue": "q"}, {"queue": "q", "declare": True}, wait="finished", when="once")
    there.send("q", "later")
    here.restart(signal.SIGKILL)
    here.wait("b", state="finished")
    assert (here.bodies("q", 10), there.depth("q")) == (numbers(10), 1)
    here.ctl("bridges", "restart", "b")
    assert here.bodies("q", 1) == ["later"]


def test_a_bridge_joins_two_virtual_hosts(here):
    here.api.put("vhosts/shop")
    here.api.put("queues/shop/in", durable=True)
    here.declare("out")
    here.bridge("b", {"queue": "out"}, {"vhost": "shop", "queue": "in"})
    here.send("out", "one")
    until(lambda: here.api.get("queues/shop/in")["messages"] == 1, "the message")


@pytest.mark.parametrize(("count", "protocol"), [(2, "0-9-1"), (3, "0-9-1"), (2, "1.0")])
def test_a_ring_delivers_each_message_once_on_each_broker(broker, count, protocol):
    ring = [broker() for _ in range(count)]
    for index, node in enumerate(ring):
        node.declare("all", "amq.topic", "#")
        node.bridge("b", {"remote": ring[index - 1].remote(protocol=protocol), "exchange": "amq.topic", "keys": ["#"]}, {"exchange": "amq.topic"})
    for node in ring:
        node.send("k", node.name, exchange="amq.topic")
    for node in ring:
        # A message that has come round is dropped by the bridge of the broker where it began.
        node.wait("b", forwarded=count - 1, dropped=1)
        assert sorted(node.bodies("all", count)) == [it.name for it in ring]
        assert node.depth("all") == 0


def test_a_moved_message_in_a_loop_is_parked(here, there):
    for node, other in [(here, there), (there, here)]:
        node.declare("q")
        node.bridge("b", {"queue": "q"}, {"remote": other.remote(), "queue": "q", "declare": True})
    here.send("q", "round")
    here.wait("b", parked=1)
    assert here.bodies("bridge.b.parked", 1) == ["round"]
