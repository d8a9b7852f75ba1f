"""The memory limit of a test's broker, and a process that notices when it has exceeded that limit."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

MIB = 1 << 20
GIB = 1 << 30
VARIABLE = "FAIRLEAD_MEMORY_LIMIT"


@dataclass(frozen=True)
class MemoryLimit:
    """`size` is in bytes, or None for no limit. `reason` says why the limit of the default pod does not suit the test."""

    size: int | None
    reason: str

    def __post_init__(self) -> None:
        assert self.reason.strip(), "a memory limit needs a reason"


DEFAULT_POD = MemoryLimit(512 * MIB, "the chart gives a pod this limit by default")


class LimitedProcess(subprocess.Popen):
    """A broker that is told its limit. Its peak is read whenever it is polled, signalled or waited for.

    The peak is `VmHWM`, which disappears when the process exits. `ru_maxrss` would outlast the process, but it includes
    the memory of the test process that started it.
    """

    def __init__(self, command: Sequence[Any], limit: MemoryLimit, env: Mapping[str, str] | None = None, **options: Any) -> None:
        self.limit, self.peak = limit, 0
        variables = {name: value for name, value in (os.environ if env is None else env).items() if name != VARIABLE}
        if limit.size is not None:
            variables[VARIABLE] = f"{limit.size // MIB}MiB"
        super().__init__(command, env=variables, **options)

    def poll(self) -> int | None:
        # `send_signal`, `terminate` and `kill` call this method first.
        self._read_peak()
        return super().poll()

    def wait(self, timeout: float | None = None) -> int:
        self._read_peak()
        return super().wait(timeout)

    def _read_peak(self) -> None:
        # The id of a process that has been reaped may belong to another process.
        if self.returncode is None:
            with suppress(OSError):
                if found := re.search(rb"VmHWM:\s*(\d+) kB", Path(f"/proc/{self.pid}/status").read_bytes()):
                    self.peak = max(self.peak, int(found[1]) << 10)

    def check_peak(self) -> None:
        """Fails if the process has used more memory than its limit."""
        size = self.limit.size
        assert size is None or self.peak <= size, f"the broker's memory peaked at {self.peak // MIB} MiB, and its limit is {size // MIB} MiB"
