"""Many queues that have no consumers, or that no longer exist."""

import pytest
from pika import spec

from capacity.connection import Connection
from capacity.full_size import BOTH_LIMITS, BOTH_TOPOLOGIES, DEFAULT_LIMIT, LONG, scaled
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.memory import MIB
from support.waiting import TIMEOUT

pytestmark = LONG


@BOTH_LIMITS
@BOTH_TOPOLOGIES
@pytest.mark.parametrize(("count", "depth", "size"), [(600, 1, MIB), (5000, 12, 10_000)], ids=["1MiB", "10kB"])
def test_the_fronts_of_idle_queues_raise_no_alarm(deploy, limit, nodes, count, depth, size):
    with deploy(limit, nodes) as deployment:
        queues = declare_queues(deployment, scaled(count))
        drain(deployment, publish_loads(deployment, uniform(queues, len(queues) * depth, size)), queues)


def test_memory_is_returned_after_a_churn_of_exclusive_queues(deploy):
    with deploy(DEFAULT_LIMIT) as deployment:
        pod = deployment.pod(0)
        idle = pod.cgroup.anonymous_bytes()
        for _ in range(6):
            with Connection(pod) as connection:
                connection.call_all(spec.Queue.Declare(exclusive=True) for _ in range(5000))
            deployment.until(lambda: pod.api.get("overview")["object_totals"]["queues"] == 0, "the queues are deleted", TIMEOUT)
        # Hash tables keep their capacity, and the allocator keeps partly used pages.
        permitted = idle + max(8 * MIB, (pod.peak - idle) // 3)
        deployment.until(lambda: pod.cgroup.anonymous_bytes() <= permitted, f"the broker uses at most {permitted // MIB} MiB", TIMEOUT)
