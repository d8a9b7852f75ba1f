"""Volumes of the StorageClass `loop` fill, freeze and grow under a running broker, and leave nothing behind."""

import pytest

from kubernetes import nodes, volumes
from kubernetes.broker import Broker
from kubernetes.kube import Refused
from kubernetes.ledger import PERSISTENT
from kubernetes.replicas import eventually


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
