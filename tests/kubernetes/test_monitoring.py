"""A real Prometheus scrapes the brokers and the operator through what the chart sets up, and evaluates its alerts and dashboards."""

import contextlib
import json
import math
import re

import pytest

from kubernetes import scraping
from kubernetes.broker import Broker, declared
from kubernetes.installation import CHART, IMAGES
from kubernetes.kube import Namespace
from kubernetes.ledger import Ledger
from kubernetes.replicas import PODS, Cluster, eventually
from kubernetes.third_party import installed_crds
from monitoring.prometheus import Prometheus, waiting_times
from support.waiting import TIMEOUT

# kube-prometheus-stack selects PodMonitors and rules by such a label.
SELECTOR = "release=prometheus"
RUNBOOK = "https://wiki.example/fairlead/alerts"
NAMESPACE = "monitored"
# The values that a user selects in each dashboard.
SELECTIONS = {
    "fairlead.json": {"namespace": NAMESPACE, "cluster": "cluster", "pod": "cluster-.*"},
    "fairlead-queue.json": {"namespace": NAMESPACE, "cluster": "cluster", "vhost": "/", "queue": "orders"},
    "fairlead-operator.json": {"namespace": "fairlead-system"},
}


@pytest.fixture(scope="module")
def release(installation):
    """The operator's namespace, after an upgrade for a Prometheus that selects by label."""

    def upgrade(values):
        installation.helm("upgrade", "fairlead", CHART, *IMAGES, "--set", values, "--wait", "--timeout=90s")
        eventually(lambda: len(installation.operator.list("pods")) == 2 and installation.leader(), "a leader among the new pods")

    with installed_crds("monitoring.coreos.com/v1", "PodMonitor", "PrometheusRule"):
        try:
            upgrade(f"monitoring.podMonitorLabels.{SELECTOR},monitoring.runbookUrl={RUNBOOK}")
            yield installation.operator
        finally:
            # Helm cannot upgrade or uninstall a release whose objects have lost their CRDs.
            upgrade("monitoring.podMonitor=false,monitoring.prometheusRule=false")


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


def panel_queries(dashboards):
    return [interpolate(target["expr"], file) for file, it in dashboards.items() for panel in it["panels"] for target in panel.get("targets", [])]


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


def test_every_panel_returns_data_under_load(prometheus, dashboards):
    until_all_return_data(prometheus, [query for query in panel_queries(dashboards) if "_backup_" not in query])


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
    rules = [rule for group in servers["pod-monitors"].get("rules")["groups"] for rule in group["rules"]]
    assert {rule["name"]: rule["duration"] for rule in rules} == waiting_times()
    for rule in rules:
        assert rule["annotations"]["runbook_url"] == f"{RUNBOOK}#{rule['name'].lower()}"
        assert rule["health"] != "err", rule


def test_only_a_degraded_resource_raises_an_alert(prometheus, cluster):
    # Other tests leave objects in other namespaces, and the nodes share the disk of this machine.
    alerts = f'ALERTS{{namespace=~"{NAMESPACE}|fairlead-system|", alertname!="FairleadDiskLow"}}'
    prometheus.until_labels(alerts, ("alertname", "kind"), set())
    cluster.namespace.apply(declared("Policy", "invalid", clusterRef={"name": cluster.name}, pattern="(", definition={"max-length": 1}))
    try:
        prometheus.until_labels(alerts, ("alertname", "kind"), {("FairleadResourcesDegraded", "Policy")})
    finally:
        cluster.namespace.delete("policy", "invalid")
    prometheus.until_labels(alerts, ("alertname", "kind"), set())


def test_a_prometheus_that_finds_only_the_operator_raises_an_alert(release, cluster, tmp_path):
    with started(release, tmp_path, scraping.pod_monitor_jobs("app.kubernetes.io/name=fairlead-operator")) as prometheus:
        prometheus.until_labels("ALERTS", ("alertname",), {("FairleadBrokerNotScraped",)})


def test_the_backup_panels_return_data(servers, cluster, dashboards):
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    cluster.namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": claim})
    cluster.declare("Backup", "once", storage={"volume": {"claimName": "backups"}})
    for prometheus in servers.values():
        until_all_return_data(prometheus, [query for query in panel_queries(dashboards) if "_backup_" in query])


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
