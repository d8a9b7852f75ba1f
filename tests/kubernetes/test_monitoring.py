"""A real Prometheus finds broker and operator by what the chart sets up, and the dashboard has something to show."""

import json
import math
import os
import pathlib
import re
import subprocess
import urllib.parse
import urllib.request

import pytest

from kubernetes.kube import Namespace, run
from kubernetes.ledger import Ledger
from kubernetes.publisher import Publisher
from kubernetes.replicas import Cluster
from support.waiting import TIMEOUT, until

ADDRESS = "127.0.0.1:9090"
# What Grafana puts in the place of its variables.
VARIABLES = {"$namespace": ".*", "$pod": ".*", "$__rate_interval": "15s"}


def ask(path, **parameters):
    """Asks Prometheus; None while it does not answer."""
    try:
        query = urllib.parse.urlencode(parameters)
        with urllib.request.urlopen(f"http://{ADDRESS}/api/v1/{path}?{query}", timeout=TIMEOUT) as answer:
            return json.load(answer)["data"]
    except OSError:
        return None


@pytest.fixture(scope="module")
def prometheus(installation, tmp_path_factory):
    """Prometheus, which is told nothing of Fairlead."""
    folder = tmp_path_factory.mktemp("prometheus")
    (folder / "prometheus.yaml").write_text(pathlib.Path(__file__).with_name("prometheus.yaml").read_text())
    tell_pods(folder)
    with open(folder / "log", "w", encoding="utf-8") as log:
        process = subprocess.Popen(
            [
                os.environ["PROMETHEUS"],
                f"--config.file={folder}/prometheus.yaml",
                f"--storage.tsdb.path={folder}/data",
                f"--web.listen-address={ADDRESS}",
            ],
            stdout=log,
            stderr=log,
        )
    try:
        until(lambda: ask("status/buildinfo"), "Prometheus' answer")
        yield folder
    finally:
        process.kill()
        process.wait()
        print((folder / "log").read_text()[-3000:])


def tell_pods(folder):
    """Tells Prometheus of all pods of the cluster, whosever they are, as its discovery on Kubernetes does."""

    def target(pod):
        metadata, status = pod["metadata"], pod["status"]
        labels = {
            "__meta_kubernetes_namespace": metadata["namespace"],
            "__meta_kubernetes_pod_name": metadata["name"],
            "__meta_kubernetes_pod_phase": status["phase"],
            "__meta_kubernetes_pod_ip": status.get("podIP", ""),
        }
        for name, value in metadata.get("annotations", {}).items():
            labels["__meta_kubernetes_pod_annotation_" + re.sub("[^a-zA-Z0-9_]", "_", name)] = value
        return {"targets": [status.get("podIP", "")], "labels": labels}

    pods = json.loads(run("kubectl", "get", "pods", "--all-namespaces", "-o", "json"))["items"]
    new = folder / "pods.new"
    new.write_text(json.dumps([target(pod) for pod in pods]))
    new.rename(folder / "pods.json")


def found_pods():
    """Namespace and name of the pods that Prometheus reads."""
    targets = (ask("targets", state="active") or {}).get("activeTargets", [])
    return {(each["labels"]["namespace"], each["labels"]["pod"]) for each in targets if each["health"] == "up"}


def test_prometheus_finds_brokers_and_operators(prometheus, installation, broker):
    wanted = {(installation.operator.name, pod["metadata"]["name"]) for pod in installation.operator.list("pods")}
    assert len(wanted) == 2
    wanted.add((broker.namespace.name, broker.pod()["metadata"]["name"]))
    tell_pods(prometheus)
    until(lambda: wanted <= found_pods(), f"the reading of {wanted}")


def has_data(expression):
    """Whether a query gives a number."""
    for variable, value in VARIABLES.items():
        expression = expression.replace(variable, value)
    result = (ask("query", query=expression) or {}).get("result", [])
    return any(not math.isnan(float(series["value"][1])) for series in result)


def test_every_panel_of_the_dashboard_has_data_under_load(prometheus, installation, broker):
    broker.declare("Queue", "load", bindings=[{"source": "stocks", "routingKey": "load"}])
    dashboard = json.loads(installation.operator.get("configmap", "fairlead-dashboard")["data"]["fairlead.json"])
    queries = [
        (panel["title"], target["expr"])
        for panel in dashboard["panels"] + [inner for row in dashboard["panels"] for inner in row.get("panels", [])]
        for target in panel.get("targets", [])
    ]
    assert len(queries) > 10
    assert not [query for _title, query in queries if re.search(r"\$(?!namespace|pod|__rate_interval)", query)]
    publisher = Publisher(broker, "stocks", "load")
    publisher.start()
    try:
        # A single broker has no data for the panels about clusters.
        with Cluster(Namespace("monitored")).example() as cluster, Ledger(cluster):
            tell_pods(prometheus)
            without = until_all_have_data(queries)
    finally:
        publisher.stop()
    assert not without


def until_all_have_data(queries):
    """Waits for all queries to give a number; returns those that still do not."""
    left = list(queries)

    def none_is_left():
        left[:] = [query for query in left if not has_data(query[1])]
        return not left

    try:
        until(none_is_left, "data for all panels", pause=0.5)
    except AssertionError:
        return left
    return []
