"""Mixed backlogs on a single broker and on three nodes."""

import pytest

from capacity.backlog import build_and_drain
from capacity.full_size import BOTH_LIMITS, BOTH_TOPOLOGIES, LONG

pytestmark = LONG


@BOTH_LIMITS
@BOTH_TOPOLOGIES
@pytest.mark.parametrize("queues", [1, 50, 5000])
def test_a_mixed_backlog_raises_no_alarm_and_drains(deploy, limit, nodes, queues):
    with deploy(limit, nodes) as deployment:
        build_and_drain(deployment, queues)
