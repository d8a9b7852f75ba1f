"""Several teams and releases share a Kubernetes cluster: roles, namespaces, a second release, and GitOps tools."""

import json
import shutil
import subprocess

import pytest

from kubernetes.broker import Broker, declared
from kubernetes.installation import CHART, IMAGES, RESOURCES
from kubernetes.kube import Namespace, Refused, run
from kubernetes.replicas import eventually

OPERATOR = "system:serviceaccount:fairlead-system:fairlead-operator"


def can(namespace, user, *request):
    command = ["kubectl", "--namespace", namespace.name, "auth", "can-i", *request, "--as", user]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout.strip() == "yes"


def helm(namespace, *words):
    return run("helm", "--namespace", namespace.name, *words)


def test_the_standard_roles_can_use_the_kinds(place):
    for role in ("admin", "edit", "view"):
        place.kubectl("create", "rolebinding", role, f"--clusterrole={role}", f"--user={role}")
        for kind in ("queues", "bridges", "brokerclusters", "backups"):
            assert can(place, role, "list", f"{kind}.fairlead.dev")
            assert can(place, role, "create", f"{kind}.fairlead.dev") == (role != "view")
        assert not can(place, role, "patch", "queues.fairlead.dev", "--subresource=status")


def test_another_namespace_uses_a_broker_only_while_it_is_allowed(broker, namespace, place):
    reference = {"name": "broker", "namespace": namespace.name}
    place.apply(declared("Queue", "taken", clusterRef=reference))
    assert "spec.allowedNamespaces" in place.until_degraded("flq", "taken", "NotAllowed")
    # The older resource may not use the broker, so it does not block this one.
    broker.declare("Queue", "taken")
    place.apply(declared("Queue", "visitor", clusterRef=reference), declared("User", "visitor", clusterRef=reference, access="All"))
    place.kubectl("delete", "flq", "taken")
    assert broker.http("GET", "queues", "/", "taken")[0] == 200 and broker.http("GET", "queues", "/", "visitor")[0] == 404
    broker.change(allowedNamespaces=[place.name])
    place.until_condition("flq", "visitor", "Ready")
    place.until_condition("flu", "visitor", "Ready")
    login = place.secret("visitor-binding")
    assert login["host"] == f"broker.{namespace.name}.svc"
    broker.connect("app", **login).close()
    place.kubectl("delete", "flu", "visitor")
    assert broker.http("GET", "users", "visitor")[0] == 404
    broker.change(allowedNamespaces=None)
    place.until_degraded("flq", "visitor", "NotAllowed")
    place.kubectl("delete", "flq", "visitor")
    assert broker.http("GET", "queues", "/", "visitor")[0] == 200


def test_an_operator_for_some_namespaces_has_no_access_to_others(installation, broker, namespace, place):
    other, gone = Namespace(f"{place.name}-other").make(), Namespace(f"{place.name}-gone").make()
    try:
        with pytest.raises(Refused, match='"nosuch", which does not exist'):
            installation.upgrade("--set", "operator.namespaces={nosuch}")
        with installation.upgraded("--set", f"operator.namespaces={{{namespace.name},{place.name},{gone.name}}}"):
            assert can(place, OPERATOR, "list", "secrets") and not can(other, OPERATOR, "list", "secrets")
            gone.kubectl("delete", "namespace", gone.name)
            installation.operator.kubectl("rollout", "restart", "deployment/fairlead-operator")
            installation.until_rolled_out()
            Broker(other).apply()
            Broker(place).make().declare("Queue", "here")
            broker.declare("Queue", "there")
            assert Broker(other).resource()["status"]["observedGeneration"] == -1
            # A second operator may manage the rest.
            helm(other, "install", "second", CHART, *IMAGES, "--set", f"operator.namespaces={{{other.name}}},replicas=1")
            try:
                Broker(other).until_ready()
            finally:
                helm(other, "uninstall", "second", "--wait")
    finally:
        other.delete("namespace", other.name)


def test_a_second_operator_is_refused_or_waits(installation, place):
    with pytest.raises(Refused, match="already has an operator"):
        helm(place, "install", "second", CHART, *IMAGES)
    # Argo CD renders the chart without access to the cluster, so only the operator can notice.
    rendered = helm(place, "template", "second", CHART, *IMAGES, "--no-hooks", "--kube-version=1.34.0", "--set=replicas=1")
    leader = installation.leader()
    place.apply(rendered)
    try:
        place.kubectl("rollout", "status", "deployment/second-fairlead-operator", "--timeout=60s")
        eventually(lambda: "manages the same resources" in place.kubectl("logs", "deployment/second-fairlead-operator"), "a warning")
        assert place.get("lease", "fairlead-operator") is None and installation.leader() == leader
    finally:
        place.kubectl("delete", "-f", "-", text_in=rendered)


def test_a_lease_in_a_namespace_without_an_operator_is_ignored(installation, broker, place):
    spec = {"holderIdentity": "x", "leaseDurationSeconds": 2_000_000_000, "renewTime": "2099-01-01T00:00:00.000000Z"}
    place.apply({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "fairlead-operator"}, "spec": spec})
    try:
        installation.operator.kubectl("rollout", "restart", "deployment/fairlead-operator")
        installation.until_rolled_out()
        broker.declare("Queue", "despite-the-lease")
        assert "manages the same resources" not in installation.operator.kubectl("logs", "-l", "pod-template-hash", "--tail=-1")
    finally:
        place.delete("lease", "fairlead-operator")


