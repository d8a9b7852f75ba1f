"""What deployment tools conclude from each kind of resource: the kstatus library, and the scripts for Argo CD."""

import contextlib
import json

import pytest

from kubernetes.authority import Authority
from kubernetes.broker import Broker, declared
from kubernetes.kube import run
from kubernetes.replicas import Cluster, eventually
from support import ROOT, provided

READY, CHANGING, PAUSED, REFUSED = "Current Healthy", "InProgress Progressing", "InProgress Suspended", "Failed Degraded"
STORAGE = {"volume": {"claimName": "backups"}}
# For each kind: a spec, a change, and a change that is refused.
KINDS = {
    "BrokerCluster": ({"storage": {"size": "1Gi"}}, {"config": {"limits": {"connections": 500}}}, {"image": "localhost/none:1"}),
    "Vhost": ({"name": "/"}, {"description": "changed"}, {"adoptionPolicy": "Fail"}),
    "Exchange": ({}, {"bindings": [{"source": "amq.topic"}]}, {"type": "fanout"}),
    "Queue": ({}, {"paused": True}, {"durable": False}),
    "Policy": ({"pattern": "^none$", "definition": {"max-length": 1}}, {"priority": 1}, {"pattern": "("}),
    "User": ({"permissions": [{"read": "a"}]}, {"tags": ["management"]}, {"permissions": [{"read": "("}]}),
    "Bridge": (
        {"from": {"queue": "broker"}, "to": {"exchange": "amq.fanout"}},
        {"paused": True},
        {"to": {"remote": {"urls": ["amqp://localhost"]}}},
    ),
    "Backup": ({"schedule": "0 0 1 1 *", "storage": STORAGE}, {"suspend": True}, {"timeZone": "Nowhere/Land"}),
}


@pytest.fixture(scope="module")
def judge(namespace, tmp_path_factory):
    """Returns the verdicts of both tools about a resource."""
    program = tmp_path_factory.mktemp("health") / "health"
    run("go", "-C", provided("GITOPS"), "build", "-o", program, ROOT / "tests/kubernetes/health/main.go")
    namespace.kubectl("create", "configmap", "argocd-cm")
    namespace.kubectl("patch", "configmap", "argocd-cm", "--patch-file", ROOT / "config/argocd/health.yaml")
    scripts = namespace.get("configmap", "argocd-cm")["data"]
    return lambda it: run(program, scripts[f"resource.customizations.health.fairlead.dev_{it['kind']}"], text_in=json.dumps(it)).strip()


@contextlib.contextmanager
def without_operator(installation):
    installation.operator.kubectl("scale", "deployment/fairlead-operator", "--replicas=0")
    try:
        eventually(lambda: not installation.operator.list("pods", "pod-template-hash"), "the end of the operator")
        yield
    finally:
        installation.operator.kubectl("scale", "deployment/fairlead-operator", "--replicas=2")


@pytest.mark.timeout(600)
def test_every_kind_while_it_is_new_ready_changed_and_refused(installation, place, judge):
    def verdicts():
        return {it["kind"]: judge(it) for it in place.list("fairlead")}

    def until_all(verdict):
        eventually(lambda: verdicts() == dict.fromkeys(KINDS, verdict), verdict)

    assert {it["spec"]["names"]["kind"] for it in place.list("crd", "app.kubernetes.io/part-of=fairlead")} == set(KINDS)
    with without_operator(installation):
        for kind, (spec, _, _) in KINDS.items():
            more = {"imagePullPolicy": "Never"} if kind == "BrokerCluster" else {"clusterRef": {"name": "broker"}}
            place.apply(declared(kind, "broker", **spec, **more))
        assert verdicts() == dict.fromkeys(KINDS, CHANGING)
    until_all(READY)
    with without_operator(installation):
        for kind, (_, change, _) in KINDS.items():
            place.patch(kind, "broker", {"spec": change})
        assert verdicts() == dict.fromkeys(KINDS, CHANGING)
    # A queue, a bridge and a schedule are now paused, as their specs demand.
    until_all(READY)
    for kind, (_, _, refused) in KINDS.items():
        place.patch(kind, "broker", {"spec": refused})
    until_all(REFUSED)
    assert place.condition("flc", "broker", "Ready")["status"] == "True"


