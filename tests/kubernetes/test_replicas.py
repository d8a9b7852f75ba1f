"""Clusters on three Kubernetes nodes: they grow, shrink, update and survive failures while clients use the Service."""

import json
import re
import time
from collections import Counter

import pika
import pytest

from kubernetes import nodes
from kubernetes.authority import Authority
from kubernetes.broker import Broker, declared
from kubernetes.devices import Devices
from kubernetes.kube import Namespace, Refused, run
from kubernetes.ledger import EXCHANGE, KEY, Ledger
from kubernetes.replicas import EXAMPLE, PODS, Cluster, eventually
from support.publishing import PERSISTENT

pytestmark = [pytest.mark.timeout(900), pytest.mark.usefixtures("three_nodes")]
LOCAL = {"x-quorum-initial-group-size": 1}


@pytest.fixture(scope="module")
def three_nodes(installation):
    with nodes.three_nodes():
        yield


@pytest.fixture
def fresh():
    """A cluster that does not exist yet, in a namespace of its own."""
    return Cluster(Namespace(f"replicas-{time.time_ns()}"))


@pytest.fixture
def cluster(fresh):
    with fresh.example():
        fresh.until_replicated()
        yield fresh


def kill_operator(installation):
    leader = eventually(installation.leader, "an operator that leads")
    installation.operator.kubectl("delete", "pod", leader, "--force", "--grace-period=0")


def holds(status, *types):
    return [status[type_]["status"] == "True" for type_ in types]


def table(cluster, kind):
    """The first row of `kubectl get`, by column."""
    heading, row, *_ = cluster.namespace.kubectl("get", kind).splitlines()
    return dict(zip(heading.split(), row.split(), strict=False))


def declare_local_queue(cluster, pod):
    """Declares the durable queue `local` on one pod, with one message in it."""
    parameters = cluster.parameters("shop", **cluster.namespace.secret("cluster-admin"))
    parameters.host = cluster.pods()[pod]["status"]["podIP"]
    with pika.BlockingConnection(parameters) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("local", durable=True, arguments=LOCAL)
        channel.basic_publish("", "local", b"only copy", PERSISTENT)


def check_spread_of_leaders(cluster):
    """No pod leads more than half of 30 queues, although the operator declares them all through one pod."""
    cluster.until_replicated()
    names = [f"spread-{number}" for number in range(30)]
    cluster.namespace.apply({"apiVersion": "v1", "kind": "List", "items": [declared("Queue", it, clusterRef={"name": cluster.name}) for it in names]})

    def are_spread():
        status, queues = cluster.http("GET", "queues")
        leaders = [it["leader"] for it in queues if it["name"] in names] if status == 200 else []
        return len(leaders) == len(names) and all(leaders) and max(Counter(leaders).values()) <= 15

    eventually(are_spread, "30 queues, of which no pod leads more than half")


def test_three_replicas_pass_a_message_within_45_seconds_of_helm_install(installation, fresh, timed):
    installation.helm("uninstall", "fairlead", "--wait", "--timeout=60s")
    begun = time.monotonic()
    installation.install()
    with fresh.example() as cluster, Ledger(cluster):
        seconds = time.monotonic() - begun
        assert sorted(pod["spec"]["nodeName"] for pod in cluster.pods().values()) == nodes.NODES
        assert sorted(node["zone"] for node in cluster.view()["nodes"]) == ["zone-1", "zone-2", "zone-3"]
        row = table(cluster, "brokerclusters")
        assert [row[column] for column in ("REPLICAS", "READY-REPLICAS", "QUORUM")] == ["3", "3", "True"]
        queue = {"CONSUMERS": "1", "REPLICAS": "3/3"}
        eventually(lambda: queue.items() <= table(cluster, "queues").items(), "the statistics of the queue")
        check_spread_of_leaders(cluster)
    timed("from helm install to the first message on three replicas", seconds, 45)


