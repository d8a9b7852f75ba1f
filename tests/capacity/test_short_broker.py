"""Loads that exceed the memory of a single broker. Their messages are large, so that they need little CPU time."""

from itertools import chain

from capacity import devices
from capacity.ledger import Ledger
from capacity.scenarios import hold_deliveries
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.memory import MIB

LIMIT = 256 * MIB


def test_a_consumer_without_prefetch_holds_more_than_the_limit(deploy):
    with deploy(LIMIT) as deployment:
        queues = declare_queues(deployment, 1)
        ledger = publish_loads(deployment, uniform(queues, 300, MIB))
        hold_deliveries(deployment, ledger, queues, workers=1, prefetch=0)
        drain(deployment, ledger, queues)


def test_idle_queues_with_a_large_message_each_raise_no_alarm(deploy):
    with deploy(LIMIT) as deployment:
        queues = declare_queues(deployment, 300)
        drain(deployment, publish_loads(deployment, uniform(queues, len(queues), MIB)), queues)


def test_a_transient_backlog_exceeds_the_limit_without_an_alarm(deploy):
    with deploy(LIMIT) as deployment:
        queues = declare_queues(deployment, 1, "durable") + declare_queues(deployment, 1, "transient", durable=False)
        drain(deployment, publish_loads(deployment, uniform(queues, 640, MIB // 2, is_persistent=False)), queues)


def test_four_connections_send_the_largest_message(deploy):
    with deploy(LIMIT, permits_alarms=True) as deployment:
        queues = declare_queues(deployment, 4)
        drain(deployment, publish_loads(deployment, *(uniform([queue], 1, LIMIT // 4) for queue in queues)), queues)


def test_offline_mqtt_sessions_do_not_block_publishers(deploy):
    with deploy(LIMIT) as deployment:
        sessions, ledger = devices.leave_sessions(deployment, 20), Ledger()
        images, commands = uniform(sessions, 600, MIB // 2, is_persistent=False), uniform(sessions, 200, 100_000)
        deployment.run(devices.publish_mqtt, deployment.pod(0), ledger.open_book(), chain(images, commands))
        assert ledger.count() == 200
        devices.bring_back(deployment, ledger, sessions)