def test_a_release_can_have_only_a_broker(place):
    values = "operator.enabled=false,cluster.enabled=true,cluster.spec.storage.size=1Gi"
    helm(place, "install", "shop", CHART, *IMAGES, "--set", f"{values},cluster.queues.old.durable=true")
    place.until_condition("flq", "old", "Ready")
    assert place.list("deployments") == []
    helm(place, "upgrade", "shop", CHART, *IMAGES, "--set", values)
    eventually(lambda: place.list("flq") == [], "the deletion of the queue")
    helm(place, "test", "shop")
    helm(place, "uninstall", "shop")
    assert Broker(place, "shop").pod()["status"]["phase"] == "Running"


def test_a_release_with_a_long_name_or_a_wrong_image_can_be_uninstalled(installation, place):
    installation.helm("uninstall", "fairlead", "--wait", "--timeout=60s")
    try:
        helm(place, "install", "wrong", CHART, "--set=image.repository=localhost/none-operator,image.pullPolicy=Never")
        helm(place, "uninstall", "wrong", "--no-hooks")
        helm(place, "install", "r" * 53, CHART, *IMAGES, "--set=replicas=1", "--wait")
        helm(place, "uninstall", "r" * 53, "--wait", "--timeout=60s")
        eventually(lambda: place.get("lease", "fairlead-operator") is None, "the deletion of the Lease", 30)
    finally:
        installation.install()
    eventually(installation.leader, "an operator that leads", 30)


def test_the_rendered_chart_is_installed_upgraded_and_uninstalled_with_kubectl(installation, broker, place):
    def render(*options):
        return helm(place, "template", "fairlead", CHART, *IMAGES, "--kube-version=1.34.0", *options)

    installation.helm("uninstall", "fairlead", "--wait", "--timeout=60s")
    try:
        for level in ("info", "warn"):
            place.kubectl("apply", "--server-side", "-f", "-", text_in=render("--no-hooks", f"--set=logLevel={level}"))
            place.kubectl("rollout", "status", "deployment/fairlead-operator", "--timeout=60s")
            broker.declare("Queue", level)
        place.kubectl("create", "-f", "-", text_in=render("--show-only=templates/release.yaml"))
        place.kubectl("wait", "--for=condition=Complete", "--timeout=60s", "job/fairlead-operator-release")
        assert "finalizers" not in broker.namespace.get("flq", "info")["metadata"]
    finally:
        operator = render("--skip-tests", "--set=cluster.enabled=false,cluster.definitions=")
        place.kubectl("delete", "--ignore-not-found", "-f", "-", text_in=operator)
        installation.install()
    eventually(installation.leader, "an operator that leads", 30)


def test_a_sync_that_changes_nothing_restarts_nothing_and_keeps_passwords(installation, broker, namespace, tmp_path):
    """Does what Argo CD does at each sync: it renders the chart, applies it, and recreates the install and upgrade hooks."""
    definitions = tmp_path / "definitions.json"
    definitions.write_text(json.dumps({"users": [{"name": "imported", "password": "first", "tags": "management"}]}))
    render = ("template", "fairlead", CHART, *IMAGES, *RESOURCES, "--kube-version=1.34.0", "--skip-tests")
    assert "helm.sh/hook: pre-install" not in installation.helm(*render)
    leader, pods = installation.leader(), installation.operator.list("pods", "pod-template-hash")
    installation.operator.apply(installation.helm(*render, "--no-hooks"))

    def run_import():
        values = ("--set=cluster.enabled=true,cluster.name=broker", f"--set-file=cluster.definitions={definitions}")
        hook = helm(namespace, *render, *values, "--show-only=templates/definitions.yaml")
        namespace.kubectl("delete", "job", "broker-import", "--ignore-not-found")
        namespace.apply(hook)
        namespace.kubectl("wait", "--for=condition=Complete", "--timeout=60s", "job/broker-import")

    run_import()
    broker.http("PUT", "users", "imported", body={"password": "second"})
    broker.http("PUT", "permissions", "/", "imported", body={"configure": "", "write": "", "read": ""})
    run_import()
    broker.connect("app", username="imported", password="second").close()
    statuses = [pod["status"]["containerStatuses"] for pod in installation.operator.list("pods", "pod-template-hash")]
    assert installation.leader() == leader and statuses == [pod["status"]["containerStatuses"] for pod in pods]


def test_the_chart_accepts_the_version_that_flux_gives_it(installation, tmp_path):
    chart = shutil.copytree(CHART, tmp_path / "chart")
    run("helm", "package", chart, "--version=0.1.0+3f5c2a1b9d7e.1", "--destination", tmp_path)
    rendered = installation.helm("template", "fairlead", next(tmp_path.glob("*.tgz")), *IMAGES, "--kube-version=1.34.0")
    assert "fairlead-0.1.0_3f5c2a1b9d7e.1" in rendered
    installation.operator.kubectl("apply", "--dry-run=server", "-f", "-", text_in=rendered)


def test_a_new_pod_template_is_reported_and_waits_for_a_restart(installation, place):
    broker = Broker(place).make()
    before = broker.starts()
    with installation.upgraded("--set=monitoring.annotations=false"):
        version = eventually(lambda: broker.resource()["status"].get("availableTemplateVersion"), "a new template")
        assert f"restart it to apply pod template {version}" in place.condition("brokercluster", "broker", "Ready")["message"]
        assert broker.starts() == before
        place.kubectl("annotate", "brokercluster", "broker", "fairlead.dev/restart=1")
        eventually(lambda: "availableTemplateVersion" not in broker.resource()["status"], "the new template")
        broker.until_healthy()
        assert "prometheus.io/scrape" not in broker.pod()["metadata"]["annotations"]
