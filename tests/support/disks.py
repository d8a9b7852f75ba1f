"""Faults of a running broker's disk."""

import re
import struct
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from support.waiting import until


def journal_files(node, journal="journal"):
    return [path for path in (node.folder / "data" / journal).rglob("*") if path.is_file()]


def fill_disk(path):
    """Writes a file until its file system is full."""
    with open(path, "wb", buffering=0) as file, pytest.raises(OSError, match="No space left"):
        for _ in range(1024):
            file.write(bytes(1 << 20))


def damage(node, text, journal="journal"):
    """Overwrites this text wherever the node's journal has it."""
    places = []
    with ExitStack() as stack:
        for path in journal_files(node, journal):
            # A running broker renames or deletes the files that it no longer needs.
            with suppress(FileNotFoundError):
                file = stack.enter_context(open(path, "r+b"))
                places += [(file, found.start()) for found in re.finditer(re.escape(text), file.read())]
        # All places are found first, because the broker may repair the first one at once, and its copy must stay intact.
        for file, offset in places:
            file.seek(offset)
            file.write(b"#" * len(text))
            file.flush()
    assert places


def pages_of_replicas(node):
    """The file and the offset of each page of a replicated queue, oldest first. See docs/internals/journal-format.md."""
    pages = []
    for path in sorted(node.folder.glob("data/journal/*.segment")):
        data, offset = path.read_bytes(), 64
        (first,) = struct.unpack_from("<Q", data, 24)
        while offset + 32 <= len(data):
            length, _, position, stream, _, kind = struct.unpack_from("<IIQQIB", data, offset)
            if position != first + offset:
                break
            if kind == 11 and stream >> 63:
                pages.append((path, offset))
            offset += 32 + (length + 7) // 8 * 8
    return pages


def damage_record(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset + 40)
        file.write(b"####")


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
