"""A real Prometheus scrapes the brokers and the operator through what the chart sets up, and evaluates its alerts and dashboards."""

import contextlib
import json
import math
import re
import socket

import pika
import pytest

from kubernetes import scraping
from kubernetes.broker import Broker, declared
from kubernetes.installation import CHART, IMAGES
from kubernetes.kube import Namespace
from kubernetes.ledger import Client, Ledger
from kubernetes.replicas import PODS, Cluster, eventually
from kubernetes.third_party import installed_crds
from monitoring.prometheus import Prometheus, waiting_times
from support.mqtt import Mqtt
from support.waiting import TIMEOUT

# kube-prometheus-stack selects PodMonitors and rules by such a label.
SELECTOR = "release=prometheus"
RUNBOOK = "https://wiki.example/fairlead/alerts"
NAMESPACE = "monitored"
# The length of the stream, and the number of retained MQTT messages.
RETAINED = 100
# The values that a user selects in each dashboard.
SELECTIONS = {
    "fairlead.json": {"namespace": NAMESPACE, "cluster": "cluster", "pod": "cluster-.*"},
    "fairlead-queue.json": {"namespace": NAMESPACE, "cluster": "cluster", "vhost": "/", "queue": ".+"},
    "fairlead-operator.json": {"namespace": "fairlead-system"},
}


@pytest.fixture(scope="module")
def release(installation):
    """The operator's namespace, after an upgrade for a Prometheus that selects by label."""
    with installed_crds("monitoring.coreos.com/v1", "PodMonitor", "PrometheusRule"):
        try:
            installation.upgrade("--set", f"monitoring.podMonitorLabels.{SELECTOR},monitoring.runbookUrl={RUNBOOK}")
            yield installation.operator
        finally:
            # Helm cannot upgrade or uninstall a release whose objects have lost their CRDs.
            installation.upgrade("--set", "monitoring.podMonitor=false,monitoring.prometheusRule=false")


@pytest.fixture(scope="module")
def cluster(release):
    """Three replicas under load."""
    with Cluster(Namespace(NAMESPACE)).example() as cluster, Ledger(cluster):
        yield cluster


@contextlib.contextmanager
def started(release, folder, jobs):
    """A Prometheus with the rules that it would select."""
    (rule,) = release.list("prometheusrules", SELECTOR)
    with Prometheus(folder, jobs, json.dumps(rule["spec"])) as server:
        server.discover(scraping.targets())
        yield server


@pytest.fixture(scope="module")
def servers(release, cluster, tmp_path_factory):
    """One Prometheus for each way to find pods."""
    # The quickstart's broker is older than the CRD and the label.
    wanted = {"fairlead-system/fairlead-operator", "quickstart/broker", f"{NAMESPACE}/cluster"}
    eventually(lambda: wanted <= {job["job_name"] for job in scraping.pod_monitor_jobs(SELECTOR)}, "labels on the PodMonitors", TIMEOUT)
    with (
        started(release, tmp_path_factory.mktemp("annotations"), scraping.annotation_jobs()) as by_annotations,
        started(release, tmp_path_factory.mktemp("monitors"), scraping.pod_monitor_jobs(SELECTOR)) as by_monitors,
    ):
        yield {"annotations": by_annotations, "pod-monitors": by_monitors}


@pytest.fixture(params=["annotations", "pod-monitors"])
def prometheus(servers, request):
    return servers[request.param]


@pytest.fixture(scope="module")
def dashboards(release):
    """The dashboards that Grafana's sidecar would load, by file name."""
    files = {name: json.loads(text) for found in release.list("configmaps", "grafana_dashboard=1") for name, text in found["data"].items()}
    assert files.keys() == SELECTIONS.keys()
    return files


def interpolate(query, file):
    """Replaces the variables as Grafana does."""
    return re.sub(r"\$(\w+)", lambda match: (SELECTIONS[file] | {"__rate_interval": "1m"})[match[1]], query)


def panel_queries(dashboards, *titles):
    """The queries of the panels with these titles, or of all panels."""
    panels = [(file, panel) for file, it in dashboards.items() for panel in it["panels"] if not titles or panel["title"] in titles]
    return [interpolate(target["expr"], file) for file, panel in panels for target in panel.get("targets", [])]