def test_replicas_go_from_1_to_3_to_5_to_3_while_the_operator_is_killed(installation, fresh, measured):
    with fresh.example(replicas=1) as cluster, Ledger(cluster, backlog=True) as ledger:
        for replicas in (3, 5, 3):
            begun = time.monotonic()
            cluster.scale(replicas)
            cluster.until_reason("ScalingUp", "ScalingDown", "Waiting")
            kill_operator(installation)
            cluster.until_settled(replicas)
            measured(f"scaling to {replicas} with a killed operator", f"{time.monotonic() - begun:.1f} s")
            eventually(lambda: (cluster.view() or {}).get("local_durable_queues") == 0, "a replicated queue")
            ledger.until_flowing()
        eventually(lambda: len(cluster.claims()) == 3, "the deletion of two claims")
        # The backlog must no longer depend on the single broker's volume.
        cluster.until_replicated()
        before = cluster.member_ids()
        cluster.lose_volumes(0)
        cluster.until_replaced(before, 0)


def test_a_scale_down_keeps_the_messages_of_a_local_queue(cluster):
    cluster.scale(5)
    cluster.until_settled(5)
    declare_local_queue(cluster, "cluster-4")
    with Ledger(cluster):
        cluster.scale(3)
        cluster.until_settled(3)
    with cluster.connect("shop") as connection:
        assert connection.channel().basic_get("local", auto_ack=True)[2] == b"only copy"


def test_a_cluster_stops_and_starts_but_does_not_become_a_single_broker(cluster):
    with Ledger(cluster, backlog=True) as ledger:
        cluster.scale(0)
        assert cluster.until_reason("Stopped")["replicas"] == 0
        cluster.scale(1)
        status = cluster.until_reason("ScaleDownRefused")
        assert holds(status, "Ready", "Degraded") == [True, True] and status["readyReplicas"] == 3
        ledger.until_flowing()


def test_a_rolling_update_can_be_paused_and_disturbs_only_the_clients_of_each_pod(cluster, measured, timed):
    nodes.tag("localhost/fairlead:next", *nodes.NODES)
    before = cluster.uids()
    with Ledger(cluster) as ledger:
        begun = time.monotonic()
        cluster.change(image="localhost/fairlead:next")
        eventually(lambda: cluster.uids() != before, "the first restart")
        cluster.change(upgradePaused=True)
        cluster.until_status(lambda it: it["Ready"]["reason"] == "UpgradePaused" and it["readyReplicas"] == 3, "a pause")
        ledger.until_flowing()
        assert holds(cluster.status(), "Ready", "UpgradePaused", "Progressing") == [True, True, False]
        assert len(cluster.uids().items() & before.items()) == 2
        cluster.change(upgradePaused=False)
        cluster.until_restarted(before)
        measured("a rolling update with a pause", f"{time.monotonic() - begun:.1f} s")
        ledger.until_flowing()
    assert {pod["spec"]["containers"][0]["image"] for pod in cluster.pods().values()} == {"localhost/fairlead:next"}
    assert [publisher.nacked for publisher in ledger.publishers] == [0] * 3
    assert ledger.endings() and all("shut" in ending for ending in ledger.endings()), ledger.endings()
    timed("the longest wait for a confirm in a rolling update", max(it.longest_wait for it in ledger.publishers), 2)


def test_stored_mqtt_sessions_lose_no_acknowledged_message_in_a_rolling_update(cluster):
    cluster.declare("User", "devices", permissions=[{"vhost": "/", "configure": "^mqtt-", "write": ".*", "read": ".*"}])
    assert "mqtt-port" not in cluster.namespace.secret("devices-binding")
    before = cluster.uids()
    cluster.change(protocols=["mqtt"])
    cluster.until_restarted(before)
    eventually(lambda: cluster.namespace.secret("devices-binding").get("mqtt-port") == "1883", "MQTT in the binding Secret")
    cluster.until_replicated()
    nodes.tag("localhost/fairlead:next", *nodes.NODES)
    before = cluster.uids()
    with Devices(cluster, "devices") as devices:
        devices.advance(200)
        cluster.change(image="localhost/fairlead:next")
        cluster.until_restarted(before)
        devices.advance(200)
        devices.check()
    assert {pod["spec"]["containers"][0]["image"] for pod in cluster.pods().values()} == {"localhost/fairlead:next"}


