"""A node writes its whole metadata log at each snapshot. That must not need many times the size of the log."""

import re
from pathlib import Path

import pytest

from cluster.members import start
from support.memory import MIB

pytestmark = pytest.mark.extended

ARGUMENT_BYTES = 32 << 10
# A snapshot follows every 8 MiB of entries, and the log keeps the entries since the previous snapshot.
LOG_BYTES = 16 * MIB


def anonymous_peak(node):
    """Leaves out the program's code, which is much larger in a development build."""
    sizes = dict(re.findall(r"(\w+):\s*(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text()))
    return (int(sizes["VmHWM"]) - int(sizes["RssFile"])) << 10


def test_the_memory_for_a_snapshot_is_a_small_multiple_of_the_log(members):
    (node,) = start(*members.planned(1))
    channel, before = node.channel(), anonymous_peak(node)
    for number in range(2 * LOG_BYTES // ARGUMENT_BYTES):
        channel.queue_declare(f"churn-{number}", durable=True, arguments={"x-queue-type": "classic", "note": "x" * ARGUMENT_BYTES})
        channel.queue_delete(f"churn-{number}")
    growth = anonymous_peak(node) - before
    print(f"measured: the peak grew by {growth // MIB} MiB")
    # The log and its copy for the disk take about three times its size.
    assert LOG_BYTES // 2 < growth < 5 * LOG_BYTES
