"""With the shipped durations, a healthy application and routine operations fire no alert."""

from contextlib import ExitStack, closing

import pytest

from kubernetes.alerting import OPERATOR, Alerts, monitored
from kubernetes.broker import Broker
from kubernetes.kube import Namespace
from kubernetes.replicas import Cluster
from kubernetes.shop_access import REMOTE_GUEST, deployment
from shop.application import Shop
from shop.clients import Pika
from shop.services import Consumer

# A volume of the default class would report the free space of this machine.
STORAGE = {"className": "loop", "size": "1Gi"}
# The short interval sees every brief state. With the long one, a single sample lasts as long as it does in production.
SCRAPE_INTERVALS = ("2s", "30s")
# Enough for the broker to report a lasting finding, and for Prometheus to scrape it.
FINDING_SECONDS = 120


@pytest.mark.timeout(1100)
def test_the_shop_a_rolling_update_and_scaling_fire_nothing(place, tmp_path):
    with ExitStack() as stack:
        servers = [stack.enter_context(monitored(tmp_path / it, scrape_interval=it)) for it in SCRAPE_INTERVALS]
        suppliers = Namespace(f"{place.name}-supplier").make()
        stack.callback(suppliers.delete, "namespace", suppliers.name)
        cluster = Cluster(place).apply(replicas=3, storage=STORAGE, config=REMOTE_GUEST, bridges={"allowedHosts": ["*.svc:5672"]})
        supplier = Broker(suppliers).make(storage=STORAGE, config=REMOTE_GUEST)
        cluster.until_settled()
        deployments = [stack.enter_context(deployment(broker)) for broker in (cluster, supplier)]
        shop = stack.enter_context(closing(Shop(deployments[0])))
        shop.open()
        shop.extend(deployments[1], f"broker.{suppliers.name}.svc:5672")
        shop.add_history()
        # The other tests leave this queue without a consumer, which deserves its alert.
        shop.add_consumer(Consumer, Pika, "archive")
        for server in servers:
            Alerts(server, place.name).until_quiet(3)

        cluster.restart()
        shop.check_service()
        before = {"cluster-0": cluster.uids()["cluster-0"]}
        place.delete("pod", "cluster-0")
        cluster.until_restarted(before)
        cluster.scale(5)
        cluster.until_settled(5)
        shop.check_service()

        Alerts(servers[0], place.name).until_observed(FINDING_SECONDS)
        for server in servers:
            for namespace, pods in ((place.name, 5), (suppliers.name, 1), (OPERATOR, 0)):
                alerts = Alerts(server, namespace)
                # An alert that stayed pending would fire in a longer test.
                alerts.until_quiet(pods)
                assert alerts.fired() == []
        shop.take_stock()