def test_an_image_that_does_not_start_stops_the_update_and_can_be_undone(cluster):
    # Only the node of the first pod to restart has the image, so the update fails at the second.
    leader, pods = cluster.status()["leader"], cluster.pods()
    first = max(pods.keys() - {leader})
    image = f"localhost/fairlead:{cluster.namespace.name}"
    nodes.tag(image, pods[first]["spec"]["nodeName"])
    cluster.namespace.kubectl("annotate", "brokercluster", "cluster", "fairlead.dev/skip-check=true")
    with Ledger(cluster) as ledger:
        cluster.change(image=image, imagePullPolicy="Never")
        status = cluster.until_reason("ErrImageNeverPull")
        assert holds(status, "Ready", "QuorumHealthy", "Degraded", "UpgradePaused") == [True] * 4
        assert image in status["Degraded"]["message"] and "undo" in status["Degraded"]["message"]
        ledger.until_flowing()
        assert cluster.uids()[leader] == pods[leader]["metadata"]["uid"]
        cluster.change(image=nodes.IMAGE, imagePullPolicy="IfNotPresent")
        cluster.until_settled()
    assert {pod["spec"]["containers"][0]["image"] for pod in cluster.pods().values()} == {nodes.IMAGE}


def test_a_cluster_recovers_from_a_deleted_pod_a_deleted_volume_and_the_deletion_of_all_pods(cluster, measured):
    with Ledger(cluster, backlog=True) as ledger:
        for names in (["cluster-1"], ["cluster-0", "cluster-1", "cluster-2"]):
            before, begun = cluster.uids(), time.monotonic()
            cluster.namespace.kubectl("delete", "pod", *names, "--wait=false")
            cluster.until_restarted({name: before[name] for name in names})
            measured(f"ready again after the deletion of {len(names)} pods", f"{time.monotonic() - begun:.1f} s")
            ledger.until_flowing()
        before, begun = cluster.member_ids(), time.monotonic()
        # The operator restarts the pod, which releases the claim.
        cluster.namespace.delete("pvc", "data-cluster-2")
        cluster.until_replaced(before, 2)
        measured("replicated again after the deletion of a volume", f"{time.monotonic() - begun:.1f} s")
        ledger.until_flowing()


def test_clients_are_served_while_a_node_is_off(cluster):
    # The tests reach Services through node-1. The operator and DNS must not be on the node either.
    nodes.drain("node-3", "--pod-selector", PODS.replace("=", "!="))
    nodes.uncordon("node-3")
    with Ledger(cluster) as ledger:
        nodes.power_off("node-3")
        try:
            status = cluster.until_reason("NodeDown")
            assert holds(status, "Ready", "QuorumHealthy") == [True, True] and "node-3" in status["Ready"]["message"]
            cluster.until_status(lambda it: holds(it, "QuorumHealthy", "AllReplicasReady") == [True, False], "2 of 3")
            ledger.until_flowing()
            cluster.declare("Queue", "meanwhile")
        finally:
            nodes.power_on("node-3")
        cluster.until_settled()
        ledger.until_flowing()


def test_a_single_broker_names_its_node_when_that_is_off(place):
    broker = Broker(place).make(placement={"nodeSelector": {"kubernetes.io/hostname": "node-3"}})
    nodes.power_off("node-3")
    try:
        assert "node-3" in broker.until_degraded("NodeDown")
    finally:
        nodes.power_on("node-3")
    broker.until_healthy()


