"""Bridges with a real RabbitMQ: as their remote, in a ring, as the client, and as the broker that is left behind."""

import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from cluster.counting import Consumer, Publisher
from operations.bridges.parts import numbers
from support import ROOT
from support.node import binary
from support.waiting import TIMEOUT, pump_until, until

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def _clean(rabbit):
    rabbit.api.delete("vhosts/%2F")
    rabbit.api.put("vhosts/%2F")
    rabbit.api.put("permissions/%2F/guest", configure=".*", write=".*", read=".*")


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


class MovingConsumer(Consumer):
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


def test_the_migration_page_loses_nothing_under_load(broker, rabbit, tmp_path):
    new = broker()
    for node in [rabbit, new]:
        node.api.add_user("admin", "administrator")
    rabbit.api.put("exchanges/%2F/events", type="topic", durable=True)
    rabbit.declare("classic")
    rabbit.declare("quorum", arguments={"x-queue-type": "quorum"})
    rabbit.declare("archive", "events", "#")
    rabbit.api.put("parameters/shovel/%2F/s", value={"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"})
    until(lambda: {"a", "b"} <= {it["name"] for it in rabbit.api.get("queues")}, "the shovel's queues")
    page = (ROOT / "docs/operating/migration.md").read_text()
    page = page.replace("http://localhost:15672", new.http).replace("http://old.example:15672", rabbit.http)
    page = page.replace("old.example:5672", f"127.0.0.1:{rabbit.port}")
    variables, importing, bridging, resuming, finishing = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)

    def run(commands):
        environment = {**os.environ, "PATH": f"{Path(binary()).parent}:{os.environ['PATH']}"}
        ended = subprocess.run(["bash", "-ec", variables + commands], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=TIMEOUT)
        assert ended.returncode == 0, ended.stderr
        return ended.stdout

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

        old_publishers, old_consumers = started(Publisher, rabbit), started(MovingConsumer, rabbit)
        assert "paused: shovel 's'" in run(importing)
        run(bridging)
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
        new_publishers = replace(old_publishers, Publisher, lambda it: len(it.confirmed))
        rabbit.api.delete("parameters/shovel/%2F/s")
        run(resuming)
        assert "the migration is finished" in run(finishing.replace("--finish", "--finish --timeout 50"))
        for publisher in new_publishers:
            publisher.stop()
        confirmed = [body for it in old_publishers + new_publishers for body in it.confirmed]
        until(lambda: all(any(body in it.seen for it in old_consumers + new_consumers) for body in confirmed), "every confirmed message")
        print(f"{len(confirmed)} confirmed, none lost")
    assert events == new.bodies("archive", new.depth("archive")) == numbers(50)
    until(lambda: not [it for it in rabbit.api.get("queues") if it["name"].startswith("bridge.") or it.get("messages")], "an empty old broker")
    until(lambda: [(it["name"], it["state"]) for it in new.api.get("bridges")] == [("s", "running")], "the imported shovel")
