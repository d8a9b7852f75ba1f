"""The conditions of a BrokerCluster name what is wrong with it, even while it is ready."""

import contextlib
import threading
import time
import urllib.request

import pika
import pytest

from kubernetes import authority, nodes
from kubernetes.broker import Broker, declared
from kubernetes.kube import Refused
from kubernetes.replicas import eventually
from support.certificates import Authority

MEGABYTE = bytes(1 << 20)


@contextlib.contextmanager
def flooded(broker, durable):
    """Publishes to the queue `flood` until the broker blocks or drops the connection."""
    broker.declare("User", "app", access="All")
    broker.declare("Queue", "flood", durable=durable, deletionPolicy="Delete")
    stop, connection = threading.Event(), broker.connect("app")

    def publish():
        with contextlib.suppress(pika.exceptions.AMQPError), connection:
            channel = connection.channel()
            channel.confirm_delivery()
            while not stop.is_set():
                channel.basic_publish("", "flood", MEGABYTE, pika.BasicProperties(delivery_mode=2 if durable else 1))

    publisher = threading.Thread(target=publish)
    publisher.start()
    try:
        yield
    finally:
        stop.set()
        broker.http("DELETE", "queues", "/", "flood", "contents")
        publisher.join()


def series(installation, namespace, metric):
    """The operator's series of a metric about the resources of a namespace, as their values by their labels."""
    address = installation.operator.get("pod", installation.leader())["status"]["podIP"]
    with urllib.request.urlopen(f"http://{address}:8080/metrics", timeout=10) as response:
        lines = [it for it in response.read().decode().splitlines() if it.startswith(f"fairlead_operator_{metric}{{")]
    suffix = f',resource_namespace="{namespace.name}"}} '
    return {labels: float(value) for labels, value in (it.partition("{")[2].split(suffix) for it in lines if suffix in it)}


def test_an_outage_has_a_series_with_its_name_and_a_stop_does_not_count(installation, place):
    def until_series(metric, expected):
        eventually(lambda: series(installation, place, metric) == expected, f"{metric} {expected}")

    broker = Broker(place).make()
    until_series("cluster_down", {'resource="broker"': 0})
    place.kubectl("create", "quota", "none", "--hard=services=0")
    place.delete("service", "broker")
    until_series("cluster_down", {'resource="broker"': 1})
    place.delete("quota", "none")
    until_series("cluster_down", {'resource="broker"': 0})
    place.kubectl("create", "quota", "none", "--hard=pods=0")
    place.delete("pod", "broker-0")
    until_series("resource_degraded", {'kind="BrokerCluster",reason="FailedCreate",resource="broker"': 1})
    until_series("cluster_down", {'resource="broker"': 1})
    broker.change(replicas=0)
    until_series("cluster_down", {'resource="broker"': 0})
    until_series("resource_degraded", {})
    place.delete("flc", "broker")
    until_series("cluster_down", {})


def test_a_full_disk_is_reported_until_it_has_room_again(place, small_disk):
    broker = Broker(place).make(storage={"size": "100Mi", "className": small_disk})
    with flooded(broker, durable=True):
        assert "spec.storage.size" in broker.until_degraded("DiskAlarm")
        assert place.condition("brokercluster", "broker", "Ready")["status"] == "True"
    broker.until_healthy()


def test_a_memory_alarm_is_reported_until_it_ends(place):
    broker = Broker(place).make(resources={"limits": {"memory": "64Mi"}}, config={"memory": {"spill_transient": False}})
    with flooded(broker, durable=False):
        assert "limits.memory" in broker.until_degraded("MemoryAlarm")
    broker.until_healthy()


def test_a_kill_for_memory_is_reported_after_the_restart(installation, place):
    began = time.time()
    broker = Broker(place).make()
    nodes.exhaust_memory(broker.pod())
    assert "memory limit" in broker.until_degraded("OOMKilled")
    broker.until_ready()
    assert "was killed at" in broker.until_degraded("OOMKilled")
    place.kubectl("delete", "pod", "broker-0")
    broker.until_healthy()
    assert broker.resource()["status"]["lastMemoryKill"]["pod"] == "broker-0"
    kills = eventually(lambda: series(installation, place, "cluster_last_oom_kill_timestamp_seconds"), "the metric")
    assert began < kills['resource="broker"'] < time.time()


def test_a_certificate_is_reported_before_and_after_it_expires(place, tmp_path):
    def store(days):
        pair = Authority(tmp_path).server(days=days)
        data = {"tls.crt": pair.certificate.read_text(), "tls.key": pair.key.read_text()}
        place.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "pair"}, "stringData": data})

    store((-2, -1))
    broker = Broker(place).make(tls={"secretName": "pair"})
    assert "Secret 'pair'" in broker.until_degraded("CertificateExpired")
    store((-1, 1))
    broker.until_healthy()
    assert "the certificate expires at" in broker.resource()["status"]["warnings"][0]


def test_a_quota_that_refuses_the_pod_is_named(place):
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "cpu"}, "spec": {"hard": {"limits.cpu": "1"}}}
    place.apply(quota)
    broker = Broker(place).apply()
    assert "limits.cpu" in broker.until_degraded("FailedCreate")
    broker.change(resources={"limits": {"cpu": 0.5}})
    broker.until_healthy()
    assert broker.pod()["spec"]["containers"][0]["resources"]["limits"]["cpu"] == "500m"


