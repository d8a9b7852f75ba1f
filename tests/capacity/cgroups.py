"""Memory cgroups of version 1 or 2, in which the kernel enforces a limit as it does for a container."""

import itertools
import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

from capacity.sockets import SocketMeter
from support import ROOT
from support.waiting import TIMEOUT, until

NUMBERS = itertools.count()
SCRIPT = ROOT / "tests/kubernetes/cluster/cgroups.sh"
# Version 1 counts the memory of sockets only after they have been given a limit. This one is never reached.
SOCKET_LIMIT = 1 << 50


class Unavailable(Exception):
    """This process cannot create memory cgroups. The text gives the reason."""


def own_directory(version: int) -> Path | None:
    """The directory of this process's cgroup, or None if no memory hierarchy of this version is mounted."""
    groups = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    paths = [Path(path) for _, controllers, path in groups if ("memory" if version == 1 else "") in controllers.split(",")]
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        _, _, _, root, mount_point, *_, kind, _, options = line.split(" ")
        is_wanted = kind == "cgroup" and "memory" in options.split(",") if version == 1 else kind == "cgroup2"
        if is_wanted and paths and paths[0].is_relative_to(root):
            return Path(mount_point) / paths[0].relative_to(root)
    return None


def delegating_ancestors(own: Path) -> list[Path]:
    """The cgroups of version 2, from `own` upwards, whose children have the memory controller."""
    controls = (directory / "cgroup.subtree_control" for directory in (own, *own.parents))
    return [control.parent for control in controls if control.exists() and "memory" in control.read_text().split()]


def find_parent() -> Path:
    """The directory in which the tests create their cgroups."""
    if os.geteuid() != 0:
        raise Unavailable("only root can create memory cgroups")
    candidates = []
    if own := own_directory(1):
        candidates = [own]
    elif own := own_directory(2):
        # In version 2, a cgroup with processes cannot enable a controller for its children, unless it is the root.
        if not delegating_ancestors(own):
            # A container's root starts without controllers. If the script fails, it prints the reason and no candidate is found.
            subprocess.run([SCRIPT, "delegate"], timeout=TIMEOUT)
        candidates = delegating_ancestors(own)
    if not candidates or not os.access(candidates[0], os.W_OK):
        raise Unavailable("no writable cgroup of this process offers the memory controller")
    return candidates[0]


class Cgroup:
    """A new cgroup with a limit in bytes, and without swap. Its owner must call `remove`."""

    def __init__(self, limit: int) -> None:
        self.directory = find_parent() / f"fairlead-test-{os.getpid()}-{next(NUMBERS)}"
        self.directory.mkdir()
        self.is_v2 = (self.directory / "memory.max").exists()
        try:
            self._set_limit(limit)
        except OSError:
            self.remove()
            raise

    def _set_limit(self, limit: int) -> None:
        (self.directory / ("memory.max" if self.is_v2 else "memory.limit_in_bytes")).write_text(str(limit))
        swap = {"memory.swap.max": 0} if self.is_v2 else {"memory.memsw.limit_in_bytes": limit, "memory.swappiness": 0}
        for name, value in swap.items():
            # A kernel without swap accounting lacks some of these files.
            if (self.directory / name).exists():
                (self.directory / name).write_text(str(value))
        if not self.is_v2:
            (self.directory / "memory.kmem.tcp.limit_in_bytes").write_text(str(SOCKET_LIMIT))

    def wrapper(self) -> list[str]:
        """A command that enters the cgroup and then executes its arguments."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.directory / "cgroup.procs")]

    def _counter(self, file: str, name: str) -> int:
        words = (self.directory / file).read_text().split()
        return int(words[words.index(name) + 1])

    def anonymous_bytes(self) -> int:
        """The memory that the kernel cannot reclaim. The total usage would include the page cache."""
        return self._counter("memory.stat", "anon" if self.is_v2 else "rss")

    def socket_bytes(self) -> int:
        """The buffers of the processes' sockets. Version 2 charges them to the limit, and version 1 to a separate account."""
        if self.is_v2:
            return self._counter("memory.stat", "sock")
        return int((self.directory / "memory.kmem.tcp.usage_in_bytes").read_text())

    def kills(self) -> int:
        """The number of processes that the kernel has killed for lack of memory."""
        return self._counter("memory.events" if self.is_v2 else "memory.oom_control", "oom_kill")

    def remove(self) -> None:
        until(lambda: not (self.directory / "cgroup.procs").read_text(), "the cgroup is empty")
        self.directory.rmdir()


class ConfiguredLimit:
    """Stands in for a cgroup where there is none. The broker is told its limit, and is measured but never killed."""

    def __init__(self, limit: int, process: Callable[[], subprocess.Popen | None]) -> None:
        self.limit, self.process = limit, process
        self._sockets = SocketMeter()

    def wrapper(self) -> list[str]:
        return ["env", f"FAIRLEAD_MEMORY_LIMIT={self.limit}"]

    def anonymous_bytes(self) -> int:
        process = self.process()
        try:
            status = Path(f"/proc/{process.pid}/status").read_text() if process else ""
        except OSError:
            return 0
        found = re.search(r"RssAnon:\s*(\d+) kB", status)
        return int(found[1]) * 1024 if found else 0

    def socket_bytes(self) -> int:
        process = self.process()
        return self._sockets.read(process.pid) if process else 0

    def kills(self) -> int:
        return 0

    def remove(self) -> None:
        """There is nothing to remove."""
