"""The shop of tests/shop runs through the Service while the operator upgrades, encrypts and repairs its cluster."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from kubernetes import nodes
from kubernetes.broker import Broker
from kubernetes.kube import Namespace
from kubernetes.replicas import Cluster, eventually
from kubernetes.shop_access import REMOTE_GUEST, deployment
from shop.application import Shop
from shop.backlog import Backlog
from shop.clients import Pika
from shop.services import Consumer


@pytest.fixture(scope="module", autouse=True)
def _three_nodes(installation):
    with nodes.three_nodes():
        yield


def replace_a_volume_during_a_drain(cluster, shop):
    hosts = {name: pod["spec"]["nodeName"] for name, pod in cluster.pods().items()}
    # The tests reach Services through node-1, where the supplier runs too.
    lost, evicted = (name for name, host in hosts.items() if host != "node-1")
    before, ordinal = cluster.member_ids(), int(lost[-1])
    cluster.lose_volumes(ordinal)
    eventually(lambda: cluster.namespace.get("pdb", "cluster")["status"]["disruptionsAllowed"] == 0, "a closed budget")
    try:
        nodes.drain(hosts[evicted])
        # The evicted pod cannot return yet, so the shop now depends on the new volume.
        shop.check_service()
    finally:
        nodes.uncordon(hosts[evicted])
    cluster.until_replaced(before, ordinal)


@pytest.mark.timeout(1500)
def test_the_shop_loses_nothing(installation, place, tmp_path):
    with ExitStack() as stack:
        stack.callback(installation.upgrade_with_crds)
        installation.install_release("RC_1", tmp_path)
        cluster = Cluster(place).apply(replicas=3, encryptLinks=False, config=REMOTE_GUEST, bridges={"allowedHosts": ["*.svc:5672"]})
        cluster.until_settled()
        suppliers = Namespace("supplier").make()
        stack.callback(suppliers.delete, "namespace", suppliers.name)
        supplier = Broker(suppliers).make(config=REMOTE_GUEST, placement={"nodeSelector": {"kubernetes.io/hostname": "node-1"}})
        deployments = [stack.enter_context(deployment(broker)) for broker in (cluster, supplier)]
        shop = stack.enter_context(closing(Shop(deployments[0])))
        shop.open()
        shop.extend(deployments[1], "broker.supplier.svc:5672")

        before = cluster.uids()
        installation.upgrade_with_crds()
        # The changed spec makes the new operator report. Without the field, it leaves the links as they are.
        cluster.change(encryptLinks=None)
        assert cluster.until_settled()["linksEncrypted"] is False
        assert cluster.uids() == before
        cluster.change(image=nodes.IMAGE)
        cluster.until_restarted(before)
        shop.check_service()

        cluster.change(encryptLinks=True)
        assert cluster.until_settled()["linksEncrypted"]
        cluster.link_certificate("cluster-0")
        shop.check_service()

        replace_a_volume_during_a_drain(cluster, shop)
        shop.take_stock()


@pytest.mark.timeout(1100)
def test_no_container_restarts_beside_a_growing_backlog_and_a_rolling_update(place):
    cluster = Cluster(place).apply(replicas=3, config=REMOTE_GUEST)
    cluster.until_settled()
    restarts = {}

    def note_restarts():
        for pod in cluster.pods().values():
            restarts[pod["metadata"]["uid"]] = sum(it["restartCount"] for it in pod["status"].get("containerStatuses", []))

    with deployment(cluster) as service, closing(Shop(service)) as shop, ThreadPoolExecutor(1) as pool:
        shop.open()
        shop.add_consumer(Consumer, Pika, "receipts")
        backlog, before = Backlog(service), cluster.uids()
        for _ in range(20):
            backlog.grow()
        note_restarts()
        cluster.namespace.kubectl("annotate", "brokercluster", "cluster", "fairlead.dev/restart=1")
        update = pool.submit(cluster.until_restarted, before)
        # At most 3 GB, so that the backlog fits on the volumes.
        for _ in range(40):
            if not update.done():
                backlog.try_to_grow()
                note_restarts()
        update.result()
        shop.check_service()
        backlog.drain()
        shop.take_stock()
        note_restarts()
    assert len(restarts) == 6 and not any(restarts.values()), restarts
