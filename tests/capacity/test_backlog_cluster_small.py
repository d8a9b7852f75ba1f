"""Mixed backlogs on three nodes with half of the default limit. Each limit has its own file, so that a part stays short."""

import pytest

from capacity.backlog import build_and_drain
from capacity.full_size import LONG, SMALL_LIMIT

pytestmark = LONG


@pytest.mark.parametrize("queues", [1, 50, 5000])
def test_a_mixed_backlog_raises_no_alarm_and_drains(deploy, queues):
    with deploy(SMALL_LIMIT, nodes=3) as deployment:
        build_and_drain(deployment, queues)
