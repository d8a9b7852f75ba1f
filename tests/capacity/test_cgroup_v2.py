"""Tests in a virtual machine with only cgroup v2, where the kernel charges socket buffers to the limit and enforces it."""

import shlex
import sys
from pathlib import Path

import pytest

from capacity.cgroups import SCRIPT
from capacity.full_size import LONG
from capacity.guest.machine import run_in_guest
from support import ROOT, SEED, provided
from support.node import binary

pytestmark = LONG


@pytest.fixture
def guest(tmp_path):
    """Runs a shell script in a new guest, and returns its output."""
    return lambda script: run_in_guest(Path(provided("GUEST_KERNEL")).resolve(), script, tmp_path / "guest")


def pytest_command(test):
    # `CI` makes a test fail if it gets no real cgroup.
    variables = ["CI=true", f"FAIRLEAD_BIN={binary()}", f"FAIRLEAD_SEED={SEED}", "PYTHONDONTWRITEBYTECODE=1"]
    options = ["-q", "--tb=short", "--show-capture=no", "--color=no"]
    tests = ROOT / "tests"
    return shlex.join(["env", f"--chdir={tests}", *variables, sys.executable, "-m", "pytest", *options, f"capacity/{test}"])


@pytest.mark.parametrize("load", ["fast_publishers", "stalled_consumers"])
def test_the_broker_is_not_killed(guest, capsys, load):
    output = guest(pytest_command(f"guest/loads.py::test_{load}"))
    with capsys.disabled():
        print("", *(line for line in output.splitlines() if line.startswith(("measured:", "  at "))), sep="\n")


def test_the_suite_measures_the_sockets(guest):
    guest(pytest_command("test_measurement.py"))


def test_a_kubernetes_node_gets_a_cgroup_with_every_controller(guest):
    guest(f"""
        set -x
        cd /sys/fs/cgroup
        {shlex.quote(str(SCRIPT))} create node
        grep -w cpuset node/cgroup.controllers | grep -w cpu | grep -w memory | grep -w pids
        echo +memory >node/cgroup.subtree_control
        mkdir node/pod
        sh -ec 'echo $$ >node/pod/cgroup.procs; echo 64M >node/pod/memory.max'
        {shlex.quote(str(SCRIPT))} remove node
        test ! -e node
    """)
