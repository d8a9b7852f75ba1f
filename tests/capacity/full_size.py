"""The marks, limits and scale that the long tests share."""

import os

import pytest

from support.memory import MIB

# A factor for the volumes of the long tests. Below 1, a test checks its own steps, but proves little about memory.
SCALE = float(os.environ.get("FAIRLEAD_CAPACITY_SCALE", "1"))
DEFAULT_LIMIT, SMALL_LIMIT = 512 * MIB, 256 * MIB

LONG = [pytest.mark.long, pytest.mark.timeout(900)]
BOTH_LIMITS = pytest.mark.parametrize("limit", [DEFAULT_LIMIT, SMALL_LIMIT], ids=["512MiB", "256MiB"])
BOTH_TOPOLOGIES = pytest.mark.parametrize("nodes", [1, 3], ids=["broker", "cluster"])


def scaled(number: int) -> int:
    return max(1, round(number * SCALE))
