"""Bridges with a real RabbitMQ: as their remote, in a ring, as the client, and as the broker that is left behind."""

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pika
import pytest

from cluster.counting import Consumer, Publisher
from operations.bridges.parts import numbers
from support.migration_page import page_steps
from support.node import binary
from support.waiting import TIMEOUT, pump_until, until

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("empty_rabbit")]


def federate(node, upstream, hops):
    node.api.put("parameters/federation-upstream/%2F/up", value={"uri": upstream.url(), "max-hops": hops})
    node.api.put("policies/%2F/p", pattern="^ring$", definition={"federation-upstream": "up"})


@pytest.mark.parametrize(("fairleads", "hops"), [(1, 1), (1, 2), (2, 2), (2, 5)])
def test_a_ring_with_rabbitmq_delivers_each_message_once_on_each_broker(broker, rabbit, fairleads, hops):
    ring = [rabbit, *(broker() for _ in range(fairleads))]
    for node in ring:
        node.api.put("exchanges/%2F/ring", type="topic", durable=True)
        node.declare("all", "ring", "all.#")
        node.declare("own", "ring", node.name)
    for index, node in enumerate(ring):
        federate(node, ring[index - 1], hops)

    def drained(node, queue):
        return node.bodies(queue, node.depth(queue))

    # A probe shows that the binding of one broker has travelled to another one.
    for target in ring:
        for source in ring:
            probe = f"from {source.name}"
            until(lambda s=source, t=target, p=probe: s.send(t.name, p, exchange="ring") or p in drained(t, "own"), probe, pause=0.1)
    # The second round takes the same paths, so a duplicate of the first one would arrive among its messages.
    for name in ["first", "second"]:
        sent = [f"{name} {node.name} {number}" for node in ring for number in range(20)]
        for node in ring:
            node.send("all.x", *(body for body in sent if f" {node.name} " in body), exchange="ring")
        for node in ring:
            assert sorted(node.bodies("all", len(sent))) == sorted(sent), node.name
    assert [node.depth("all") for node in ring] == [0] * len(ring)


def test_rabbitmqs_refusals_are_reported_and_its_limit_parks_a_message(here, rabbit):
    here.bridge("login", {"remote": {"urls": [rabbit.url("guest:wrong")]}, "queue": "q"}, {"queue": "in", "declare": True}, wait=None)
    here.bridge("missing", {"remote": rabbit.remote(), "queue": "none"}, {"queue": "in", "declare": True}, wait=None)
    here.bridge("protocol", {"remote": rabbit.remote(protocol="0-10"), "queue": "q"}, {"queue": "in", "declare": True}, wait=None)
    for name, error in [("login", "ACCESS_REFUSED"), ("missing", "no queue 'none'"), ("protocol", "does not speak AMQP 0-10")]:
        here.wait(name, state="retrying", error=error)
    here.declare("out")
    here.send("out", "before", "x" * (17 << 20), "after")
    here.bridge("push", {"queue": "out"}, {"remote": rabbit.remote(), "queue": "q", "declare": True}, wait=None)
    here.wait("push", parked=1, unconfirmed=0, state="running")
    assert set(rabbit.bodies("q", rabbit.depth("q"))) == {"before", "after"}


def test_rabbitmq_imports_an_export_and_runs_its_shovel_against_fairlead(here, rabbit):
    here.declare("q")
    here.send("q", *numbers(5))
    value = {"src-uri": here.url(), "src-queue": "q", "dest-uri": "amqp://", "dest-queue": "in"}
    here.api.post("definitions/%2F", parameters=[{"component": "shovel", "name": "s", "value": value}])
    here.bridge("own", {"queue": "a", "declare": True}, {"queue": "b", "declare": True})
    rabbit.declare("in")
    rabbit.api.post("definitions/%2F", **here.api.get("definitions/%2F?secrets=true"))
    assert rabbit.bodies("in", 5) == numbers(5)
    here.ctl("bridges", "resume", "s")
    theirs = until(lambda: [it for it in rabbit.api.get("shovels") if it["state"] == "running"], "RabbitMQ's status")[0]
    ours = until(lambda: [it for it in here.api.get("shovels") if it["state"] == "running"], "Fairlead's status")[0]
    same = ["name", "vhost", "type", "state", "blocked_status", "src_protocol", "dest_protocol", "src_queue", "dest_queue"]
    assert [ours[key] for key in same] == [theirs[key] for key in same]


class Moving:
    """Closes its connection when it stops, as an application does before it moves."""

    is_leaving = False

    def work(self, channel):
        super().work(channel)
        if self.is_leaving and channel.connection.is_open:
            channel.connection.add_on_close_callback(lambda *_: self.stopped.set())
            channel.connection.close()

    def stop(self):
        self.is_leaving = True
        self.stopped.wait(TIMEOUT)
        super().stop()


class MovingConsumer(Moving, Consumer):
    pass


class MovingPublisher(Moving, Publisher):
    pass


def page_runner(new, rabbit, folder):
    """Returns a function that runs the commands of one step of the migration page."""
    for node in [rabbit, new]:
        node.api.add_user("admin", "administrator")
    steps = page_steps(rabbit, new)

    def run(step, options="", code=0):
        environment = {**os.environ, "PATH": f"{Path(binary()).parent}:{os.environ['PATH']}"}
        command = ["bash", "-ec", f"{steps[step]} {options}"]
        ended = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=3 * TIMEOUT)
        assert ended.returncode == code, ended.stderr
        return ended.stdout + ended.stderr

    return run


