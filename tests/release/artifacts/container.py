"""A throwaway Debian system: systemd as the first process of a runc container that has only a loopback network."""

import contextlib
import json
import shutil
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

from release.programs import run
from support import provided
from support.waiting import TIMEOUT, until

# What dpkg needs, and what systemd needs to confine a service.
CAPABILITIES = ["CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "SETGID", "SETPCAP", "SETUID", "SYS_ADMIN", "SYS_CHROOT"]


class Container:
    """One container. Its files are in `root`."""

    def __init__(self, bundle: Path) -> None:
        self.root = bundle / "rootfs"
        self.name = f"fairlead-{uuid.uuid4().hex}"
        self.runc = ["runc", "--root", str(bundle / "state")]

    def shell(self, script: str, answers: str = "") -> str:
        """Runs a script that must succeed, with `answers` as its input. Returns its output."""
        return run(*self.runc, "exec", self.name, "sh", "-ec", script, input=answers).strip()

    def succeeds(self, script: str) -> bool:
        command = [*self.runc, "exec", self.name, "sh", "-ec", script]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT).returncode == 0


def configure(bundle: Path) -> None:
    """Adapts runc's default configuration, which has read-only kernel settings and new namespaces, to systemd."""
    run("runc", "spec", cwd=bundle)
    spec = json.loads((bundle / "config.json").read_text())
    spec["root"]["readonly"] = False
    process, capabilities = spec["process"], [f"CAP_{name}" for name in CAPABILITIES]
    process.update(terminal=False, args=["/lib/systemd/systemd"], noNewPrivileges=False, rlimits=[])
    process["env"].append("container=runc")
    process["capabilities"] = dict.fromkeys(["bounding", "effective", "permitted"], capabilities)
    # systemd creates control groups, and the namespace confines it to those of the container.
    if {"type": "cgroup"} not in spec["linux"]["namespaces"]:
        spec["linux"]["namespaces"].append({"type": "cgroup"})
    next(mount for mount in spec["mounts"] if mount["type"] == "cgroup")["options"].remove("ro")
    spec["mounts"].append({"destination": "/run", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]})
    (bundle / "config.json").write_text(json.dumps(spec))


@contextlib.contextmanager
def booted(bundle: Path) -> Iterator[Container]:
    """Boots a fresh system in an empty directory, and deletes it afterwards."""
    container = Container(bundle)
    container.root.mkdir()
    run("tar", "--extract", "--file", provided("DEBIAN_ROOT"), "--directory", container.root, "--exclude=./dev/*")
    configure(bundle)
    process = subprocess.Popen([*container.runc, "run", container.name], cwd=bundle, stdin=subprocess.DEVNULL)
    try:
        until(lambda: container.succeeds("systemctl is-active multi-user.target"), "the start of systemd", pause=0.5)
        yield container
    finally:
        subprocess.run([*container.runc, "delete", "--force", container.name], timeout=TIMEOUT)
        process.wait(TIMEOUT)
        shutil.rmtree(container.root)
