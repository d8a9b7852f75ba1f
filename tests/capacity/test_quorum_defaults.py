"""A quorum queue of 3 million messages with RabbitMQ 4's defaults. The index of both its priorities must stay on disk."""

import pytest

from capacity.full_size import DEFAULT_LIMIT, LONG
from capacity.ledger import Ledger
from capacity.long_queues import HALF, SIZE, check_memory
from capacity.publisher import Publisher
from capacity.steps import declare_queues, drain, uniform

pytestmark = LONG


@pytest.mark.parametrize(("nodes", "priority"), [(1, None), (1, 9), (3, 9)])
def test_a_backlog_of_which_half_has_this_priority(deploy, nodes, priority):
    with deploy(DEFAULT_LIMIT, nodes, settings={"declarations": {"rabbitmq_4_quorum_defaults": True}}) as deployment:
        queues, pod, ledger = declare_queues(deployment, 1, arguments={"x-queue-type": "quorum"}), deployment.pod(0), Ledger()
        assert {"name": "delivery-limit", "value": 20, "source": "default"} in pod.queue("q0")["effective_settings"]
        for publisher in [Publisher(pod, ledger), Publisher(pod, ledger, priority=priority)]:
            deployment.start(publisher.publish, uniform(queues, HALF, SIZE))
        deployment.finish()
        ledger.check_all_confirmed()
        check_memory(deployment)
        drain(deployment, ledger, queues, prefetch=5000)
