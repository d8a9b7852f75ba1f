"""One of three nodes restarts while twelve publishers continue."""

import pytest

from capacity.full_size import BOTH_LIMITS, LONG, scaled
from capacity.scenarios import restart_under_load
from support.memory import MIB

pytestmark = LONG


@BOTH_LIMITS
@pytest.mark.parametrize("size", [100_000, 500_000])
def test_a_restarted_node_catches_up(deploy, limit, size):
    with deploy(limit, nodes=3, permits_alarms=True) as deployment:
        restart_under_load(deployment, size, [scaled(volume * MIB) for volume in (300, 600, 1000)], pace=scaled(20 * MIB))