def until_all_return_data(prometheus, queries):
    left = list(queries)
    assert left

    def none_is_left():
        left[:] = [query for query in left if all(map(math.isnan, prometheus.values(query)))]
        return not left

    with contextlib.suppress(AssertionError):
        eventually(none_is_left, "data for all panels", TIMEOUT)
    assert not left, "no data for:\n" + "\n".join(left)


def test_prometheus_scrapes_each_broker_and_operator_once(prometheus, release, cluster):
    brokers = {(NAMESPACE, "cluster", pod) for pod in cluster.pods()}
    prometheus.until_labels(f'fairlead_uptime_seconds{{namespace="{NAMESPACE}"}}', ("namespace", "app_kubernetes_io_instance", "pod"), brokers)
    operators = {(release.name, pod["metadata"]["name"]) for pod in release.list("pods")}
    prometheus.until_labels("fairlead_operator_leading", ("namespace", "pod"), operators)
    assert set(prometheus.values("count by (namespace, pod) (up)")) == {1}


def test_every_variable_of_the_dashboards_offers_the_selected_value(prometheus, dashboards):
    until_all_return_data(prometheus, ["fairlead_operator_leading", f'fairlead_queue_consumers{{namespace="{NAMESPACE}"}}'])
    for file, dashboard in dashboards.items():
        queries = {it["name"]: it["query"]["query"] for it in dashboard["templating"]["list"] if it["type"] == "query"}
        assert queries.keys() == SELECTIONS[file].keys()
        for name, query in queries.items():
            series, label = re.fullmatch(r"label_values\((.+), (\w+)\)", interpolate(query, file)).groups()
            offered = prometheus.get(f"label/{label}/values", **{"match[]": series})
            assert any(re.fullmatch(SELECTIONS[file][name], value) for value in offered), query


def test_the_rule_has_every_alert_with_a_link_to_its_runbook(servers):
    rules = [rule for group in servers["pod-monitors"].get("rules")["groups"] for rule in group["rules"] if rule["type"] == "alerting"]
    assert {rule["name"]: rule["duration"] for rule in rules} == waiting_times()
    for rule in rules:
        assert rule["annotations"]["runbook_url"] == f"{RUNBOOK}#{rule['name'].lower()}"
        assert rule["health"] != "err", rule


def test_only_a_degraded_resource_raises_an_alert(servers, cluster):
    def until_shown(query, expected):
        for server in servers.values():
            server.until_labels(query, ("alertname", "kind", "resource"), expected)

    # Other tests leave objects in other namespaces, and the nodes share the disk of this machine.
    ours = f'resource_namespace=~"{NAMESPACE}|"'
    alerts = f'ALERTS{{namespace=~"{NAMESPACE}|fairlead-system|", {ours}, alertname!~"FairleadDisk(Low|Filling)"}}'
    until_shown(alerts, set())
    cluster.namespace.apply(declared("Policy", "invalid", clusterRef={"name": cluster.name}, pattern="(", definition={"max-length": 1}))
    try:
        until_shown(alerts, {("FairleadResourcesDegraded", "Policy", "invalid")})
    finally:
        cluster.namespace.delete("policy", "invalid")
    # The alert ends three minutes later, as monitoring/test_rules.py shows.
    until_shown(f"fairlead_operator_resource_degraded{{{ours}}}", set())


def test_a_prometheus_that_finds_only_the_operator_raises_an_alert(release, cluster, tmp_path):
    with started(release, tmp_path, scraping.pod_monitor_jobs("app.kubernetes.io/name=fairlead-operator")) as prometheus:
        prometheus.until_labels("ALERTS", ("alertname",), {("FairleadBrokerNotScraped",)})


class Reminders(Client):
    """Publishes delayed messages, which reach no queue when they are due."""

    def work(self, connection, channel):
        channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
        while not self.stopping.is_set():
            channel.basic_publish("later", "", b"", pika.BasicProperties(headers={"x-delay": 1000}))
            connection.sleep(0.5)


