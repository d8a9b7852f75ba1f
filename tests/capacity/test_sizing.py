"""The formula of docs/operating/sizing.md: what cannot leave memory takes at most half of the limit that it gives."""

import resource
from contextlib import ExitStack

import pytest
from pika import spec

from capacity.connection import Connection
from capacity.steps import declare_queues, drain, publish_loads, uniform

pytestmark = pytest.mark.long
CONNECTIONS, QUEUES, INDEXED = 3000, 9000, 500_000


@pytest.mark.parametrize(("nodes", "base", "per_queue"), [(1, 25_000_000, 4000), (3, 60_000_000, 8000)], ids=["broker", "cluster"])
def test_the_limit_of_the_formula_is_enough(deploy, nodes, base, per_queue):
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    limit = 2 * (base + 20_000 * CONNECTIONS + per_queue * QUEUES + 100 * INDEXED)
    with deploy(limit, nodes) as deployment, ExitStack() as connections:
        queues = declare_queues(deployment, QUEUES)
        indexed = declare_queues(deployment, 1, "priorities", arguments={"x-max-priority": 5})
        for _ in range(CONNECTIONS):
            connections.enter_context(Connection(deployment.pods[0])).call_all([spec.Basic.Qos(prefetch_count=1)])
        ledger = publish_loads(deployment, uniform(indexed, INDEXED, 100), uniform(queues, 10 * QUEUES, 5000))
        drain(deployment, ledger, indexed + queues)
