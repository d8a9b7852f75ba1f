"""Backups to a real S3-compatible server and to a volume, and new BrokerClusters that start from them."""

import urllib.request

import pika
import pytest

from kubernetes.backups import back_up, until_complete
from kubernetes.bridges import bridge, secret, until_received, until_state
from kubernetes.broker import Broker
from kubernetes.kube import Namespace, Refused
from kubernetes.ledger import QUEUE, Consumer, Ledger
from kubernetes.replicas import Cluster, eventually
from support.publishing import PERSISTENT
from support.seaweed import ACCESS_KEY, PORT_COUNT, SECRET_KEY, Seaweed

pytestmark = pytest.mark.timeout(600)
# The address of the machine `control`, in whose network the tests run.
CONTROL = "10.88.0.1"
BUCKET = "backups"


@pytest.fixture(scope="module")
def server(installation, tmp_path_factory):
    with Seaweed(tmp_path_factory.mktemp("seaweed"), range(18100, 18100 + PORT_COUNT), CONTROL) as server:
        server.create_bucket(BUCKET)
        yield server


def store_keys(namespace, secret_key=SECRET_KEY):
    keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": secret_key}
    namespace.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"}, "stringData": keys})


def s3(server, prefix, **changes):
    return {"s3": {"bucket": BUCKET, "prefix": prefix, "endpoint": server.endpoint, "secretName": "keys", **changes}}


def publish_one(broker):
    broker.declare("Queue", "kept", deletionPolicy="Delete")
    with broker.connect("app") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", "kept", b"kept", PERSISTENT)


def test_a_cluster_under_load_is_restored_in_another_namespace(server, place, measured):
    storage = s3(server, "cluster")
    with Cluster(place).example() as cluster:
        store_keys(place)
        ledger = Ledger(cluster, backlog=True)
        with ledger:
            eventually(lambda: sum(it.confirmed for it in ledger.publishers) > 300, "a backlog")
            confirmed = set().union(*(publisher.bodies() for publisher in ledger.publishers))
            back_up(cluster, "once", storage=storage)
            name = until_complete(place, "once")
            ledger.until_flowing()
        assert ledger.endings() == [] and not any(publisher.nacked for publisher in ledger.publishers)
    eventually(lambda: not place.get("namespace", place.name), "the deletion of the namespace")

    elsewhere = Namespace(f"{place.name}-new").make()
    store_keys(elsewhere)
    with Cluster(elsewhere).example(spec=f"restore: {{storage: {storage}}}") as restored:
        assert restored.status()["restoredBackup"] == name
        assert restored.http("GET", "queues", "/", QUEUE)[1]["members"]
        consumer = Consumer(restored.parameters("shop"))
        consumer.start()
        try:
            eventually(lambda: confirmed <= consumer.received, "every message that was confirmed before the backup")
        finally:
            consumer.stop()
    measured("messages confirmed before a backup, and restored", len(confirmed))


def test_a_cluster_is_backed_up_while_a_pod_is_down(server, place):
    storage = s3(server, "two-pods")
    with Cluster(place).example() as cluster:
        store_keys(place)
        cluster.declare("User", "app", access="All")
        publish_one(cluster)
        place.kubectl("annotate", "brokercluster", "cluster", "fairlead.dev/pause-reconciliation=true")
        cluster.until_reason("ReconciliationPaused")
        place.kubectl("scale", "statefulset", "cluster", "--replicas=2")
        cluster.until_status(lambda it: it["replicas"] == 2, "the end of the third pod")
        back_up(cluster, "once", storage=storage)
        until_complete(place, "once")
        copy = Broker(place, "copy").make(restore={"storage": storage})
        assert copy.http("GET", "queues", "/", "kept")[1]["messages"] == 1


