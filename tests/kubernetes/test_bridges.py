"""A Bridge pulls messages from a second broker, within the allowed hosts and with a login from a Secret."""

import json

import pytest

from kubernetes.bridges import BRIDGE, bridge, secret, until_received, until_state
from kubernetes.broker import Broker
from kubernetes.kube import Refused
from support.waiting import until

# Every password in this file contains the marker.
MARKER = "marker-7f3a91"
PASSWORD = f"right-{MARKER}"


@pytest.fixture(scope="module")
def remote(namespace):
    """A second broker with the queue `orders` and the user `mover`."""
    remote = Broker(namespace, "remote").make()
    namespace.apply(secret("mover-binding", "remote", password=PASSWORD))
    remote.declare("User", "mover", access="All")
    remote.declare("Queue", "remote-orders", name="orders")
    return remote


def test_a_bridge_follows_its_cluster_its_secret_and_its_spec(installation, namespace, broker, remote):
    address = f"{namespace.address('remote')}:5672"
    source = {"remote": {"urls": [f"amqp://{address}/%2F"], "credentials": {"secretName": "login"}}, "queue": "orders"}
    reported = []

    def in_broker():
        reported.append(namespace.get(BRIDGE, "orders"))
        status, found = broker.http("GET", "bridges", "/", "orders")
        return found if status == 200 else status

    def set_login(password, cluster="broker"):
        namespace.apply(secret("login", cluster, username="mover", password=password))

    broker.declare("Queue", "orders")
    remote.send("mover", "orders", b"1", b"2", mandatory=True)
    set_login(PASSWORD, cluster=None)
    namespace.apply(bridge("orders", source, {"queue": "orders"}))
    assert "spec.bridges.allowedHosts" in namespace.until_degraded(BRIDGE, "orders", "NotAllowed")
    assert in_broker() == 404

    broker.change(bridges={"allowedHosts": ["other.invalid:5672"]})
    assert "fairlead.dev/cluster=broker" in namespace.until_reason(BRIDGE, "orders", "Missing")["Ready"]["message"]
    set_login(PASSWORD)
    namespace.until_degraded(BRIDGE, "orders", "RefusedByBroker")
    assert in_broker() == 404

    broker.change(bridges={"allowedHosts": [address]})
    until_state(namespace, "orders", "running", "idle")
    until_received(broker, "orders", b"1", b"2")

    set_login(f"wrong-{MARKER}")
    message = namespace.until_degraded(BRIDGE, "orders", "Retrying")
    assert "refused" in message.lower() and "login" in message.lower(), message
    assert in_broker()["definition"]["from"]["remote"]["password"] == "****"
    remote.send("mover", "orders", b"3", mandatory=True)
    set_login(PASSWORD)
    until_state(namespace, "orders", "running", "idle")
    until_received(broker, "orders", b"3")

    namespace.patch(BRIDGE, "orders", {"spec": {"paused": True}})
    until_state(namespace, "orders", "paused")
    assert in_broker()["paused"] and "paused" in namespace.kubectl("get", BRIDGE, "orders").split()
    until(lambda: remote.http("GET", "queues", "/", "orders")[1]["consumers"] == 0, "the end of the bridge's consumer", pause=0.5)
    remote.send("mover", "orders", b"4", mandatory=True)
    namespace.patch(BRIDGE, "orders", {"spec": {"paused": False}})
    until_received(broker, "orders", b"4")

    broker.change(bridges=None)
    namespace.until_degraded(BRIDGE, "orders", "NotAllowed")
    assert in_broker()["paused"]

    namespace.kubectl("delete", BRIDGE, "orders", "--timeout=60s")
    assert in_broker() == 404

    operator = installation.operator
    logs = [operator.kubectl("logs", pod["metadata"]["name"]) for pod in operator.list("pods", "pod-template-hash")]
    assert any("the bridge is retrying" in log for log in logs)
    for text in (*logs, namespace.kubectl("logs", "broker-0"), json.dumps([reported, namespace.list("events"), broker.resource()])):
        assert MARKER not in text


def test_a_local_bridge_needs_no_allowed_hosts(namespace, broker):
    broker.declare("Queue", "copies")
    namespace.apply(bridge("copies", {"exchange": "stocks", "keys": ["nasdaq.*"]}, {"queue": "copies"}))
    until_state(namespace, "copies", "running", "idle")
    with broker.connect("app") as connection:
        connection.channel().basic_publish("stocks", "nasdaq.goog", b"616.47")
    until_received(broker, "copies", b"616.47")
    namespace.kubectl("delete", BRIDGE, "copies", "--timeout=60s")


@pytest.mark.parametrize("change", [{"paused": True}, {"prefetch": 7}], ids=["pause", "edit"])
def test_a_change_that_would_delete_an_auto_delete_source_waits_for_consent(namespace, broker, change):
    def source():
        status, found = broker.http("GET", "queues", "/", "fleeting")
        return found["messages"] if status == 200 else None

    with broker.connect("app") as connection:
        channel = connection.channel()
        channel.queue_declare("fleeting", durable=True, auto_delete=True)
        channel.queue_declare("full", durable=True, arguments={"x-max-length": 0, "x-overflow": "reject-publish"})
    namespace.apply(bridge("held", {"queue": "fleeting"}, {"queue": "full"}))
    until_state(namespace, "held", "running", "idle")
    broker.send("app", "fleeting", b"1", b"2", b"3", mandatory=True)
    until(lambda: source() == 3, "the backlog", pause=0.5)

    namespace.patch(BRIDGE, "held", {"spec": change})
    assert "would lose up to 3 messages" in namespace.until_degraded(BRIDGE, "held", "WouldRemoveMessages")
    assert source() == 3
    namespace.patch(BRIDGE, "held", {"spec": {"deletionPolicy": "Delete"}})
    until(lambda: source() is None, "the deletion of the source", pause=0.5)
    namespace.kubectl("delete", BRIDGE, "held", "--timeout=60s")


@pytest.mark.parametrize(
    ("source", "spec", "expected"),
    [
        ({"queue": "q", "remote": {"urls": [f"amqp://mover:{MARKER}@remote"]}}, {}, "without a user, a password or query"),
        ({"queue": "q", "remote": {"urls": [f"amqp://remote?password={MARKER}"]}}, {}, "without a user, a password or query"),
        ({"queue": "q", "remote": {"urls": ["amqp://remote"]}, "vhost": "v"}, {}, "vhost is only for a local end"),
        ({"queue": "q", "exchange": "e", "keys": ["#"]}, {}, "exactly one of queue and exchange"),
        ({"exchange": "e"}, {}, "exactly one of keys and follow"),
        ({"queue": "q", "buffer": {"maxBytes": 1}}, {}, "buffer require exchange"),
        ({"exchange": "e", "follow": True}, {}, "requires a local target exchange"),
        ({"exchange": "e", "keys": ["#"]}, {"when": "once"}, "when must be always"),
    ],
)
def test_kubernetes_refuses_an_invalid_bridge_without_repeating_its_url(namespace, source, spec, expected):
    with pytest.raises(Refused, match=expected) as refusal:
        namespace.apply(bridge("invalid", source, {"queue": "q"}, **spec))
    assert MARKER not in str(refusal.value)
