"""Three nodes with little memory, of which some are absent or stalled for a time."""

import pytest

from capacity.scenarios import pause_consumers_of_large_messages, publish_without_confirms_during_a_stall, restart_under_load
from support.memory import MIB

LIMIT = 256 * MIB


def test_a_node_restarts_under_load(deploy):
    with deploy(LIMIT, nodes=3, permits_alarms=True) as deployment:
        restart_under_load(deployment, MIB // 2, volumes=(20 * MIB, 250 * MIB, 50 * MIB), pace=2 * MIB)


def test_publishes_without_confirms_survive_a_stall_or_close_their_channel(deploy):
    with deploy(LIMIT, nodes=3, node_timeout="5 s") as deployment:
        publish_without_confirms_during_a_stall(deployment, seconds=10)


@pytest.mark.parametrize("nodes", [1, 3], ids=["broker", "cluster"])
def test_paused_consumers_of_large_messages_hold_up_no_other(deploy, nodes):
    with deploy(LIMIT, nodes, settings={"timeouts": {"unread": "10 min"}}) as deployment:
        pause_consumers_of_large_messages(deployment)
