"""Faults of a running broker's disk."""

import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

from support.waiting import until


def journal_files(node):
    return [path for path in (node.folder / "data/journal").rglob("*") if path.is_file()]


def damage(node, text):
    """Overwrites this text wherever the node's journal has it."""
    places = [(path, found.start()) for path in journal_files(node) for found in re.finditer(text, path.read_bytes())]
    for path, offset in places:
        with open(path, "r+b") as file:
            file.seek(offset)
            file.write(b"#" * len(text))
    assert places


@contextmanager
def hanging_disk(node):
    """No sync of the node returns meanwhile."""
    calls, pid = "fsync,fdatasync", node.process.pid
    command = ["strace", "-qq", "-f", "-o", "/dev/null", "-e", f"trace={calls}", "-e", f"inject={calls}:delay_enter=600s", "-p", str(pid)]
    with subprocess.Popen(command) as tracer:
        try:
            threads = Path(f"/proc/{pid}/task")
            until(lambda: all("TracerPid:\t0" not in it.read_text() for it in threads.glob("*/status")), "strace has attached")
            yield
        finally:
            tracer.kill()
