"""The operator deletes and recreates nothing that would lose a message, unless the resource allows that."""

import socket

import pytest

from kubernetes.broker import Broker, declared
from kubernetes.replicas import eventually
from support.mqtt import Mqtt

DELAYED = {"type": "x-delayed-message", "arguments": {"x-delayed-type": "direct"}}
TOMORROW = {"x-delay": 86_400_000}


def queue(broker, name):
    return broker.http("GET", "queues", "/", name)[1]


def until_gone(namespace, kind, name):
    eventually(lambda: namespace.get(kind, name) is None, f"the end of {name}", 60)


def test_a_delayed_exchange_is_neither_recreated_nor_deleted_while_messages_wait(broker, namespace):
    broker.declare("Exchange", "later", updatePolicy="RecreateIfEmpty", **DELAYED)
    broker.send("app", "k", *[b""] * 100, exchange="later", delivery_mode=2, headers=TOMORROW)
    namespace.patch("flx", "later", {"spec": {"arguments": {"x-delayed-type": "topic"}}})
    assert "100 messages" in namespace.until_degraded("flx", "later", "Differs")
    assert broker.http("DELETE", "queues", "/", "amq.delayed.later", "contents")[1] == {"messages": 100}
    namespace.until_condition("flx", "later", "Ready")
    broker.send("app", "k", *[b""] * 100, exchange="later", delivery_mode=2, headers=TOMORROW)
    namespace.delete("flx", "later")
    assert "100 messages" in namespace.until_degraded("flx", "later", "NotEmpty")
    assert queue(broker, "amq.delayed.later")["messages_delayed"] == 100
    namespace.patch("flx", "later", {"spec": {"deletionPolicy": "Delete"}})
    until_gone(namespace, "flx", "later")
    assert broker.http("GET", "exchanges", "/", "later")[0] == 404


def test_a_binding_stays_until_its_replacement_exists(broker, namespace):
    def sources():
        return {it["source"] for it in broker.http("GET", "queues", "/", "rebound", "bindings")[1]} - {""}

    broker.declare("Queue", "rebound", bindings=[{"source": "stocks", "routingKey": "k"}])
    namespace.patch("flq", "rebound", {"spec": {"bindings": [{"source": "shares", "routingKey": "k"}]}})
    eventually(lambda: "Missing" in str(namespace.get("flq", "rebound")["status"]), "the failure of the new binding", 60)
    assert sources() == {"stocks"}
    broker.declare("Exchange", "shares", type="topic")
    eventually(lambda: sources() == {"shares"}, "the replacement", 60)


def test_the_only_target_of_delayed_messages_stays_with_its_binding(broker, namespace):
    bindings = [{"source": "reminders", "routingKey": "k"}]
    broker.declare("Exchange", "reminders", **DELAYED)
    broker.declare("Queue", "target", bindings=bindings)
    broker.send("app", "k", *[b""] * 10, exchange="reminders", delivery_mode=2, headers=TOMORROW)
    namespace.patch("flq", "target", {"spec": {"bindings": []}})
    assert "10 messages" in namespace.until_degraded("flq", "target", "WouldRemoveMessages")
    namespace.delete("flq", "target")
    assert "amq.delayed.reminders" in namespace.until_degraded("flq", "target", "NotEmpty")
    broker.declare("Queue", "successor", bindings=bindings)
    until_gone(namespace, "flq", "target")


def test_the_last_route_of_delayed_messages_stays_if_all_are_removed_together(broker, namespace):
    pairs = {f"pair-{number}": [f"pair-{number}-{side}" for side in "ab"] for number in range(4)}
    for exchange, names in pairs.items():
        broker.declare("Exchange", exchange, **DELAYED)
        for name in names:
            broker.declare("Queue", name, bindings=[{"source": exchange, "routingKey": "k"}])
        broker.send("app", "k", *[b""] * 10, exchange=exchange, delivery_mode=2, headers=TOMORROW)
    namespace.kubectl("delete", "--wait=false", "flq", *(name for names in pairs.values() for name in names))
    for exchange, names in pairs.items():
        eventually(lambda names=names: not all(namespace.get("flq", name) for name in names), "the first deletion", 60)
        (last,) = (name for name in names if namespace.get("flq", name))
        assert "10 messages" in namespace.until_degraded("flq", last, "NotEmpty")
        assert broker.http("DELETE", "queues", "/", f"amq.delayed.{exchange}", "contents")[1] == {"messages": 10}
        until_gone(namespace, "flq", last)


