"""The chart's values for EC2. Local volumes stand in for EBS, and a Service's own name for its load balancer."""

import json
import os
import uuid

import pytest

from kubernetes import nodes
from kubernetes.installation import load_release
from kubernetes.kube import Refused, run
from release import programs
from release.manual import commands
from support import ROOT
from support.waiting import until

CHART = ROOT / "charts/fairlead"
ZONE = "topology.kubernetes.io/zone"


@pytest.fixture
def provide_volume():
    """Creates unbound volumes of a StorageClass. The cluster's provisioner deletes them once they are released."""

    def provide(node, storage_class):
        name = f"ebs-{uuid.uuid4().hex}"
        path = f"/var/lib/volumes/{name}"
        run(nodes.SCRIPTS / "in.sh", node, "mkdir", "-p", path)
        on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
        spec = {
            "capacity": {"storage": "50Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": storage_class,
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        }
        metadata = {"name": name, "labels": {"node": node, "stands-in-for": "ebs"}}
        run("kubectl", "apply", "-f", "-", text_in=json.dumps({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}))

    yield provide
    run("kubectl", "delete", "pv", "--selector", "stands-in-for=ebs", "--wait=false")


@pytest.fixture
def _three_zones():
    with nodes.three_nodes():
        yield


def follow(heading, page="operating/ec2.md"):
    """Runs a section of the EC2 page."""
    return programs.run("bash", "-ec", commands(page, heading), cwd=ROOT, env={**os.environ, "ADDRESS": "localhost"})


def ports(service):
    return sorted(port["port"] for port in service["spec"]["ports"])


def test_a_release_with_the_single_broker_values_still_upgrades(namespace, provide_volume, tmp_path):
    earlier, tag = load_release("RC_1", tmp_path)
    provide_volume("node-1", "fairlead-gp3")

    def deploy(charts, values, *more):
        run("helm", "upgrade", "--install", "fairlead-crds", charts / "fairlead-crds")
        release = ("fairlead", charts / "fairlead", "--namespace", namespace.name, "--create-namespace")
        image = ("--set", "image.repository=localhost/fairlead-operator")
        run("helm", "upgrade", "--install", *release, *image, "--values", charts / "fairlead" / values, "--wait", *more)

    def identities():
        things = [("storageclass", "fairlead-gp3"), ("service", "fairlead"), ("pod", "fairlead-0")]
        return [namespace.get(*thing)["metadata"]["uid"] for thing in things]

    deploy(earlier, "values-ec2.yaml", "--set", f"image.tag={tag}")
    namespace.until_condition("brokercluster", "fairlead", "Ready", deadline=120)
    before = identities()

    deploy(CHART.parent, "values-ec2.yaml", "--reset-values")
    until(lambda: len(namespace.list("pods", "app.kubernetes.io/name=fairlead-operator")) == 2, "the end of the earlier operator", pause=0.5)
    # A changed spec makes the new operator report on the broker.
    namespace.patch("brokercluster", "fairlead", {"spec": {"config": {"limits": {"connections": 600}}}})
    namespace.until_condition("brokercluster", "fairlead", "Ready", deadline=120)
    assert identities() == before
    service = namespace.get("service", "fairlead")
    assert (service["spec"]["loadBalancerClass"], ports(service)) == ("service.k8s.aws/nlb", [5672, 15672])

    with pytest.raises(Refused, match="className"):
        deploy(CHART.parent, "values-ec2-cluster.yaml")
    assert identities() == before


@pytest.mark.timeout(900)
@pytest.mark.usefixtures("_three_zones")
def test_the_page_leads_to_a_first_message_over_three_zones_and_back(namespace, provide_volume):
    for node in nodes.NODES:
        provide_volume(node, "fairlead-gp3-retained")
    follow("Install Fairlead")

    storage_class = namespace.get("storageclass", "fairlead-gp3-retained")
    assert (storage_class["reclaimPolicy"], storage_class["parameters"]) == ("Retain", {"type": "gp3", "encrypted": "true"})
    pods = [namespace.get("pod", f"fairlead-{index}") for index in range(3)]
    assert len({namespace.get("node", pod["spec"]["nodeName"])["metadata"]["labels"][ZONE] for pod in pods}) == 3
    assert all(pod["spec"]["topologySpreadConstraints"][0]["whenUnsatisfiable"] == "DoNotSchedule" for pod in pods)
    assert namespace.get("service", "fairlead")["spec"]["type"] == "ClusterIP"
    external = namespace.get("service", "fairlead-external")
    assert (external["spec"]["type"], ports(external)) == ("LoadBalancer", [5672])
    assert external["spec"]["loadBalancerSourceRanges"] == ["10.0.0.0/16"]
    assert external["metadata"]["annotations"]["service.beta.kubernetes.io/aws-load-balancer-scheme"] == "internal"

    provisioned = {"status": {"loadBalancer": {"ingress": [{"hostname": "fairlead-external.fairlead.svc"}]}}}
    namespace.kubectl("patch", "service", "fairlead-external", "--subresource=status", "--type=merge", "--patch", json.dumps(provisioned))
    follow("Send the first message")
    until(lambda: "1 GOOG 616.47" in namespace.kubectl("logs", "client"), "the first message", pause=0.5)

    # A real Backup would contact Amazon S3, so the API server only validates it.
    dry_run = 'kubectl() { command kubectl "$@" --dry-run=server; }\n' + commands("operating/ec2.md", "Take a backup")
    accepted = programs.run("bash", "-ec", dry_run, env={**os.environ, "BUCKET": "backups", "AWS_REGION": "eu-west-1"})
    assert "backup.fairlead.dev/first created (server dry run)" in accepted

    follow("Delete the brokers, the volumes and the load balancer", "operating/ec2-operations.md")
    assert namespace.get("namespace", "fairlead") is None
    assert namespace.list("pv", "stands-in-for=ebs") == []
