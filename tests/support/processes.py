"""Reads the CPU time and the memory of a broker's process from `/proc`."""
import os
import re
from pathlib import Path


def usage(node):
    """Seconds of processor time, and resident bytes."""
    fields = Path(f"/proc/{node.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(fields[21]) * os.sysconf("SC_PAGE_SIZE")


def peak_memory(node):
    return int(re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10