def test_a_schedule_writes_to_a_volume_and_keeps_the_newest_backups(broker, namespace):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "copies"}, "spec": spec})
    publish_one(broker)
    storage = {"volume": {"claimName": "copies", "path": "shop"}}
    back_up(broker, "often", storage=storage, schedule="* * * * *", keep=1)
    first = until_complete(namespace, "often")
    namespace.patch("backup", "often", {"spec": {"suspend": True}})
    namespace.kubectl("create", "job", "by-hand", "--from=cronjob/often-backup")
    eventually(lambda: until_complete(namespace, "often") != first, "a second backup")

    copy = Broker(namespace, "copy").apply(restore={"storage": storage, "backup": first})
    assert first in copy.until_degraded("BackupNotFound")
    assert namespace.get("statefulset", "copy") is None
    copy.apply(restore={"storage": storage}).until_healthy()
    assert copy.http("GET", "queues", "/", "kept")[1]["messages"] == 1
    with pytest.raises(Refused, match="restore cannot be added"):
        broker.change(restore={"storage": storage})

    # A BrokerCluster that is created again keeps its newer data.
    copy.http("DELETE", "queues", "/", "kept", "contents")
    namespace.kubectl("delete", "brokercluster", "copy", "--cascade=foreground")
    copy.make(restore={"storage": storage})
    assert eventually(lambda: (found := copy.http("GET", "queues", "/", "kept"))[0] == 200 and found[1], "the queue")["messages"] == 0
    assert "spec.restore was not applied" in copy.resource()["status"]["warnings"][0]
    namespace.kubectl("delete", "brokercluster/copy", "backup/often")


def test_a_restore_under_the_same_name_does_not_bring_a_replaced_password_back(server, place):
    def logs_in(password):
        try:
            broker.connect("app", password=password).close()
        except pika.exceptions.AMQPConnectionError:
            return False
        return True

    broker, storage = Broker(place).make(), s3(server, "passwords")
    store_keys(place)
    broker.declare("User", "app", access="All", passwordOverlapSeconds=3600)
    old = place.secret("app-binding")["password"]
    back_up(broker, "once", storage=storage)
    until_complete(place, "once")
    place.patch("secret", "app-binding", {"stringData": {"password": "new one"}})
    eventually(lambda: logs_in("new one"), "the new password")

    place.kubectl("delete", "brokercluster", "broker", "--cascade=foreground")
    place.kubectl("delete", "pvc", "data-broker-0")
    broker.make(restore={"storage": storage})
    eventually(lambda: logs_in("new one"), "the new password in the restored broker")
    assert not logs_in(old)


def test_the_loss_of_all_volumes_is_reported_and_the_good_backup_survives(server, place):
    storage = s3(server, "lost")
    with Cluster(place).example() as cluster:
        store_keys(place)
        with cluster.connect("shop") as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            channel.basic_publish("", QUEUE, b"kept", PERSISTENT)
        back_up(cluster, "nightly", storage=storage, schedule="0 3 * * *", suspend=True, keep=1)
        eventually(lambda: place.get("cronjob", "nightly-backup"), "the CronJob")
        place.kubectl("create", "job", "one", "--from=cronjob/nightly-backup")
        good, lost = until_complete(place, "nightly"), cluster.status()["clusterId"]

        cluster.lose_volumes(0, 1, 2)
        status = cluster.until_status(lambda it: f'"cluster/{lost}"' in it["Degraded"]["message"], "the loss of all volumes")
        assert (status["Degraded"]["reason"], status["Degraded"]["status"], status["Ready"]["status"]) == ("VolumeLost", "True", "False")
        cluster.change(acceptDataLoss=[f"cluster/{lost}"])
        assert cluster.until_settled()["clusterId"] != lost
        place.kubectl("create", "job", "two", "--from=cronjob/nightly-backup")
        assert good in place.until_degraded("backup", "nightly", "DataReplaced")

        copy = Broker(place, "copy").apply(restore={"storage": storage})
        assert good in copy.until_degraded("BackupAmbiguous")
        copy.apply(restore={"storage": storage, "backup": good}).until_healthy()
        assert eventually(lambda: (found := copy.http("GET", "queues", "/", QUEUE))[0] == 200 and found[1], "the queue")["messages"] == 1