def test_a_bridge_stays_until_its_buffer_is_empty(broker, namespace):
    broker.declare("Queue", "copies")
    broker.declare("Bridge", "copy", to={"queue": "copies"}, **{"from": {"exchange": "stocks", "keys": ["copied"]}})
    namespace.patch("flbr", "copy", {"spec": {"paused": True}})
    namespace.until_condition("flbr", "copy", "Ready")
    broker.send("app", "copied", *[b""] * 50, exchange="stocks", delivery_mode=2)
    namespace.delete("flbr", "copy")
    assert "buffer of bridge 'copy'" in namespace.until_degraded("flbr", "copy", "NotEmpty")
    broker.http("POST", "bridges", "/", "copy", "resume")
    until_gone(namespace, "flbr", "copy")
    assert queue(broker, "copies")["messages"] == 50


def test_a_virtual_host_with_mqtt_names_only_what_its_user_can_remove(place):
    broker = Broker(place).make(protocols=["mqtt"])
    broker.declare("Vhost", "home")
    broker.declare("User", "app", access="All")
    broker.declare("Queue", "orders", vhost="home")
    login = place.secret("app-binding")

    def retain(body):
        with Mqtt(socket.create_connection((place.address(broker.name), 1883), 10)) as client:
            client.connect("door", user=f"home:{login['username']}", password=login["password"])
            client.publish("door", body, qos=1, retain=True)

    def blocker():
        return place.until_reason("vhost", "home", "NotEmpty")["Ready"]["message"]

    retain(b"open")
    place.delete("vhost", "home")
    assert "queue 'orders'" in blocker()
    place.delete("flq", "orders")
    eventually(lambda: "retained MQTT messages" in blocker(), "the next obstacle", 60)
    assert "amq.mqtt" not in blocker()
    retain(b"")
    until_gone(place, "vhost", "home")


def test_a_tenants_waiting_queue_shows_its_messages_and_the_way_to_end_its_namespace(broker, namespace, place):
    broker.change(allowedNamespaces=[place.name])
    place.apply(declared("Queue", "tenant", clusterRef={"name": "broker", "namespace": namespace.name}))
    eventually(lambda: place.get("flq", "tenant")["status"].get("statistics"), "a sample without messages")
    broker.send("app", "tenant", *[b""] * 7, delivery_mode=2)
    place.delete("namespace", place.name)
    assert "spec.deletionPolicy to Retain" in place.until_reason("flq", "tenant", "NotEmpty")["Ready"]["message"]
    assert place.get("flq", "tenant")["status"]["statistics"]["messages"] == 7
    place.patch("flq", "tenant", {"spec": {"deletionPolicy": "Retain"}})
    until_gone(place, "namespace", place.name)
    assert queue(broker, "tenant")["messages"] == 7


@pytest.mark.parametrize("policy", ["Fail", "Recreate", "InPlace"])
def test_the_age_warning_of_a_full_queue_changes_without_a_recreation(broker, policy):
    name = policy.lower()
    for count, seconds in enumerate((60, 300, None, 5)):
        broker.declare("Queue", name, updatePolicy=policy, messageAgeWarningSeconds=seconds)
        found = queue(broker, name)
        assert (found["arguments"].get("x-message-age-warning"), found["messages"]) == (seconds and seconds * 1000, count)
        broker.send("app", name, b"", delivery_mode=2)
        with broker.connect("app") as connection:
            connection.channel().queue_declare(name, durable=True)
