"""Helpers that more than one suite uses."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Every random choice of a test derives from this number.
SEED = int(os.environ.get("FAIRLEAD_SEED", "1"))


def provided(variable: str) -> str:
    """The path of a program or directory that `cargo xtask test` has set up and names in this variable."""
    value = os.environ.get(variable)
    assert value, f"{variable} is not set; `cargo xtask test` sets it"
    return value