def read_a_stream(channel):
    channel.queue_declare("history", durable=True, arguments={"x-queue-type": "stream"})
    for _ in range(RETAINED):
        channel.basic_publish("", "history", b"")
    channel.basic_qos(prefetch_count=1)
    method, _, _ = next(channel.consume("history", arguments={"x-stream-offset": "first", "x-stream-consumer-name": "auditor"}))
    channel.basic_ack(method.delivery_tag)


def use_mqtt(parameters):
    with Mqtt(socket.create_connection((parameters.host, parameters.port), TIMEOUT)) as device:
        device.connect("device", stored=True, user=parameters.credentials.username, password=parameters.credentials.password)
        assert device.subscribe("commands") == [1]
        for number in range(RETAINED):
            device.publish(f"state/{number}", b"on", retain=True)


@pytest.fixture(scope="module")
def every_feature(cluster):
    """Also causes discards, a finding and a degraded resource, so the tests that expect no alerts come first."""
    cluster.declare("User", "app", access="All")
    with cluster.connect("app") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("outbox", durable=True, arguments={"x-dead-letter-exchange": "missing"})
        read_a_stream(channel)
    use_mqtt(cluster.parameters("app"))
    status, answer = cluster.http("PUT", "bridges", "/", "outbox", body={"from": {"queue": "outbox"}, "to": {"queue": "orders"}})
    assert status == 201, answer
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    cluster.namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": claim})
    cluster.declare("Backup", "once", storage={"volume": {"claimName": "backups"}})
    cluster.namespace.apply(declared("Policy", "invalid", clusterRef={"name": cluster.name}, pattern="(", definition={"max-length": 1}))
    reminders = Reminders(cluster.parameters("app"))
    reminders.start()
    yield
    reminders.stop()


def test_every_panel_returns_data_in_a_broker_that_uses_every_feature(prometheus, dashboards, every_feature):
    until_all_return_data(prometheus, panel_queries(dashboards))


def test_streams_and_retained_messages_are_not_shown_as_backlog(prometheus, dashboards, every_feature):
    until_all_return_data(prometheus, [f'sum(fairlead_messages_ready{{namespace="{NAMESPACE}"}}) >= {2 * RETAINED}'])
    totals = panel_queries(dashboards, "Ready messages", "Queued messages")
    until_all_return_data(prometheus, [f"sum({query}) < {RETAINED}" for query in totals])
    lists = panel_queries(dashboards, "Longest queues", "Ready messages by queue", "Oldest messages", "Age of the oldest message")
    assert [prometheus.labels(query, "queue") for query in lists] == 4 * [{("orders",), ("outbox",), ("amq.delayed.later",)}]


def test_a_broker_can_have_its_own_labels_and_no_annotations(release, cluster):
    Broker(cluster.namespace, "single").make(monitoring={"labels": {"team": "shop"}, "annotations": False})
    (pod,) = cluster.namespace.list("pods", f"{PODS},app.kubernetes.io/instance=single")
    assert "prometheus.io/scrape" not in pod["metadata"].get("annotations", {})
    assert [it["metadata"]["name"] for it in cluster.namespace.list("podmonitors", f"{SELECTOR},team=shop")] == ["single"]


@pytest.mark.parametrize(
    ("values", "kinds"),
    [
        ("monitoring.prometheusRule=true", {"PodMonitor", "PrometheusRule", "ConfigMap"}),
        ("monitoring.prometheusRule=false", {"PodMonitor", "ConfigMap"}),
        ("monitoring.podMonitor=false,monitoring.dashboard=false", {"PrometheusRule"}),
        ("operator.enabled=false,cluster.enabled=true", set()),
    ],
)
def test_values_select_the_monitoring_objects(installation, values, kinds):
    versions = [f"--api-versions=monitoring.coreos.com/v1/{kind}" for kind in ("PodMonitor", "PrometheusRule")]
    text = installation.helm("template", "fairlead", CHART, *IMAGES, "--kube-version=1.34.0", *versions, "--set", values)
    assert set(re.findall(r"^kind: (PodMonitor|PrometheusRule|ConfigMap)$", text, re.MULTILINE)) == kinds
    assert "runbook_url" not in text
    assert ("runbook: docs/operating/alerts.md#fairleadbrokerdown" in text) == ("PrometheusRule" in kinds)