def test_the_migration_page_loses_nothing_under_load(broker, rabbit, tmp_path):
    new = broker()
    rabbit.api.put("exchanges/%2F/events", type="topic", durable=True)
    rabbit.declare("classic")
    rabbit.declare("quorum", arguments={"x-queue-type": "quorum"})
    rabbit.declare("archive", "events", "#")
    rabbit.api.put("parameters/shovel/%2F/s", value={"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"})
    until(lambda: {"a", "b"} <= {it["name"] for it in rabbit.api.get("queues")}, "the shovel's queues")
    run = page_runner(new, rabbit, tmp_path)

    with ExitStack() as stack:

        def started(kind, host):
            clients = [kind(host, queue) for queue in ["classic", "quorum"]]
            for client in clients:
                stack.callback(client.stop)
            return clients

        def replace(old, kind, count):
            """Runs the new clients beside the old ones for a while, and then stops the old ones."""
            fresh = started(kind, new)
            until(lambda: all(count(client) > 100 for client in fresh), f"work for each new {kind.__name__}")
            for client in old:
                client.stop()
            return fresh

        old_publishers, old_consumers = started(MovingPublisher, rabbit), started(MovingConsumer, rabbit)
        assert "paused: shovel 's'" in run("import")
        run("bridge")
        until(lambda: {it["state"] for it in new.api.get("bridges")} == {"idle", "running", "paused"}, "the bridges")
        subscriber = stack.enter_context(new.open())
        channel, events = subscriber.channel(), []
        temporary = channel.queue_declare("", exclusive=True).method.queue
        channel.queue_bind(temporary, "events", "k")
        channel.basic_consume(temporary, lambda *delivery: events.append(delivery[3].decode()), auto_ack=True)
        until(lambda: rabbit.keys("events") == ["#", "k"], "the subscriber's binding")
        new_consumers = replace(old_consumers, Consumer, lambda it: len(it.seen))
        rabbit.send("k", *numbers(50), exchange="events")
        pump_until(subscriber, lambda: len(events) == 50)
        run("resume")
        new_publishers = replace(old_publishers, Publisher, lambda it: len(it.confirmed))
        rabbit.api.delete("parameters/shovel/%2F/s")
        assert "the migration is finished" in run("finish", "--timeout 50")
        for publisher in new_publishers:
            publisher.stop()
        confirmed = [body for it in old_publishers + new_publishers for body in it.confirmed]
        until(lambda: all(any(body in it.seen for it in old_consumers + new_consumers) for body in confirmed), "every confirmed message")
        print(f"{len(confirmed)} confirmed, none lost")
    assert events == new.bodies("archive", new.depth("archive")) == numbers(50)
    until(lambda: not [it for it in rabbit.api.get("queues") if it["name"].startswith("bridge.") or it.get("messages")], "an empty old broker")
    until(lambda: [(it["name"], it["state"]) for it in new.api.get("bridges")] == [("s", "running")], "the imported shovel")


def test_the_migration_page_loses_no_copy_of_a_shovel_or_federation_link(broker, rabbit, tmp_path):
    new, upstream, sent = broker(), broker(), []
    run = page_runner(new, rabbit, tmp_path)
    for node in [rabbit, upstream]:
        node.api.put("exchanges/%2F/ring", type="topic", durable=True)
    rabbit.declare("federated", "ring", "#")
    rabbit.declare("shovelled")
    federate(rabbit, upstream, 1)
    value = {"src-uri": upstream.url(), "src-exchange": "ring", "src-exchange-key": "#", "dest-uri": "amqp://", "dest-queue": "shovelled"}
    rabbit.api.put("parameters/shovel/%2F/s", value=value)
    until(lambda: upstream.keys("ring") == ["#", "#"], "the bindings of the old links")

    def publish(step):
        sent.extend(bodies := [f"{step} {number}" for number in range(10)])
        upstream.send("k", *bodies, exchange="ring")

    for step in ["import", "bridge", "resume"]:
        run(step)
        publish(step)
    until(lambda: not any(it["messages"] for it in upstream.api.get("queues")), "the draining of the old links")
    assert "is connected to the old broker" in run("finish", "--timeout 10", code=3)
    for parameter in ["shovel/%2F/s", "federation-upstream/%2F/up"]:
        rabbit.api.delete(f"parameters/{parameter}")
        publish(parameter)
    run("finish", "--timeout 50")
    for queue in ["federated", "shovelled"]:
        assert set(new.bodies(queue, new.depth(queue))) == set(sent), queue


def test_polled_and_retried_messages_move_from_rabbitmq_and_return_to_it(here, rabbit, tmp_path):
    run = page_runner(here, rabbit, tmp_path)
    rabbit.declare("work", "amq.topic", "order.*")
    rabbit.declare("retry", "amq.fanout", arguments={"x-message-ttl": 45_000, "x-dead-letter-exchange": "amq.topic"})
    rabbit.api.put("queues/%2F/polled", durable=False)
    rabbit.send("polled", *numbers(3))
    run("import")
    run("bridge")
    with rabbit.open() as connection:
        connection.channel().basic_get("polled")
        assert "has unacknowledged messages" in run("finish", "--ignore-connections --timeout 8", code=3)
    rabbit.send("order.paid", *numbers(10), exchange="amq.fanout", properties=pika.BasicProperties(delivery_mode=2, user_id="guest"))
    run("finish", "--timeout 50")
    assert here.depth("polled") == 3
    until(lambda: here.depth("work") == 10, "the retries", pause=0.5)
    rabbit.api.add_user("admin", "administrator,impersonator")
    run("abandon", "--timeout 50")
    returned = rabbit.receive("work", rabbit.depth("work"))
    assert [(method.routing_key, properties.user_id) for method, properties, _ in returned] == [("order.paid", "guest")] * 10
    assert rabbit.bodies("polled", rabbit.depth("polled")) == numbers(3)