def test_a_broker_keeps_running_if_its_changed_pod_would_not_fit_beside_its_volume(place):
    def on(node):
        return {"nodeSelector": {"kubernetes.io/hostname": node}}

    broker = Broker(place).make(placement=on("node-2"))
    before = broker.starts()
    broker.change(placement=on("node-1"))
    assert "can reach the volume of pod 'broker-0'" in broker.until_degraded("Unschedulable")
    broker.change(placement=on("node-2"), resources={"requests": {"cpu": "6400"}})
    assert "6400000m of CPU" in broker.until_degraded("Unschedulable")
    assert broker.starts() == before
    broker.change(resources={"requests": {"cpu": "64m"}})
    broker.until_healthy()
    assert broker.pod()["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "64m"


@pytest.mark.parametrize("has_outage", [False, True], ids=["undisturbed", "outage"])
def test_waiting_for_ready_waits_for_the_end_of_a_rolling_update(cluster, has_outage):
    before, leader = cluster.uids(), cluster.status()["leader"]
    cluster.change(podOverlay={"metadata": {"labels": {"team": "shop"}}})
    if has_outage:
        eventually(lambda: cluster.uids() != before, "the first restart")
        # The leader restarts last, so the cluster recovers while it still has its old pod.
        cluster.namespace.kubectl("delete", "pod", "--wait=false", "--ignore-not-found", *(set(before) - {leader}))
        cluster.until_status(lambda status: status["Ready"]["status"] == "False", "the outage")
    cluster.namespace.kubectl("wait", "--for=condition=Ready", "--timeout=180s", "brokercluster/cluster")
    assert not set(before.values()) & set(cluster.uids().values())


def test_each_node_can_be_drained_in_turn(cluster):
    with Ledger(cluster) as ledger:
        for node in nodes.NODES:
            try:
                nodes.drain(node)
                # The test cluster's volumes cannot move to another node.
                message = cluster.until_reason("Unschedulable")["Degraded"]["message"]
                assert "cannot be scheduled" in message and "uncordon" in message
                assert cluster.namespace.get("pdb", "cluster")["status"]["disruptionsAllowed"] == 0
                ledger.until_flowing()
            finally:
                nodes.uncordon(node)
            cluster.until_settled()


def test_no_pod_is_evicted_until_a_replaced_member_has_its_data(cluster):
    def may_evict():
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "cluster-2"}}
        path = f"/api/v1/namespaces/{cluster.namespace.name}/pods/cluster-2/eviction?dryRun=All"
        try:
            return run("kubectl", "create", "--raw", path, "-f", "-", text_in=json.dumps(eviction))
        except Refused as refusal:
            if "disruption budget" not in str(refusal):
                raise
            return None

    with cluster.connect("shop") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for _ in range(600):
            channel.basic_publish(EXCHANGE, KEY, bytes(500_000), PERSISTENT)
    before = cluster.member_ids()
    cluster.lose_volumes(1)
    eventually(lambda: cluster.member_ids().get("cluster-1") != before["cluster-1"], "the removal of the member")
    assert cluster.namespace.get("pdb", "cluster")["spec"]["maxUnavailable"] == 0
    eventually(lambda: may_evict() or cluster.status()["Ready"]["reason"] == "Ready", "the end of the replacement")
    groups = eventually(cluster.view, "a view of the cluster")["groups"]
    assert {sum(replica["voter"] for replica in group["replicas"]) for group in groups} == {3}
    eventually(may_evict, "an open budget")


def required_consent(cluster):
    """The entries of spec.acceptDataLoss that the condition asks for."""
    return json.loads(re.search(r"\[.*\]", cluster.until_reason("VolumeLost")["Degraded"]["message"])[0])


def test_two_lost_volumes_are_replaced_only_with_consent(cluster):
    with Ledger(cluster, backlog=True) as ledger:
        # The survivor has every message only if nothing is in flight.
        for publisher in ledger.publishers:
            publisher.stop()
        cluster.until_replicated()
        before = cluster.member_ids()
        cluster.lose_volumes(0, 2)
        consent = required_consent(cluster)
        assert consent == [f"{name}/{before[name]}" for name in ("cluster-0", "cluster-2")]
        assert holds(cluster.status(), "Ready", "QuorumHealthy") == [False, False]
        cluster.change(acceptDataLoss=consent)
        cluster.until_replaced(before, 0, 2)


def test_a_lost_volume_with_a_local_queue_is_replaced_only_with_consent(cluster):
    declare_local_queue(cluster, "cluster-1")
    cluster.declare("Queue", "local", arguments=LOCAL)
    with Ledger(cluster) as ledger:
        before = cluster.member_ids()
        cluster.lose_volumes(1)
        consent = required_consent(cluster)
        assert cluster.namespace.until_condition("queue.fairlead.dev", "local", "Ready", "False")["reason"] == "Unavailable"
        ledger.until_flowing()
        cluster.change(acceptDataLoss=consent)
        cluster.until_replaced(before, 1)
    cluster.namespace.until_condition("queue.fairlead.dev", "local", "Ready")


def test_a_single_broker_keeps_running_if_the_new_pods_cannot_be_scheduled(fresh):
    # Each pod needs a node of its own, and only one node qualifies.
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": dict([PODS.split("=")])}}
    placement = {
        "nodeSelector": {"kubernetes.io/hostname": "node-2"},
        "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}},
    }
    with fresh.example(replicas=1, spec=f"placement: {json.dumps(placement)}") as cluster, Ledger(cluster) as ledger:
        before = cluster.starts()
        cluster.scale(3)
        assert holds(cluster.until_reason("Unschedulable"), "Ready", "Degraded") == [True, True]
        cluster.scale(1)
        cluster.until_settled(1)
        assert cluster.claims() == ["data-cluster-0"] and cluster.starts() == before
    assert ledger.endings() == []


