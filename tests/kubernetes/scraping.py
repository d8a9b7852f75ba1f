"""Scrape configurations for the two ways in which Prometheus finds pods, and the pods as its targets.

Debian builds Prometheus without Kubernetes discovery, so `targets` lists the pods with the labels of that discovery. The
Prometheus Operator does not run here either, so `pod_monitor_jobs` derives the jobs from the PodMonitors as it would.
"""

import contextlib
import json
import re
import subprocess
import threading
from collections.abc import Iterable, Iterator
from typing import Any

from kubernetes.kube import run
from monitoring.prometheus import Prometheus

NAMESPACE, POD = "__meta_kubernetes_namespace", "__meta_kubernetes_pod_"


def everywhere(kind: str, selector: str = "") -> list[dict[str, Any]]:
    """The objects of a kind in all namespaces."""
    return json.loads(run("kubectl", "get", kind, "--all-namespaces", "--selector", selector, "-o", "json"))["items"]


def label_name(name: str) -> str:
    return re.sub("[^a-zA-Z0-9_]", "_", name)


def keep(label: str, value: str) -> dict[str, Any]:
    return {"action": "keep", "source_labels": [label], "regex": re.escape(value)}


def copy(source: str, target: str) -> dict[str, Any]:
    return {"source_labels": [source], "regex": "(.+)", "target_label": target}


def targets(pods: Iterable[dict[str, Any]] | None = None) -> list[tuple[str, dict[str, str]]]:
    """One target for each port of each running pod. The default is all pods of the cluster."""
    found = []
    for pod in everywhere("pods") if pods is None else pods:
        metadata, status = pod["metadata"], pod["status"]
        if status["phase"] != "Running" or "podIP" not in status:
            continue
        labels = {NAMESPACE: metadata["namespace"], f"{POD}name": metadata["name"], f"{POD}ip": status["podIP"]}
        for kind in ("label", "annotation"):
            labels |= {f"{POD}{kind}_{label_name(name)}": value for name, value in metadata.get(f"{kind}s", {}).items()}
        for port in (port for container in pod["spec"]["containers"] for port in container.get("ports", [])):
            found.append((f"{status['podIP']}:{port['containerPort']}", labels | {f"{POD}container_port_name": port.get("name", "")}))
    return found


@contextlib.contextmanager
def following(prometheus: Prometheus) -> Iterator[None]:
    """Updates the targets whenever a pod changes during the `with` block."""

    def follow(lines: Iterable[bytes]) -> None:
        pods = {}
        for event in (json.loads(line) for line in lines if line.endswith(b"\n")):
            uid = event["object"]["metadata"]["uid"]
            pods[uid] = event["object"]
            if event["type"] == "DELETED":
                del pods[uid]
            prometheus.discover(targets(pods.values()))

    # Without a version, the API server waits for its cache to reach etcd's, which times out while no pod changes.
    path = "/api/v1/pods?watch=true&resourceVersion=0&timeoutSeconds=86400"
    with subprocess.Popen(["kubectl", "get", "--raw", path], stdout=subprocess.PIPE) as watch:
        follower = threading.Thread(target=follow, args=(watch.stdout,))
        follower.start()
        try:
            yield
            assert follower.is_alive(), "the watch of the pods has ended early"
        finally:
            watch.kill()
            follower.join()


def annotation_jobs() -> list[dict[str, Any]]:
    """The job with which the Prometheus community chart scrapes annotated pods."""
    annotation = f"{POD}annotation_prometheus_io_"
    steps = [
        keep(f"{annotation}scrape", "true"),
        copy(f"{annotation}path", "__metrics_path__"),
        {"source_labels": [f"{POD}ip", f"{annotation}port"], "separator": ":", "target_label": "__address__"},
        {"action": "labelmap", "regex": f"{POD}label_(.+)"},
        copy(NAMESPACE, "namespace"),
        copy(f"{POD}name", "pod"),
    ]
    return [{"job_name": "kubernetes-pods", "relabel_configs": steps}]


def pod_monitor_jobs(selector: str) -> list[dict[str, Any]]:
    """One job for each PodMonitor that has these labels."""
    jobs = []
    for monitor in everywhere("podmonitors", selector):
        metadata, spec = monitor["metadata"], monitor["spec"]
        (endpoint,) = spec["podMetricsEndpoints"]
        fields = {*spec, *spec["selector"], *endpoint}
        assert fields <= {"selector", "matchLabels", "podTargetLabels", "podMetricsEndpoints", "port", "path"}, "a field is not translated"
        steps = [
            keep(NAMESPACE, metadata["namespace"]),
            *(keep(f"{POD}label_{label_name(name)}", value) for name, value in spec["selector"]["matchLabels"].items()),
            keep(f"{POD}container_port_name", endpoint["port"]),
            copy(NAMESPACE, "namespace"),
            copy(f"{POD}name", "pod"),
            *(copy(f"{POD}label_{label_name(name)}", label_name(name)) for name in spec.get("podTargetLabels", [])),
        ]
        jobs.append({"job_name": f"{metadata['namespace']}/{metadata['name']}", "metrics_path": endpoint["path"], "relabel_configs": steps})
    return jobs
