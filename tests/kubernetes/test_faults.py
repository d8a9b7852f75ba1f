"""What cannot be is said on the object that wants it, and stops no other; what was there before stays."""

import pytest

from kubernetes.broker import declared
from kubernetes.kube import Refused
from support.waiting import until


def degraded(namespace, kind, name):
    """What an object says that cannot be made so."""
    return namespace.until_condition(kind, name, "Degraded")["message"]


@pytest.mark.parametrize("replicas", [-1, 2, 4, 7])
def test_an_unsupported_number_of_replicas_is_refused(broker, namespace, replicas):
    with pytest.raises(Refused, match="replicas must be 0, 1, 3 or 5"):
        namespace.apply(declared("BrokerCluster", "other", replicas=replicas))
    if replicas > 0:
        with pytest.raises(Refused, match="replicas must be 0, 1, 3 or 5"):
            namespace.kubectl("scale", "brokercluster", broker.name, f"--replicas={replicas}")


def test_an_amount_that_kubernetes_cannot_read_is_named(namespace):
    with pytest.raises(Refused, match='"1GB" is not a valid size'):
        namespace.apply(declared("BrokerCluster", "large", storage={"size": "1GB"}))
    namespace.apply(declared("BrokerCluster", "heavy", resources={"limits": {"memory": "1GB"}}))
    message = degraded(namespace, "brokercluster", "heavy")
    assert "spec.resources.limits.memory" in message and "1GB" in message
    namespace.delete("brokercluster", "heavy")


def test_a_value_that_cannot_be_is_named_and_stops_no_other(broker, namespace):
    policy = {"clusterRef": {"name": "broker"}, "applyTo": "queues", "definition": {"max-length": 1}}
    namespace.apply(declared("Policy", "unclosed", pattern="(", **policy))
    message = degraded(namespace, "policy.fairlead.dev", "unclosed")
    assert "pattern" in message and "(" in message
    broker.declare("Policy", "closed", pattern="^closed$", applyTo="queues", definition={"max-length": 1})


def test_a_queue_that_is_there_with_other_arguments_keeps_them_and_its_messages(broker, namespace):
    put = {"durable": True, "arguments": {"x-max-length": 7}}
    assert broker.http("PUT", "queues", "/", "older", body=put)[0] == 201
    with broker.connect("app") as connection:
        connection.channel().basic_publish("", "older", b"kept")
    namespace.apply(declared("Queue", "older", clusterRef={"name": "broker"}, arguments={"x-max-length": 9}))
    message = degraded(namespace, "queue.fairlead.dev", "older")
    assert "x-max-length" in message and "7" in message and "9" in message
    with broker.connect("app") as connection:
        assert connection.channel().basic_get("older", auto_ack=True)[2] == b"kept"


def test_a_wrong_configuration_is_named_and_the_old_one_stays_in_force(broker, namespace):
    before = broker.starts()
    namespace.patch("brokercluster", "broker", {"spec": {"config": {"timeouts": {"heartbeat": "soon"}}}})
    message = degraded(namespace, "brokercluster", "broker")
    assert "heartbeat" in message and "soon" in message
    broker.connect("app").close()
    assert broker.starts() == before
    namespace.patch("brokercluster", "broker", {"spec": {"config": {"timeouts": {"heartbeat": None}}}})
    namespace.until_condition("brokercluster", "broker", "Degraded", "False")


@pytest.mark.parametrize(
    ("name", "spec", "missing"),
    [
        ("no-image", {"image": "localhost/no-such-image:1", "imagePullPolicy": "Never"}, "localhost/no-such-image:1"),
        ("no-class", {"storage": {"size": "1Gi", "className": "no-such-class"}}, "no-such-class"),
    ],
)
def test_what_a_broker_misses_is_named(namespace, name, spec, missing):
    namespace.apply(declared("BrokerCluster", name, **spec))

    def is_named():
        condition = namespace.condition("brokercluster", name, "Ready")
        return condition and condition["status"] == "False" and missing in condition["message"]

    until(is_named, f"a condition that names {missing}")
    namespace.delete("brokercluster", name)
