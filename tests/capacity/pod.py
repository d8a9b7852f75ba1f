"""A broker with default settings in a memory cgroup, and the measurements of its memory."""

import http.client
import json
import os
import threading
import urllib.request
from pathlib import Path
from typing import Any

from capacity.cgroups import Cgroup, ConfiguredLimit, Unavailable
from cluster.members import Member
from support.memory import MIB
from support.waiting import TIMEOUT

# The shares of the limit that anonymous memory may reach, alone and together with the buffers of the sockets.
PERMITTED_SHARE, PERMITTED_SHARE_WITH_SOCKETS = 0.85, 0.9
SAMPLE_SECONDS = 0.02


class Pod(Member):
    """A node of a cluster, or a single broker if its name is empty. Its peak covers all of its processes."""

    def __init__(self, folder: Path, section: dict[str, Any]) -> None:
        super().__init__(folder, section)
        self.settings = {}
        self.label = self.name or "broker"
        self.peak = 0
        # The highest sum of anonymous memory and socket buffers, and the buffers' part of that sum.
        self.peak_with_sockets = self.sockets_at_peak = 0
        # The response of `/api/memory` that was taken at the highest usage, and that usage.
        self.holders_near_peak: tuple[int, str] = (0, "")
        self.cgroup: Cgroup | ConfiguredLimit | None = None
        self._closed = threading.Event()
        # A paused or busy broker delays the second thread, which must not interrupt the samples of the first.
        self._samplers = [threading.Thread(target=sample, daemon=True) for sample in (self._sample_usage, self._sample_holders)]

    def confine(self, limit: int) -> None:
        """Makes later processes run with this limit, and starts to measure them."""
        self.limit = limit
        try:
            self.cgroup = Cgroup(limit)
        except (Unavailable, OSError) as reason:
            assert not os.environ.get("CI"), f"CI needs a real memory cgroup: {reason}"
            self.label += f" (without a cgroup: {reason})"
            self.cgroup = ConfiguredLimit(limit, lambda: self.process)
        self.wrapper = self.cgroup.wrapper()
        for sampler in self._samplers:
            sampler.start()

    def _sample_usage(self) -> None:
        while not self._closed.wait(SAMPLE_SECONDS):
            anonymous, sockets = self.cgroup.anonymous_bytes(), self.cgroup.socket_bytes()
            self.peak = max(self.peak, anonymous)
            if anonymous + sockets > self.peak_with_sockets:
                self.peak_with_sockets, self.sockets_at_peak = anonymous + sockets, sockets

    def _sample_holders(self) -> None:
        while not self._closed.wait(2 * SAMPLE_SECONDS):
            before = self.cgroup.anonymous_bytes()
            if before > self.holders_near_peak[0] + 2 * MIB:
                if holders := self.holders():
                    # The response may come late, when the usage has fallen again.
                    self.holders_near_peak = max(self.holders_near_peak, (min(before, self.cgroup.anonymous_bytes()), holders))
                else:
                    self._closed.wait(0.5)

    def holders(self) -> str | None:
        """The figures of `/api/memory` in MiB, with the largest holder first, or None if the broker does not respond."""
        if self.http is None:
            return None
        try:
            with urllib.request.urlopen(f"{self.http}/api/memory", timeout=2) as response:
                memory = json.load(response)
        except (OSError, http.client.HTTPException):
            return None
        holders = sorted(memory["holders"].items(), key=lambda holder: -holder[1])
        figures = [("limit", memory["limit"]), ("process", memory["process"]), *holders]
        return ", ".join(f"{name} {size / MIB:.1f}" for name, size in figures if size)

    def backlog(self) -> list[dict[str, Any]]:
        """The queues that have messages."""
        columns = "name,node,messages,messages_unacknowledged,consumers"
        with urllib.request.urlopen(f"{self.http}/api/queues?columns={columns}", timeout=TIMEOUT) as response:
            return [queue for queue in json.load(response) if queue.get("messages")]

    def alarms(self) -> int:
        """The number of memory alarms that the current process has raised."""
        return int(self.metrics()["fairlead_memory_alarms_total"])

    def check_alive(self) -> None:
        assert not self.cgroup.kills(), f"the kernel killed {self.label} for lack of memory"
        process = self.process
        assert process is None or process.poll() is None, f"{self.label} exited with {process.returncode}"

    def check_peak(self) -> None:
        for what, peak, share in (
            (self.label, self.peak, PERMITTED_SHARE),
            (f"{self.label} with its sockets", self.peak_with_sockets, PERMITTED_SHARE_WITH_SOCKETS),
        ):
            permitted = int(self.limit * share)
            assert peak <= permitted, f"{what} peaked at {peak // MIB} MiB, and {permitted // MIB} MiB are permitted"

    def report(self) -> str:
        killed = ", KILLED" if self.cgroup.kills() else ""
        total = self.peak_with_sockets
        lines = [
            f"measured: {self.label} peaked at {self.peak // MIB} of {self.limit // MIB} MiB ({self.peak / self.limit:.0%}), "
            f"and at {total // MIB} MiB ({total / self.limit:.0%}) with {self.sockets_at_peak // MIB} MiB of sockets{killed}"
        ]
        usage, holders = self.holders_near_peak
        if holders:
            lines.append(f"  at {usage // MIB} MiB: {holders}")
        if holders := self.holders():
            lines.append(f"  at the end: {holders}")
        return "\n".join(lines)

    def close(self) -> None:
        self._closed.set()
        try:
            super().close()
        finally:
            if self.cgroup:
                for sampler in self._samplers:
                    sampler.join()
                self.cgroup.remove()
                self.cgroup = None
