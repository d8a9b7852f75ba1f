"""Did every confirmed message arrive? README.md in this directory describes the test."""

import os
import signal
import time
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster.small_volumes import on_small_volume
from shop import daily_operations, full_disk, outages, services
from shop.application import Shop
from shop.clients import Pika
from shop.deployments import Cluster, Single
from shop.driver import drive
from shop.migration import migrate
from shop.services import Consumer
from support import provided, rabbitmq
from support.client import Client
from support.metrics import finding_series
from support.node import binary
from support.waiting import until

SECONDS = int(os.environ.get("FAIRLEAD_SHOP_SECONDS", "300"))
OPERATIONS = daily_operations.ALL + outages.ALL


def long(test):
    return pytest.mark.long(pytest.mark.timeout(SECONDS + 900)(test))


@pytest.fixture
def rabbit(tmp_path_factory):
    """RabbitMQ as a deployment."""
    with ExitStack() as stack:
        node = stack.enter_context(rabbitmq.running(tmp_path_factory.mktemp("rabbit"), Path(provided("RABBITMQ")) / "4.2.5/environment", ["mqtt"]))
        yield SimpleNamespace(node=node, nodes=[node], api=Client(node), destroy=stack.close)


def run_shop(deployment, operations, seconds=0, migrate_from=None):
    with closing(Shop(migrate_from or deployment)) as shop:
        shop.open()
        if migrate_from:
            seconds /= 2
            migrate(shop, deployment, seconds)
        shop.extend(Single(deployment.members).start())
        shop.add_history()
        drive(shop, operations, seconds)


def test_each_daily_operation_once(members):
    run_shop(Single(members).start(), daily_operations.ALL)


def test_each_outage_once_after_a_migration(members):
    run_shop(Single(members).start(), outages.ALL, migrate_from=Single(members).start())


@long
@pytest.mark.parametrize("kind", [Single, Cluster])
def test_the_healthy_shop_has_no_findings(members, kind):
    with closing(Shop(kind(members).start())) as shop:
        shop.open()
        shop.extend(Single(members).start())
        shop.add_history()
        # The other tests leave the archive without a consumer, which is a finding.
        shop.add_consumer(Consumer, Pika, "archive")
        # The slowest finding needs two minutes.
        end = time.monotonic() + 135
        while time.monotonic() < end:
            shop.check_service()
            for node in shop.deployment.nodes:
                assert not finding_series(node), node.api.get("findings")


@long
@pytest.mark.parametrize("kind", [Single, Cluster])
def test_a_full_disk(members, kind):
    deployment = kind(members)
    for node in deployment.nodes:
        on_small_volume(node, full_disk.VOLUME_MIB)
    with closing(Shop(deployment.start())) as shop:
        shop.open()
        shop.extend(Single(members).start())
        shop.add_history()
        full_disk.upload_too_much(shop)
        full_disk.expire_an_import(shop)
        shop.take_stock()


@long
def test_one_broker(members):
    run_shop(Single(members).start(), OPERATIONS, SECONDS)


@long
def test_three_nodes(members):
    run_shop(Cluster(members).start(), OPERATIONS + outages.CLUSTER_ONLY, SECONDS)


@long
def test_migration_from_rabbitmq(members, rabbit):
    run_shop(Single(members).start(), OPERATIONS, SECONDS, rabbit)


@long
@pytest.mark.parametrize("old", ["rabbitmq", "fairlead"])
def test_migration_and_return(members, request, old):
    with closing(Shop(request.getfixturevalue("rabbit") if old == "rabbitmq" else Single(members).start())) as shop:
        shop.open()
        migrate(shop, Single(members).start(), 20, returns=True)
        shop.add_consumer(Consumer, Pika, "receipts")
        services.stop(*shop.publishers)
        # Each payment causes a receipt.
        shop.ledger.balance("payments")
        shop.take_stock()


@long
def test_migration_to_three_nodes(members):
    run_shop(Cluster(members).start(), daily_operations.ALL, migrate_from=Single(members).start())


@long
def test_rolling_upgrade(members):
    cluster = Cluster(members)
    for node in cluster.nodes:
        node.binary = provided("RC_1_FAIRLEAD")
    with closing(Shop(cluster.start())) as shop:
        shop.open()
        shop.extend(Single(members).start())
        previous_format = cluster.node.status()["cluster_format"]
        for node in cluster.nodes:
            node.binary = binary()
            node.restart(signal.SIGTERM)
            cluster.await_health()
            daily_operations.request_quotes(shop)
            daily_operations.pick_items(shop)
            shop.check_service()
        until(lambda: all(node.status()["cluster_format"] > previous_format for node in cluster.nodes), "the new format", pause=0.1)
        shop.add_history()
        drive(shop, daily_operations.ALL)
