"""The cgroups of the nodes, in directories that imitate each version. These tests need neither root nor a cluster."""

import os
import subprocess

import pytest

from kubernetes import nodes
from kubernetes.kube import Refused, run
from support.waiting import TIMEOUT, until

NAME = "fairlead-layout-node-1"
CONTROLLERS = "cpuset cpu io memory pids"
V1 = {"cpuset/cpuset.cpus": "0-1", "cpuset/cpuset.mems": "0", "cpu/tasks": "", "memory/tasks": "", "pids/tasks": ""}
HYBRID = V1 | {"unified/cgroup.controllers": ""}
V2 = {"cgroup.controllers": CONTROLLERS, "cgroup.subtree_control": "", "cgroup.procs": "1\n27"}
V2_CONTAINER = V2 | {"cgroup.type": "domain"}
V1_LAYOUTS = [pytest.param(V1, id="v1"), pytest.param(HYBRID, id="hybrid")]
LAYOUTS = [*V1_LAYOUTS, pytest.param(V2, id="v2"), pytest.param(V2_CONTAINER, id="v2 in a container")]
# The kernel removes a cgroup together with its files, unless it has processes or children. Each refusal is recorded.
RMDIR = """#!/bin/sh
for directory; do
  if [ -s "$directory/cgroup.procs" ] || [ -n "$(find "$directory" -mindepth 1 -type d)" ]; then
    touch "$0.refused"
    exit 1
  fi
  rm -r "$directory"
done
"""


@pytest.fixture
def root(tmp_path, monkeypatch):
    """The cgroup root of a cluster whose only node has lost its power."""
    (tmp_path / "fairlead-cluster/layout/run/node-1").mkdir(parents=True)
    write(tmp_path, {"bin/rmdir": RMDIR})
    (tmp_path / "bin/rmdir").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("FAIRLEAD_CLUSTER", "layout")
    monkeypatch.setenv("FAIRLEAD_CGROUP_ROOT", str(tmp_path / "cgroup"))
    return tmp_path / "cgroup"


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text and f"{text}\n")


def create(name=NAME):
    run(nodes.SCRIPTS / "cgroups.sh", "create", name)


def cgroups(root, name=NAME):
    return sorted(str(path.parent.relative_to(root)) for path in root.rglob(name))


@pytest.mark.parametrize("layout", V1_LAYOUTS)
def test_v1_has_a_cgroup_for_each_controller(root, layout):
    write(root, layout)
    create()
    assert cgroups(root) == ["cpu", "cpuset", "memory", "pids"]
    assert {path.name: path.read_text() for path in (root / "cpuset" / NAME).iterdir()} == {"cpuset.cpus": "0-1\n", "cpuset.mems": "0\n"}


@pytest.mark.parametrize(("layout", "moved"), [(V2, []), (V2_CONTAINER, ["1\n27\n"])], ids=["machine", "container"])
def test_v2_has_one_cgroup_with_every_controller(root, layout, moved):
    write(root, layout)
    create()
    assert cgroups(root) == ["."]
    assert (root / "cgroup.subtree_control").read_text() == "+cpuset +cpu +io +memory +pids\n"
    assert [path.read_text() for path in root.glob("*/cgroup.procs")] == moved


def test_v2_leaves_a_root_alone_whose_controllers_are_enabled(root):
    write(root, V2_CONTAINER | {"cgroup.subtree_control": CONTROLLERS})
    create()
    assert (root / "cgroup.subtree_control").read_text() == f"{CONTROLLERS}\n"
    assert [path.name for path in root.iterdir() if path.is_dir()] == [NAME]


def test_v2_reports_controllers_that_cannot_be_enabled(root):
    write(root, V2)
    (root / "cgroup.subtree_control").unlink()
    # Even root cannot write to this file.
    (root / "cgroup.subtree_control").symlink_to("/proc/version")
    with pytest.raises(Refused, match=f'cannot enable the controllers "{CONTROLLERS}"'):
        create()


@pytest.mark.parametrize("layout", LAYOUTS)
def test_down_removes_only_the_cgroups_of_its_nodes_once_they_are_empty(root, layout, tmp_path):
    write(root, layout)
    # A node that restarts may find its cgroup.
    for name in (NAME, NAME, "fairlead-other-node-1"):
        create(name)
    parents = cgroups(root)
    write(root, {f"{parent}/{NAME}/kubepods/burstable/pod1/cgroup.procs": "" for parent in parents})
    processes = root / parents[0] / NAME / "kubepods/burstable/pod1/cgroup.procs"
    processes.write_text("27\n")
    with subprocess.Popen([nodes.SCRIPTS / "down.sh"]) as down:
        try:
            until((tmp_path / "bin/rmdir.refused").exists, "the first attempt to remove the cgroup")
        finally:
            processes.unlink()
        assert down.wait(TIMEOUT) == 0
    assert cgroups(root) == []
    assert cgroups(root, "fairlead-other-node-1") == parents


@pytest.mark.parametrize(("layout", "hierarchy", "file"), [(HYBRID, "memory", "memory.limit_in_bytes"), (V2, ".", "memory.max")], ids=["v1", "v2"])
def test_the_memory_cgroup_of_a_pod_is_found(root, layout, hierarchy, file):
    container = f"{hierarchy}/{NAME}/kubepods/burstable/pod1/abc"
    write(root, layout | {f"{container}/{file}": "1048576"})
    pod = {"metadata": {"uid": "1"}, "spec": {"nodeName": "node-1"}, "status": {"containerStatuses": [{"containerID": "containerd://abc"}]}}
    assert nodes.memory_cgroup(pod) == (root / container, 1 << 20)
