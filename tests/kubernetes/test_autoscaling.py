"""The example in config/keda on three brokers. The tests take the place of KEDA, and send its requests to every pod."""

import time

import pika
import pytest

from kubernetes.keda import Scaler
from kubernetes.kube import Namespace
from kubernetes.ledger import EXCHANGE, KEY, QUEUE, USER
from kubernetes.replicas import Cluster, eventually
from kubernetes.third_party import installed_crds
from support import ROOT
from support.publishing import publish
from support.waiting import TIMEOUT, until

EXAMPLE = ROOT / "config/keda/consumers.yaml"


class Example:
    """The example's objects on a running cluster."""

    def __init__(self, cluster):
        self.cluster, self.namespace = cluster, cluster.namespace
        text = EXAMPLE.read_text().replace("ADDRESS/fairlead:1.0.0-rc.1", "localhost/fairlead:dev").replace("NAMESPACE", self.namespace.name)
        self.namespace.apply(text)
        self.namespace.until_condition("user", "keda", "Ready")
        self.spec = self.namespace.get("scaledobject", "consumers")["spec"]
        self.triggers = {trigger["name"]: trigger for trigger in self.spec["triggers"]}
        self.addresses = [self.namespace.address(cluster.name), *(pod["status"]["podIP"] for pod in cluster.pods().values())]

    def scaler(self, trigger, **changes):
        return Scaler(self.namespace, self.triggers[trigger], **changes)

    def until_metric(self, expected, trigger, idle=time.sleep, **changes):
        """Waits until the Service and all three pods report this value."""
        scaler, seen = self.scaler(trigger, **changes), []

        def agree():
            seen[:] = map(scaler.metric, self.addresses)
            return seen == [expected] * 4

        try:
            until(agree, f"{expected} for the trigger {trigger}", pause=0.5, idle=idle)
        except AssertionError as late:
            raise AssertionError(f"{late}; the values are {seen}") from None

    def wanted(self):
        """The number of pods that the triggers ask for."""
        most = max(self.scaler(trigger).replicas(self.addresses[0]) for trigger in self.triggers)
        return min(max(most, self.spec["minReplicaCount"]), self.spec["maxReplicaCount"])

    def scale_to(self, replicas):
        """Waits until the triggers ask for this number of pods, scales the Deployment, and waits for its pods."""
        # Rates are sampled every 5 s, so a burst can ask for a pod after all triggers have already reported 0.
        until(lambda: self.wanted() == replicas, f"triggers that ask for {replicas} pods", pause=0.5)
        self.namespace.kubectl("scale", "deployment", self.spec["scaleTargetRef"]["name"], f"--replicas={replicas}")
        eventually(lambda: self.cluster.http("GET", "queues", "/", QUEUE)[1]["consumers"] == replicas, f"{replicas} consumers", TIMEOUT)


@pytest.fixture(scope="module")
def applied(installation):
    with installed_crds("keda.sh/v1alpha1", "ScaledObject", "TriggerAuthentication"), Cluster(Namespace("autoscaling")).example() as cluster:
        yield Example(cluster)


@pytest.fixture
def example(applied):
    """The example with an idle, empty queue, for which the triggers ask for no pods."""
    applied.cluster.http("DELETE", "queues", "/", QUEUE, "contents")
    for trigger in applied.triggers:
        applied.until_metric(0, trigger)
    applied.scale_to(0)
    return applied


@pytest.fixture
def channel(example):
    with example.cluster.connect(USER) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield channel


def publish_orders(channel, count):
    publish(channel, KEY, *[b"an order"] * count, exchange=EXCHANGE, delivery_mode=2)


def test_every_trigger_addresses_the_service_with_a_user_that_cannot_consume(example):
    assert {example.scaler(trigger).url.hostname for trigger in example.triggers} == {"cluster.autoscaling.svc"}
    with example.cluster.connect("keda") as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker, match="ACCESS_REFUSED"):
        connection.channel().basic_get(QUEUE)


def test_every_pod_reports_the_length_of_a_queue(example, channel):
    publish_orders(channel, 25)
    for _ in range(7):
        assert channel.basic_get(QUEUE)[0]
    example.until_metric(18, "ready")
    example.until_metric(25, "unfinished")
    example.until_metric(18, "unfinished", excludeUnacknowledged="true")


def test_every_pod_reports_queues_that_are_not_replicated_and_sums_of_queues(example, channel):
    example.cluster.declare("Queue", "orders-local", durable=False, bindings=[{"source": EXCHANGE, "routingKey": KEY}])
    publish_orders(channel, 4)
    example.until_metric(4, "ready", queueName="orders-local")
    example.until_metric(4, "unfinished", queueName="orders-local")
    example.until_metric(8, "unfinished", queueName="^orders(-.+)?$", useRegex="true")


def test_every_pod_reports_the_publish_rate(example, channel):
    rate, begun, published = 20, time.monotonic(), 0

    def keep_publishing(seconds):
        nonlocal published
        time.sleep(seconds)
        due = int((time.monotonic() - begun) * rate)
        publish_orders(channel, due - published)
        published = due

    example.until_metric(pytest.approx(rate, rel=0.2), "rate", idle=keep_publishing)


def test_a_backlog_starts_consumers_and_an_empty_queue_stops_them(example, channel):
    publish_orders(channel, 50)
    example.until_metric(50, "ready")
    example.scale_to(3)
    for trigger in example.triggers:
        example.until_metric(0, trigger)
    example.scale_to(0)