def test_a_schedule_that_creates_no_job_is_reported(place):
    Broker(place).make()
    place.kubectl("create", "quota", "jobs", "--hard=count/jobs.batch=0")
    storage = {"volume": {"claimName": "backups"}}
    place.apply(declared("Backup", "nightly", clusterRef={"name": "broker"}, schedule="0 3 30 2 *", storage=storage))
    assert place.until_reason("backup", "nightly", "InvalidSchedule")["Degraded"]["status"] == "True"
    place.patch("backup", "nightly", {"spec": {"schedule": "* * * * *"}})
    assert "exceeded quota" in place.until_reason("backup", "nightly", "FailedCreate", 150)["Degraded"]["message"]
    place.patch("backup", "nightly", {"spec": {"suspend": True}})
    place.until_reason("backup", "nightly", "Ready")


def test_a_ca_that_did_not_issue_the_certificate_is_reported(place, tmp_path_factory):
    issuer, other = (authority.Authority(tmp_path_factory.mktemp("authority")) for _ in range(2))
    secret = issuer.secret(f"broker.{place.name}.svc")
    secret["stringData"]["ca.crt"] = other.pem
    place.apply(secret)
    broker = Broker(place).apply(tls={"secretName": "pair"})
    assert "ca.crt in Secret 'pair'" in broker.until_degraded("CertificateUntrusted")
    secret["stringData"]["ca.crt"] += issuer.pem
    place.apply(secret)
    broker.until_healthy()


def test_a_sandbox_that_cannot_start_is_named(place):
    broker = Broker(place).apply(resources={"limits": {"memory": "512m"}})
    assert "pod 'broker-0' cannot start" in broker.until_degraded("FailedCreatePodSandBox")


def test_the_lost_volume_of_a_single_broker_is_reported_until_the_loss_is_accepted(place):
    broker = Broker(place).make()
    place.kubectl("delete", "pvc/data-broker-0", "pod/broker-0")
    entry = broker.until_degraded("VolumeLost").split('"')[1]
    broker.change(acceptDataLoss=[entry])
    broker.until_healthy()


def test_a_stopped_broker_keeps_its_messages_and_its_queues_say_that_it_is_down(place):
    broker = Broker(place).make()
    broker.declare("User", "app", access="All")
    broker.declare("Queue", "kept", deletionPolicy="Delete")
    with broker.connect("app") as connection:
        connection.channel().basic_publish("", "kept", b"kept", pika.BasicProperties(delivery_mode=2))
    broker.change(replicas=0)
    place.until_reason("brokercluster", "broker", "Stopped")
    for kind, name in (("flq", "kept"), ("flu", "app")):
        assert place.until_reason(kind, name, "BrokerDown")["Ready"]["status"] == "False"
    broker.change(replicas=1)
    place.until_condition("flq", "kept", "Ready")
    assert broker.http("GET", "queues", "/", "kept")[1]["messages"] == 1


def test_ready_waits_for_the_new_pod(place):
    broker = Broker(place).make()
    before = broker.starts()
    broker.change(resources={"requests": {"cpu": "20m"}, "limits": None})
    place.kubectl("wait", "--for=condition=Ready", "--timeout=90s", "brokercluster/broker")
    assert broker.starts() != before
    assert "no limits.memory" in broker.resource()["status"]["warnings"][0]


def test_a_template_that_was_changed_by_hand_is_reported_and_a_restart_puts_it_back(place):
    broker = Broker(place).make()
    removal = '[{"op": "remove", "path": "/spec/template/spec/containers/0/readinessProbe"}]'
    place.kubectl("patch", "statefulset", "broker", "--type=json", "--patch", removal)
    assert "containers[0].readinessProbe" in broker.until_degraded("TemplateChanged")
    place.kubectl("annotate", "brokercluster", "broker", "fairlead.dev/restart=1")
    broker.until_healthy()
    assert "readinessProbe" in broker.pod()["spec"]["containers"][0]


def test_a_key_that_was_added_to_the_selector_of_a_service_is_removed(place):
    broker = Broker(place).make()
    selector = place.get("service", broker.name)["spec"]["selector"]
    place.patch("service", broker.name, {"spec": {"selector": {"added": "key"}}})
    eventually(lambda: place.get("service", broker.name)["spec"]["selector"] == selector, "the original selector", 60)


def test_a_volume_grows_where_its_class_allows_it(place):
    for size in (10, "100m", "-1Gi"):
        with pytest.raises(Refused, match="expected at least 64Mi"):
            Broker(place).apply(storage={"size": size})
    broker = Broker(place).make()
    before = broker.starts()
    broker.change(storage={"size": "1024Mi"})
    broker.until_healthy()
    broker.change(storage={"size": "2Gi"})
    assert "has 1Gi, and spec.storage.size is 2Gi" in broker.until_degraded("VolumeCannotGrow")
    place.patch("storageclass", "folder", {"allowVolumeExpansion": True})
    try:
        place.until_reason("brokercluster", "broker", "GrowingVolume")
    finally:
        place.patch("storageclass", "folder", {"allowVolumeExpansion": False})
    claim = place.get("pvc", "data-broker-0")
    assert claim["spec"]["resources"]["requests"]["storage"] == "2Gi"
    # The test cluster has no CSI driver, so this does what its resizer would do.
    place.patch("pv", claim["spec"]["volumeName"], {"spec": {"capacity": {"storage": "2Gi"}}})
    place.kubectl("patch", "pvc", "data-broker-0", "--subresource=status", "--patch", '{"status": {"capacity": {"storage": "2Gi"}}}')
    broker.until_healthy()
    broker.change(storage={"size": "1Gi"})
    eventually(lambda: "cannot shrink" in str(broker.resource()["status"].get("warnings")), "a warning")
    assert broker.starts() == before
