"""Volumes of the StorageClass `loop` fill, freeze and grow under a running broker, and leave nothing behind."""

import pytest

from kubernetes import nodes, volumes
from kubernetes.alerting import Alerts, monitored
from kubernetes.broker import Broker
from kubernetes.kube import Refused
from kubernetes.replicas import Cluster, eventually
from support.publishing import PERSISTENT


def started(place, **spec):
    broker = Broker(place).make(storage=volumes.SMALL, **spec)
    broker.declare("User", "app", access="All")
    return broker


def test_a_full_volume_grows_without_a_restart_and_is_deleted_with_its_claim(place):
    broker = started(place)
    starts, volume = broker.starts(), volumes.volume_of(broker)
    with volumes.filling(broker, seconds=0):
        broker.until_degraded("DiskAlarm")
    broker.change(storage={"size": "1Gi"})
    broker.until_healthy()
    assert place.get("pvc", "data-broker-0")["status"]["capacity"] == {"storage": "1Gi"}
    assert broker.http("GET", "nodes")[1][0]["disk_free"] > 600 << 20
    assert broker.starts() == starts

    assert volumes.is_attached(volume)
    place.delete("brokercluster", "broker")
    place.delete("pvc", "data-broker-0")
    eventually(lambda: not volumes.is_attached(volume), "the removal of the loop device")


def capacities(place):
    return [claim["status"].get("capacity", {}).get("storage") for claim in place.list("pvc")]


@pytest.mark.timeout(1100)
def test_a_backlog_expands_its_volume_twice_and_raises_the_alarm_only_at_the_limit(place, tmp_path):
    broker = started(place)
    broker.change(storage={"autoGrow": {"maxSize": "700Mi"}})
    starts, sizes, blocks = broker.starts(), capacities(place), []
    with broker.connect("app") as connection:
        connection.add_on_connection_blocked_callback(lambda _, frame: blocks.append(frame))
        channel = connection.channel()
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        while sizes[-1] != "700Mi":
            # A quarter of the volume lasts for 40 s at this rate.
            for _ in range(int(sizes[-1].removesuffix("Mi")) // 20):
                channel.basic_publish("", "orders", volumes.BODY, PERSISTENT)
            connection.sleep(2)
            sizes += capacities(place)
            assert not blocks, sizes
        assert channel.queue_declare("orders", passive=True).method.message_count * len(volumes.BODY) > 1.5 * volumes.USABLE_BYTES
    assert list(dict.fromkeys(sizes)) == ["320Mi", "640Mi", "700Mi"]

    with monitored(tmp_path, factor=5) as prometheus, volumes.filling(broker, seconds=0):
        assert "spec.storage.autoGrow.maxSize" in broker.until_degraded("DiskAlarm")
        Alerts(prometheus, place.name).until_firing("FairleadDiskAlarm", "critical", pod="broker-0")
    assert broker.resource()["status"]["warnings"] == ["the volumes cannot grow beyond spec.storage.autoGrow.maxSize, which is 700Mi"]
    assert capacities(place) == ["700Mi"]
    broker.change(storage={"autoGrow": {"maxSize": "1Gi"}})
    broker.until_healthy()
    assert capacities(place) == ["1Gi"] and broker.starts() == starts


@pytest.mark.timeout(600)
def test_the_volumes_of_a_cluster_grow_together(place):
    cluster = Cluster(place).apply(replicas=3, storage=volumes.SMALL | {"autoGrow": {"maxSize": "2Gi"}})
    cluster.until_settled()
    cluster.declare("User", "app", access="All")
    with cluster.connect("app") as connection:
        channel = connection.channel()
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        for _ in range(volumes.USABLE_BYTES * 3 // 4 // len(volumes.BODY)):
            channel.basic_publish("", "orders", volumes.BODY, PERSISTENT)
    eventually(lambda: capacities(place) == ["640Mi"] * 3, "three larger volumes")
    before = cluster.member_ids()
    cluster.lose_volumes(2)
    cluster.until_replaced(before, 2)
    eventually(lambda: capacities(place) == ["640Mi"] * 3, "the expansion of the new volume")


def test_a_node_with_a_frozen_volume_can_lose_power_and_keeps_its_data(place):
    with nodes.three_nodes():
        broker = started(place, placement={"nodeSelector": {"kubernetes.io/hostname": "node-2"}})
        channel = broker.connect("app").channel()
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        channel.basic_publish("", "orders", b"confirmed", PERSISTENT)
        with volumes.frozen(volumes.volume_of(broker)):
            channel.connection.channel().basic_publish("", "orders", b"not confirmed", PERSISTENT)
            broker.until_degraded("DiskStalled")
            nodes.power_off("node-2")
        nodes.power_on("node-2")
        eventually(lambda: broker.http("GET", "queues", "/", "orders")[0] == 200, "the restart of the broker")
        with broker.connect("app") as connection:
            assert connection.channel().basic_get("orders")[2] == b"confirmed"


def test_only_a_loop_volume_can_be_frozen(installation):
    with pytest.raises(Refused, match="has no loop volume"):
        volumes.freeze("pv-missing")
