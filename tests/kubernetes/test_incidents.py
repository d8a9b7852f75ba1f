"""Each incident fires one alert that names its object, and the alert resolves after the repair.

The tests mostly wait, so all incidents happen at the same time, each in a thread with its own namespace and BrokerCluster.
"""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from kubernetes import nodes, volumes
from kubernetes.alerting import CLUSTER, OPERATOR, Alerts, monitored
from kubernetes.kube import Namespace
from kubernetes.replicas import Cluster, eventually
from support.publishing import PERSISTENT, publish

# The alerts' durations are divided by this. The broker and Kubernetes keep their speed, so a larger factor turns restarts into outages.
FACTOR = 5
# All pods must fit on one node.
RESOURCES = {"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"memory": "256Mi"}}

pytestmark = pytest.mark.timeout(1100)


@contextlib.contextmanager
def channel_of(cluster):
    """A channel with confirms. It has no heartbeats, because its thread waits for alerts."""
    parameters = cluster.parameters("app")
    parameters.heartbeat, parameters.blocked_connection_timeout = 0, None
    with pika.BlockingConnection(parameters) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield channel


def declare_with_messages(channel, queue, arguments=None):
    channel.queue_declare(queue, durable=True, arguments=arguments)
    publish(channel, queue, *[b""] * 20, delivery_mode=2)


def stuck_and_lost_messages(cluster, alerts):
    """Six incidents share a cluster, each with its own queue or exchange."""
    expected = [
        ("FairleadDeadLettersLost", "critical", {"queue": "payments"}),
        ("FairleadMessagesUnroutable", "warning", {"exchange": "events"}),
        ("FairleadMessagesDiscarded", "warning", {"queue": "invoices"}),
        ("FairleadQueueFull", "warning", {"queue": "prices"}),
        ("FairleadConsumersStuck", "warning", {"queue": "orders"}),
        ("FairleadQueuePaused", "warning", {"queue": "reports"}),
    ]
    with channel_of(cluster) as channel:
        declare_with_messages(channel, "orders")
        channel.basic_qos(prefetch_count=10)
        hanging = channel.basic_consume("orders", lambda *_: None)

        declare_with_messages(channel, "reports")
        assert cluster.http("PUT", "queues", "/", "reports", "pause")[0] == 204
        channel.basic_consume("reports", lambda *_: None, auto_ack=True)

        for exchange in ("failed", "events"):
            channel.exchange_declare(exchange, "fanout", durable=True)
        channel.basic_publish("events", "", b"")
        declare_with_messages(channel, "payments", {"x-dead-letter-exchange": "failed"})
        declare_with_messages(channel, "invoices")
        declare_with_messages(channel, "prices", {"x-max-length": 1})
        for queue in ("payments", "invoices"):
            channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=False)
        for queue in ("payments", "invoices", "prices"):
            channel.basic_consume(queue, lambda *_: None, auto_ack=True)

        for name, severity, labels in expected:
            alerts.until_firing(name, severity, vhost="/", **labels)
            if name == "FairleadDeadLettersLost":
                channel.queue_declare("failed", durable=True)
                channel.queue_bind("failed", "failed")

        assert cluster.http("PUT", "queues", "/", "reports", "resume")[0] == 204
        channel.basic_consume("orders", lambda *_: None, auto_ack=True)
        channel.basic_cancel(hanging)
        alerts.until_quiet(3)
    assert alerts.fired() == sorted(name for name, _, _ in expected)


def changing_leader(cluster, alerts):
    """The alert keeps its waiting time during a rolling update, and keeps firing when the leader's pod is deleted."""
    name = "FairleadQueueNotConsumed"
    with channel_of(cluster) as channel:
        declare_with_messages(channel, "orders")
    (pending,) = alerts.until(lambda: alerts.active(alertname=name), f"a pending {name}")
    cluster.restart()
    assert alerts.until_firing(name, "warning", queue="orders")["activeAt"] == pending["activeAt"]

    leader = cluster.http("GET", "queues", "/", "orders")[1]["leader"].rpartition("@")[2]
    exporters = f'fairlead_queue_consumers{{namespace="{cluster.namespace.name}", queue="orders", pod!="{leader}"}}'
    before = {leader: cluster.uids()[leader]}
    with exhausted_quota(cluster):
        cluster.namespace.delete("pod", leader)
        alerts.until(lambda: alerts.prometheus.values(exporters), "another leader")
    cluster.until_restarted(before)
    # Longer than the minute after which a new leader would report the finding again.
    alerts.until_observed(70)
    assert [it["activeAt"] for it in alerts.active(queue="orders")] == [pending["activeAt"]]

    with channel_of(cluster) as channel:
        channel.basic_consume("orders", lambda *_: None, auto_ack=True)
        alerts.until_quiet(3)
    assert alerts.fired(queue="orders") == [name]


@contextlib.contextmanager
def exhausted_quota(cluster):
    """No pod can be created during the `with` block."""
    namespace = cluster.namespace
    namespace.kubectl("create", "quota", "none", "--hard=pods=0")
    eventually(lambda: namespace.get("quota", "none")["status"], "an enforced quota")
    yield
    namespace.kubectl("delete", "quota", "none")
    # Any change ends the backoff of the StatefulSet controller, which can last minutes.
    namespace.kubectl("annotate", "statefulset", cluster.name, "quota=removed")