def test_a_bridge_fails_a_deployment_only_if_its_queue_stays_missing(broker, namespace, judge):
    def verdict():
        return judge(namespace.get("flbr", "early"))

    ends = {"from": {"queue": "late"}, "to": {"exchange": "stocks"}}
    namespace.apply(declared("Bridge", "early", clusterRef={"name": "broker"}, **ends))
    namespace.until_condition("flbr", "early", "Degraded")
    assert verdict() == CHANGING
    # Backdating the failure saves two minutes.
    conditions = [it | {"lastTransitionTime": "2020-01-01T00:00:00Z"} for it in namespace.get("flbr", "early")["status"]["conditions"]]
    change = json.dumps({"status": {"conditions": [it for it in conditions if it["type"] != "Reconciling"]}})
    namespace.kubectl("patch", "flbr", "early", "--subresource=status", "--type=merge", "--patch", change)
    eventually(lambda: verdict() == REFUSED, "a failed deployment")
    broker.declare("Queue", "late")
    eventually(lambda: verdict() == READY, "a running bridge")


def test_a_paused_reconciliation_is_in_progress_only_while_a_change_waits(place, judge):
    broker = Broker(place).make()
    broker.until_healthy()
    place.kubectl("annotate", "flc", "broker", "fairlead.dev/pause-reconciliation=true")
    place.until_reason("flc", "broker", "ReconciliationPaused")
    assert judge(broker.resource()) == "Current Suspended"
    broker.change(config={"limits": {"connections": 500}})
    place.until_reason("flc", "broker", "ReconciliationPaused")
    assert judge(broker.resource()) == PAUSED
    place.kubectl("annotate", "flc", "broker", "fairlead.dev/pause-reconciliation-")
    broker.until_healthy()
    assert judge(broker.resource()) == READY

    broker.change(replicas=0)
    place.until_reason("flc", "broker", "Stopped")
    assert judge(broker.resource()) == PAUSED
    broker.change(replicas=1)
    broker.until_healthy()

    # A problem of a running broker must not make a tool roll back.
    place.patch("statefulset", "broker", {"spec": {"template": {"spec": {"terminationGracePeriodSeconds": 59}}}})
    eventually(lambda: judge(broker.resource()) == "Current Degraded", "a broker that runs but needs attention")


@pytest.mark.timeout(900)
def test_a_rolling_update_to_tls_is_in_progress_and_offers_no_endpoint_until_its_end(place, judge, tmp_path):
    cluster, seen = Cluster(place).apply(replicas=3), set()

    def is_ready():
        resource = cluster.resource()
        seen.update(it["reason"] for it in resource["status"].get("conditions", []) if it["type"] == "Available")
        verdict = judge(resource)
        assert verdict in (CHANGING, READY), resource["status"]
        return verdict == READY

    eventually(is_ready, "the start")
    before = cluster.uids()
    place.apply(Authority(tmp_path).secret(f"cluster.{place.name}.svc"))
    cluster.change(tls={"secretName": "pair"})
    eventually(lambda: is_ready() or cluster.uids() != before, "the first restart")
    cluster.change(upgradePaused=True)
    status = cluster.until_status(lambda it: it["Ready"]["reason"] == "UpgradePaused" and it["readyReplicas"] == 3, "a pause")
    assert cluster.uids() != before and judge(cluster.resource()) == PAUSED
    assert "amqps" not in status["endpoints"]
    cluster.change(upgradePaused=False)
    eventually(is_ready, "the end of the update")
    assert not cluster.uids().items() & before.items() and "amqps" in cluster.status()["endpoints"]
    assert {"Starting", "Serving"} <= seen and "Down" not in seen