def test_all_pods_load_a_new_configuration_and_a_wrong_one_is_rolled_back(cluster):
    before = cluster.uids()
    cluster.change(config={"timeouts": {"heartbeat": "soon"}})
    assert "soon" in cluster.until_reason("ConfigurationRefused")["Degraded"]["message"]
    cluster.change(config={"timeouts": {"heartbeat": "17 s"}})
    cluster.until_settled()
    parameters = cluster.parameters("shop")
    for pod in cluster.pods().values():
        parameters.host = pod["status"]["podIP"]
        with pika.BlockingConnection(parameters) as connection:
            assert connection._impl.params.heartbeat == 17
    assert cluster.uids() == before


def test_all_pods_accept_a_new_password_of_the_operator(cluster):
    cluster.namespace.patch("secret", "cluster-admin", {"stringData": {"password": "a-new-password-for-the-operator"}})
    cluster.declare("Queue", "afterwards")
    cluster.until_settled()
    parameters = cluster.parameters("shop", **cluster.namespace.secret("cluster-admin"))
    for pod in cluster.pods().values():
        parameters.host = pod["status"]["podIP"]
        with pika.BlockingConnection(parameters) as connection:
            assert connection.channel().queue_declare("afterwards", passive=True).method.message_count == 0


def test_only_the_pod_with_a_wrong_zone_restarts(cluster):
    before, zone = cluster.uids(), "topology.kubernetes.io/zone"
    cluster.namespace.kubectl("label", "node", "node-2", f"{zone}=elsewhere", "--overwrite")
    try:
        eventually(lambda: "elsewhere" in [node["zone"] for node in (cluster.view() or {}).get("nodes", [])], "the new zone")
        cluster.until_settled()
        assert len(cluster.uids().items() & before.items()) == 2
    finally:
        cluster.namespace.kubectl("label", "node", "node-2", f"{zone}=zone-2", "--overwrite")


def crash_and_await(cluster, name):
    """Kills a pod's broker, and waits until it is ready again. Kubelet updates the pod's files before it restarts the container."""

    def container():
        return cluster.pods()[name]["status"]["containerStatuses"][0]

    node, task = cluster.pods()[name]["spec"]["nodeName"], container()["containerID"].removeprefix("containerd://")
    run(nodes.SCRIPTS / "in.sh", node, "ctr", "-n", "k8s.io", "tasks", "kill", "--signal", "KILL", task)
    eventually(lambda: {"restartCount": 1, "ready": True}.items() <= container().items(), f"the return of {name}")


def test_the_link_certificate_is_renewed_and_encryption_is_switched_off(cluster):
    before, old = cluster.uids(), cluster.link_certificate("cluster-0")
    with Ledger(cluster) as ledger:
        cluster.namespace.patch("secret", "cluster-link-tls", {"stringData": {"renew-at": "2020-01-01T00:00:00Z"}})
        eventually(lambda: cluster.namespace.secret("cluster-link-tls")["renew-at"] > "2021", "the renewal")
        # This pod starts with the new files, while the others probably still have the old ones.
        crash_and_await(cluster, "cluster-1")
        cluster.namespace.kubectl("annotate", "pod", "cluster-0", "refresh=now")
        eventually(lambda: cluster.link_certificate("cluster-0") != old, "the new certificate")
        assert cluster.uids() == before
        cluster.change(encryptLinks=False)
        assert cluster.until_settled()["linksEncrypted"] is False
        assert all(volume["name"] != "link-tls" for pod in cluster.pods().values() for volume in pod["spec"]["volumes"])
        ledger.until_flowing()


def test_tls_is_enabled_one_pod_at_a_time(cluster, tmp_path):
    before = cluster.uids()
    cluster.namespace.apply(Authority(tmp_path).secret(f"cluster.{cluster.namespace.name}.svc"))
    with Ledger(cluster, backlog=True) as ledger:
        cluster.change(tls={"secretName": "pair"}, config={"authentication": {"plain_without_tls": True}})
        eventually(lambda: cluster.uids() != before, "the first restart")
        cluster.change(upgradePaused=True)
        cluster.until_status(lambda it: it["Ready"]["reason"] == "UpgradePaused" and it["readyReplicas"] == 3, "a pause")
        crash_and_await(cluster, min(dict(cluster.uids().items() & before.items())))
        cluster.change(upgradePaused=False)
        cluster.until_restarted(before)
        ledger.until_flowing()
    eventually(lambda: cluster.namespace.secret("shop-binding")["port"] == "5671", "the port for TLS in the binding")
    with Ledger(cluster):
        cluster.declare("Queue", "over-tls")