def test_a_restored_copy_runs_no_bridge_until_a_resource_asks_for_it(server, place):
    source, storage = Broker(place, "source").make(), s3(server, "bridged")
    store_keys(place)
    source.declare("User", "mover", access="All")
    source.declare("Queue", "orders", deletionPolicy="Delete")
    address, password = f"{place.address('source')}:5672", place.secret("mover-binding")["password"]

    def add_bridge(cluster):
        cluster.change(bridges={"allowedHosts": [address]})
        place.apply(secret(f"{cluster.name}-login", cluster.name, username="mover", password=password))
        remote = {"urls": [f"amqp://{address}/%2F"], "credentials": {"secretName": f"{cluster.name}-login"}}
        resource = bridge(cluster.name, {"remote": remote, "queue": "orders"}, {"queue": "orders", "declare": True})
        resource["spec"].update(name="orders", clusterRef={"name": cluster.name})
        place.apply(resource)
        until_state(place, cluster.name, "running")

    def is_warned():
        return any('"orders"' in warning for warning in copy.resource()["status"].get("warnings", []))

    original = Broker(place).make()
    original.declare("User", "app", access="All")
    add_bridge(original)
    back_up(original, "once", storage=storage)
    until_complete(place, "once")
    copy = Broker(place, "copy").make(restore={"storage": storage})
    eventually(is_warned, "a warning about the paused bridge")
    bodies = [str(number).encode() for number in range(20)]
    source.send("mover", "orders", *bodies, mandatory=True)
    until_received(original, "orders", *bodies)
    add_bridge(copy)
    eventually(lambda: not is_warned(), "the end of the warning")


def test_each_problem_of_a_backup_is_named_and_does_not_disturb_the_broker(server, broker, namespace):
    store_keys(namespace, "wrong")
    before = broker.starts()
    with broker.connect("app") as connection:
        problems = {
            "StorageAccessDenied": {"storage": s3(server, "bad")},
            "StorageUnreachable": {"storage": s3(server, "bad", endpoint=f"http://{CONTROL}:9")},
            "CreateContainerConfigError": {"storage": s3(server, "bad", secretName="none")},
            "FailedCreate": {"storage": s3(server, "bad"), "serviceAccountName": "none"},
            "Unschedulable": {"storage": {"volume": {"claimName": "none"}}},
            "KubernetesRefuses": {"storage": s3(server, "bad"), "schedule": "at night"},
        }
        for reason, spec in problems.items():
            back_up(broker, reason.lower(), **spec)
        for reason in problems:
            namespace.until_degraded("backup", reason.lower(), reason)
            assert "lastBackup" not in namespace.get("backup", reason.lower())["status"]
            connection.process_data_events()
    store_keys(namespace)
    namespace.kubectl("delete", "backup", *(reason.lower() for reason in problems if reason != "CreateContainerConfigError"))
    back_up(broker, "createcontainerconfigerror", storage=s3(server, "bad", bucket="none"))
    namespace.until_degraded("backup", "createcontainerconfigerror", "BucketNotFound")
    back_up(broker, "createcontainerconfigerror", storage=s3(server, "bad"))
    until_complete(namespace, "createcontainerconfigerror")
    assert broker.starts() == before


def test_a_full_volume_is_named(place, small_disk):
    broker = Broker(place).make()
    broker.declare("User", "app", access="All")
    broker.declare("Queue", "large", deletionPolicy="Delete")
    with broker.connect("app") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for _ in range(12):
            channel.basic_publish("", "large", bytes(10 << 20), PERSISTENT)
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": small_disk, "resources": {"requests": {"storage": "100Mi"}}}
    place.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "copies"}, "spec": spec})
    back_up(broker, "large", storage={"volume": {"claimName": "copies"}})
    place.until_degraded("backup", "large", "StorageFull")
    broker.until_healthy()


def test_a_truncated_or_foreign_backup_starts_no_broker(server, broker, namespace):
    store_keys(namespace)
    back_up(broker, "whole", storage=s3(server, "damaged"))
    name = until_complete(namespace, "whole")
    directory = f"/buckets/{BUCKET}/damaged/{name}"
    parts = next(line for line in server.shell(f"fs.ls {directory}").split() if line.startswith("parts-"))
    server.shell(f"fs.mv {directory}/{parts}/owner.json {directory}/{parts}/00000000")
    copy = Broker(namespace, "damaged").apply(restore={"storage": s3(server, "damaged"), "backup": name})
    copy.until_degraded("BackupDamaged")
    url = f"http://{CONTROL}:{server.http['filer']}/buckets/{BUCKET}/damaged/other/fairlead-backup.json"
    request = urllib.request.Request(url, b'{"of": "another program"}', method="PUT")
    urllib.request.urlopen(request, timeout=10).close()
    copy.change(restore={"backup": "other"})
    copy.until_degraded("BackupUnsupported")
    copy.change(restore=None)
    copy.until_degraded("RestoreUnfinished")
    assert namespace.get("statefulset", "damaged") is None
    namespace.kubectl("delete", "pvc", "data-damaged-0")
    copy.until_healthy()
    namespace.delete("brokercluster", "damaged")