def total_outage(cluster, alerts):
    pods = cluster.pods()
    with exhausted_quota(cluster):
        cluster.namespace.kubectl("delete", "pod", *pods)
        alerts.until_firing("FairleadBrokerClusterUnavailable", "critical", namespace=cluster.namespace.name, **{CLUSTER: cluster.name})
        cluster.until_degraded("FailedCreate")
        until_alone(alerts)
    cluster.until_settled(len(pods))
    alerts.until_quiet(len(pods))
    assert alerts.fired() == ["FairleadBrokerClusterUnavailable"]


def until_alone(alerts):
    """Waits until no second alert is pending, which would fire if the incident lasted longer. The operator must have reported it."""
    degraded = f'count_over_time(fairlead_operator_resource_degraded{{resource_namespace="{alerts.namespace}"}}[1m]) > 5'
    alerts.until(lambda: alerts.prometheus.values(degraded) and len(alerts.active()) == 1, "a single alert")


def filling_volume(cluster, alerts):
    with volumes.filling(cluster, seconds=6 * 60 / FACTOR):
        alerts.until_firing("FairleadDiskFilling", "warning", pod="cluster-0")
        assert alerts.prometheus.values(f'fairlead_disk_alarms_total{{namespace="{cluster.namespace.name}"}}') == [0]
        alerts.until_firing("FairleadDiskAlarm", "critical", pod="cluster-0")
        until_alone(alerts)
    cluster.change(storage={"size": "1Gi"})
    cluster.until_settled(1)
    alerts.until_quiet(1)
    assert alerts.fired() == ["FairleadDiskAlarm", "FairleadDiskFilling"]


def hanging_disk(cluster, alerts):
    replicas = len(cluster.pods())
    with channel_of(cluster) as channel:
        channel.queue_declare("orders", durable=True)
        channel.basic_consume("orders", lambda *_: None)
        without_confirms = channel.connection.channel()
        with volumes.frozen(volumes.volume_of(cluster)):
            without_confirms.basic_publish("", "orders", b"", PERSISTENT)
            alerts.until_firing("FairleadDiskStalled", "critical", pod="cluster-0")
            until_alone(alerts)
        cluster.until_settled(replicas)
        alerts.until_quiet(replicas)
    assert alerts.fired() == ["FairleadDiskStalled"]


def kills_for_memory(cluster, alerts):
    with channel_of(cluster) as channel:
        channel.queue_declare("orders", durable=True)
    pods = cluster.pods()
    for name in ("cluster-1", "cluster-2"):
        nodes.exhaust_memory(pods[name])
    alerts.until_firing("FairleadKilledForMemory", "critical", namespace=cluster.namespace.name, **{CLUSTER: cluster.name})
    alerts.until_quiet(3)
    assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in cluster.pods().values()] == [0, 1, 1]
    assert alerts.fired() == ["FairleadKilledForMemory"]


# The function and the number of replicas, by namespace.
INCIDENTS = {
    "stuck-and-lost-messages": (stuck_and_lost_messages, 3),
    "changing-leader": (changing_leader, 3),
    "outage-of-one": (total_outage, 1),
    "outage-of-three": (total_outage, 3),
    "filling-volume": (filling_volume, 1),
    "hanging-disk-of-one": (hanging_disk, 1),
    "hanging-disk-of-three": (hanging_disk, 3),
    "kills-for-memory": (kills_for_memory, 3),
}


@pytest.fixture(scope="module")
def clusters(installation, request):
    """A healthy BrokerCluster for each selected incident, by namespace."""
    selected = [item.callspec.params["incident"] for item in request.session.items if "incident" in item.fixturenames]
    clusters = {name: Cluster(Namespace(name)) for name in selected}
    with contextlib.ExitStack() as stack:
        for name, cluster in clusters.items():
            stack.callback(cluster.namespace.make().delete, "namespace", name)
            cluster.apply(replicas=INCIDENTS[name][1], storage=volumes.SMALL, resources=RESOURCES)
        for name, cluster in clusters.items():
            cluster.until_settled(INCIDENTS[name][1])
            cluster.declare("User", "app", access="All")
        yield clusters


@pytest.fixture(scope="module")
def prometheus(clusters, tmp_path_factory):
    with monitored(tmp_path_factory.mktemp("prometheus"), FACTOR) as server:
        yield server


@pytest.fixture(scope="module")
def outcomes(clusters, prometheus):
    """Starts the incidents, and yields their futures."""

    def cause(name):
        (incident, replicas), alerts = INCIDENTS[name], Alerts(prometheus, name)
        alerts.until_quiet(replicas)
        incident(clusters[name], alerts)

    with ThreadPoolExecutor(len(clusters)) as pool:
        yield {name: pool.submit(cause, name) for name in clusters}


@pytest.mark.parametrize("incident", INCIDENTS)
def test_the_alert_fires_once_and_resolves(outcomes, clusters, prometheus, incident):
    if outcomes[incident].exception():
        print(clusters[incident].namespace.report())
    outcomes[incident].result()
    assert Alerts(prometheus, OPERATOR).fired() == []
