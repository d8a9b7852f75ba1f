"""Consumers of AMQP 0-9-1 that hold more unacknowledged messages than fit into memory."""

import signal

import pytest

from capacity.full_size import BOTH_LIMITS, BOTH_TOPOLOGIES, DEFAULT_LIMIT, LONG, scaled
from capacity.scenarios import hold_deliveries
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.memory import MIB

pytestmark = LONG


@BOTH_LIMITS
@BOTH_TOPOLOGIES
@pytest.mark.parametrize(("count", "size"), [(8000, 100_000), (600_000, 1000)], ids=["100kB", "1kB"])
def test_consumers_without_prefetch_hold_a_backlog_twice(deploy, limit, nodes, count, size):
    with deploy(limit, nodes) as deployment:
        queues = declare_queues(deployment, 1)
        ledger = publish_loads(deployment, uniform(queues, scaled(count), size))
        hold_deliveries(deployment, ledger, queues, workers=1, prefetch=0)
        hold_deliveries(deployment, ledger, queues, workers=3, prefetch=0)
        # The messages of several consumers return in no promised order.
        drain(deployment, ledger, queues, is_ordered=False, prefetch=0)


def test_three_workers_with_large_messages_return_after_a_restart(deploy):
    with deploy(DEFAULT_LIMIT) as deployment:
        queues = declare_queues(deployment, 1)
        ledger = publish_loads(deployment, uniform(queues, scaled(600), MIB))
        hold_deliveries(deployment, ledger, queues, workers=3, prefetch=200)
        deployment.check_alarms()
        deployment.pod(0).restart(signal.SIGKILL)
        hold_deliveries(deployment, ledger, queues, workers=3, prefetch=200)
        drain(deployment, ledger, queues, is_ordered=False)
