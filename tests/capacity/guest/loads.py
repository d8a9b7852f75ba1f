"""The tests that `test_cgroup_v2.py` runs inside the guest. The name of this file keeps pytest from collecting them elsewhere."""

from capacity.crowds import publish_fast, stall_consumers
from capacity.full_size import LONG, SMALL_LIMIT

pytestmark = LONG
CLIENTS = 500


def run(deploy, load):
    with deploy(SMALL_LIMIT, permits_alarms=True) as deployment:
        pod = deployment.pod(0)
        assert (pod.cgroup.directory / "memory.max").read_text() == f"{SMALL_LIMIT}\n"
        load(deployment, CLIENTS)
        assert pod.sockets_at_peak, "the cgroup has not counted any socket"


def test_fast_publishers(deploy):
    run(deploy, publish_fast)


def test_stalled_consumers(deploy):
    run(deploy, stall_consumers)