def test_a_rotated_link_secret_holds_in_a_requested_restart(cluster):
    before, old = cluster.uids(), cluster.namespace.secret("cluster-link")["password"]
    with Ledger(cluster) as ledger:
        cluster.namespace.patch("secret", "cluster-link", {"stringData": {"previous": old, "password": old[::-1]}})
        cluster.namespace.kubectl("rollout", "restart", "statefulset", "cluster")
        cluster.until_restarted(before)
        ledger.until_flowing()
    assert cluster.namespace.secret("cluster-link")["password"] == old[::-1]


def test_a_recreated_statefulset_adopts_the_running_pods(cluster):
    before = cluster.uids()
    with Ledger(cluster) as ledger:
        cluster.namespace.kubectl("delete", "statefulset", "cluster", "--cascade=orphan")
        created = eventually(lambda: cluster.namespace.get("statefulset", "cluster"), "a new StatefulSet")
        # In the first generation, it has never had another size.
        assert (created["metadata"]["generation"], created["spec"]["replicas"]) == (1, 3)
        eventually(lambda: all("ownerReferences" in pod["metadata"] for pod in cluster.pods().values()), "the adoption")
        cluster.until_settled()
        ledger.until_flowing()
    assert cluster.uids() == before and ledger.endings() == []


def test_a_paused_operator_leaves_a_manual_change_until_it_continues(cluster):
    annotate = ("annotate", "brokercluster", "cluster")
    with Ledger(cluster) as ledger:
        cluster.namespace.kubectl(*annotate, "fairlead.dev/pause-reconciliation=true")
        cluster.until_reason("ReconciliationPaused")
        cluster.namespace.kubectl("scale", "statefulset", "cluster", "--replicas=2")
        status = cluster.until_status(lambda it: it["replicas"] == 2, "a status with two pods")
        assert [status[type_]["status"] for type_ in ("Ready", "QuorumHealthy")] == ["True", "Unknown"]
        assert cluster.namespace.get("statefulset", "cluster")["spec"]["replicas"] == 2
        cluster.namespace.kubectl(*annotate, "fairlead.dev/pause-reconciliation-")
        cluster.until_settled()
        ledger.until_flowing()


def test_a_new_brokercluster_finds_the_messages_of_a_deleted_one(cluster):
    before = cluster.member_ids()
    with Ledger(cluster, backlog=True) as ledger:
        cluster.namespace.kubectl("delete", "brokercluster", "cluster")
        eventually(lambda: not cluster.pods(), "the end of the pods")
        cluster.namespace.apply(EXAMPLE.read_text())
        cluster.until_settled()
        ledger.follow(cluster)
        ledger.until_flowing()
    assert cluster.member_ids() == before


@pytest.mark.parametrize("release", ["RC_1", "EARLIER"])
def test_a_broker_of_an_earlier_release_is_upgraded_and_grown_to_three(installation, fresh, tmp_path, release):
    def upgrade_broker():
        before = fresh.uids()
        fresh.change(image=nodes.IMAGE)
        fresh.until_restarted(before, replicas=1)

    def upgrade_operator():
        before = fresh.starts()
        installation.upgrade_with_crds()
        # A changed spec makes the new operator report on the broker.
        fresh.change(config={"limits": {"connections": 600}})
        fresh.until_settled(1)
        assert fresh.starts() == before

    try:
        installation.install_release(release, tmp_path)
        with fresh.example(replicas=1) as cluster, Ledger(cluster, backlog=True) as ledger:
            # The operator supports no broker that is older than 1.0.0-rc.1, so such a broker is upgraded first.
            for step in (upgrade_operator, upgrade_broker) if release == "RC_1" else (upgrade_broker, upgrade_operator):
                step()
            cluster.scale(3)
            cluster.until_settled(3)
            eventually(lambda: (cluster.view() or {}).get("local_durable_queues") == 0, "a replicated queue")
            ledger.until_flowing()
    finally:
        installation.upgrade_with_crds()
