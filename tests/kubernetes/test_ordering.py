"""Resources that are applied together lose no message that both the old and the new manifests would keep."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from kubernetes.broker import declared
from kubernetes.replicas import eventually
from support.waiting import until


def resource(kind, name, **spec):
    return declared(kind, name, clusterRef={"name": "broker"}, **spec)


def policy(name, queue, definition, priority=0):
    return resource("Policy", name, pattern=f"^{queue}$", applyTo="queues", definition=definition, priority=priority)


def apply_together(namespace, *resources):
    namespace.apply({"apiVersion": "v1", "kind": "List", "items": resources})
    for it in resources:
        namespace.until_reason(it["kind"], it["metadata"]["name"], "Ready")


def declare_with_messages(broker, name, **spec):
    broker.declare("Queue", name, **spec)
    broker.send("app", name, *[b""] * 20)


def queue(broker, name):
    return broker.http("GET", "queues", "/", name)[1]


def warnings(namespace, name):
    return [it["message"] for it in namespace.events(name) if (it["type"], it["reason"]) == ("Warning", "DestructiveChange")]


def bindings(*keys, source="stocks"):
    return [{"source": source, "routingKey": key} for key in keys]


@contextlib.contextmanager
def traffic(broker, *keys, consume=None):
    """Publishes throughout a `with` block, and fails if a message reaches no queue."""
    started, stop = threading.Event(), threading.Event()

    def publish():
        with broker.connect("app") as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            if consume:
                channel.basic_consume(consume, lambda *_: None, auto_ack=True)
            while not stop.is_set():
                for key in keys:
                    channel.basic_publish("stocks", key, b"", mandatory=True)
                started.set()
                connection.process_data_events(0.004)

    with ThreadPoolExecutor() as pool:
        publisher = pool.submit(publish)
        try:
            until(started.is_set, "the first message")
            yield
        finally:
            stop.set()
            publisher.result()


# With a limit of 15, the exemption is deferred too.
@pytest.mark.parametrize(("limit", "kept"), [(1000, 20), (15, 15)])
def test_an_exemption_precedes_the_general_policy(broker, namespace, limit, kept):
    name = f"orders-{limit}"
    declare_with_messages(broker, name)
    apply_together(namespace, policy(f"{name}-all", name, {"max-length": 2}), policy(name, name, {"max-length": limit}, 10))
    assert queue(broker, name)["messages"] == kept
    assert not warnings(namespace, f"{name}-all")


def test_a_policy_that_displaces_a_dead_letter_route_causes_a_warning(broker, namespace):
    broker.declare("Queue", "work")
    declare_with_messages(broker, "retry", arguments={"x-message-ttl": 600_000})
    apply_together(namespace, policy("retry", "retry", {"dead-letter-exchange": "", "dead-letter-routing-key": "work"}))
    apply_together(namespace, policy("age", "retry", {"message-age-warning": 600_000}, 1))
    [warning] = warnings(namespace, "age")
    assert "dead-letter route" in warning


def test_bindings_move_and_are_swapped_without_a_gap(broker, namespace):
    def bind(left, right):
        apply_together(namespace, resource("Queue", "left", bindings=left), resource("Queue", "right", bindings=right))

    bind(bindings("a", "b"), [])
    with traffic(broker, "a", "b"):
        bind(bindings("a"), bindings("b"))
        bind(bindings("b"), bindings("a"))
    assert [it["routing_key"] for it in broker.http("GET", "queues", "/", "left", "bindings")[1] if it["source"]] == ["b"]


def test_a_deleted_queue_keeps_its_binding_until_its_successor_is_bound(broker, namespace):
    broker.declare("Queue", "old", bindings=bindings("c"), deletionPolicy="Delete")
    with traffic(broker, "c"):
        namespace.apply(resource("Queue", "new", bindings=bindings("c", source="relay")))
        namespace.delete("flq", "old")
        namespace.until_reason("flq", "old", "Deferred")
        broker.declare("Exchange", "relay", type="topic", bindings=bindings("c"))
        eventually(lambda: namespace.get("flq", "old") is None, "the deletion", 60)


def test_a_queue_is_recreated_only_after_its_publishers_have_stopped(broker, namespace):
    broker.declare("Queue", "busy", bindings=bindings("d"), updatePolicy="RecreateIfEmpty")
    with traffic(broker, "d", consume="busy"):
        namespace.patch("flq", "busy", {"spec": {"arguments": {"x-max-priority": 5}}})
        assert "stop its publishers" in namespace.until_degraded("flq", "busy", "Differs")
    namespace.until_reason("flq", "busy", "Ready")
    assert queue(broker, "busy")["arguments"]["x-max-priority"] == 5


def test_a_policy_takes_effect_although_another_resource_never_becomes_ready(broker, namespace):
    declare_with_messages(broker, "capped")
    namespace.apply(resource("Queue", "stuck", bindings=bindings("e", source="absent")))
    apply_together(namespace, policy("cap", "capped", {"max-length": 2}))
    namespace.delete("flq", "stuck")
    assert queue(broker, "capped")["messages"] == 2
    [warning] = warnings(namespace, "cap")
    assert "18 messages" in warning
