"""The machines of the test cluster, and their images."""

import contextlib
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

from kubernetes.kube import Namespace, run
from support import ROOT

SCRIPTS = ROOT / "tests/kubernetes/cluster"
NODES = ["node-1", "node-2", "node-3"]
IMAGE = "localhost/fairlead:dev"


def power_on(node):
    run(SCRIPTS / "node.sh", node.removeprefix("node-"))


def power_off(node):
    run(SCRIPTS / "down.sh", node)


def drain(node, *options):
    """Cordons a node and evicts its pods."""
    run("kubectl", "drain", node, "--force", "--delete-emptydir-data", "--timeout=150s", *options)


def uncordon(*nodes):
    run("kubectl", "uncordon", *nodes)


def tag(image, *nodes, source=IMAGE):
    """Gives an image, by default the broker's, another name on these nodes."""
    for node in nodes:
        run(SCRIPTS / "in.sh", node, "ctr", "-n", "k8s.io", "images", "tag", "--force", source, image)


def load_binary(binary, name, image, directory):
    """Loads an image that has a dynamically linked binary, with its libraries, in place of the program `name`."""
    root = directory / name
    for library in re.findall(r"(/\S+) \(0x", run("ldd", binary)):
        # An image has no cache for the loader, which searches /lib on Debian.
        target = root / "image" / (library.lstrip("/") if "/ld-" in library else "lib/" + library.rpartition("/")[2])
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, target)
    for empty in ("image/usr/bin", "image/var/lib", "data"):
        (root / empty).mkdir(parents=True)
    run("strip", "-o", root / "image/usr/bin" / name, binary)
    dockerfile = ROOT / "docker" / ("Dockerfile" if name == "fairlead" else "operator.Dockerfile")
    archive = directory / f"{re.sub('[/:]', '-', image)}.tar"
    run(ROOT / "docker/image.sh", dockerfile, root, image, archive)
    run(SCRIPTS / "load.sh", archive)


def working_sets(pods):
    """The memory of each of these pods, as kubelet counts it; less than all while it has not counted yet."""
    summary = json.loads(run("kubectl", "get", "--raw", "/api/v1/nodes/node-1/proxy/stats/summary"))
    found = {pod["podRef"]["name"]: pod.get("memory", {}).get("workingSetBytes") for pod in summary["pods"]}
    return [found[pod] for pod in pods if found.get(pod)]


def memory_cgroup(pod):
    """The directory of the memory cgroup of a burstable pod's first container, and its limit in bytes."""
    root = Path(os.environ.get("FAIRLEAD_CGROUP_ROOT") or "/sys/fs/cgroup")
    hierarchy, limit = (root, "memory.max") if (root / "cgroup.controllers").exists() else (root / "memory", "memory.limit_in_bytes")
    node = hierarchy / f"fairlead-{os.environ['FAIRLEAD_CLUSTER']}-{pod['spec']['nodeName']}"
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    cgroup = node / f"kubepods/burstable/pod{pod['metadata']['uid']}" / container
    return cgroup, int((cgroup / limit).read_text())


def exhaust_memory(pod):
    """Makes the kernel kill a pod's first container for memory, with a process that allocates the whole limit in its cgroup.

    The kernel chooses the container's own process, because kubelet raises the OOM score of a pod that requests less than its limit.
    """
    cgroup, limit = memory_cgroup(pod)
    assert limit <= 1 << 30, "the container needs a small memory limit"
    script = 'echo $$ >"$0/cgroup.procs" && exec dd if=/dev/zero of=/dev/null count=1 bs="$1"'
    subprocess.run(["sh", "-c", script, cgroup, str(limit)], timeout=60)


def set_dns_ttl(seconds):
    """Sets how long the cluster's DNS server caches answers, including those for names that do not exist."""
    system = Namespace("kube-system")
    corefile = system.get("configmap", "coredns")["data"]["Corefile"]
    system.patch("configmap", "coredns", {"data": {"Corefile": re.sub(r"(ttl|cache) \d+", rf"\1 {seconds}", corefile)}})
    system.kubectl("rollout", "restart", "deployment/coredns")
    system.kubectl("rollout", "status", "deployment/coredns", "--timeout=60s")


@contextlib.contextmanager
def three_nodes():
    """Adds the nodes that are missing, and uses a DNS TTL of 30 s as real clusters do."""
    present = run("kubectl", "get", "nodes", "-o", "name")
    added = [node for node in NODES if node not in present]
    set_dns_ttl(30)
    for node in added:
        power_on(node)
    try:
        yield
    finally:
        for node in added:
            drain(node, "--disable-eviction")
            power_off(node)
            run("kubectl", "delete", "node", node)
        set_dns_ttl(2)
