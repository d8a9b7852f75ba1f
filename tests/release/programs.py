"""Runs the programs that check a release."""

import subprocess
from pathlib import Path
from typing import Any

from support import provided

# A program gets far longer than it needs on a busy machine.
TIME_LIMIT = 280
# With this prefix, a command has a network of its own and cannot contact anything.
OFFLINE = ["unshare", "--map-root-user", "--net"]


def run(*words: Any, timeout: float = TIME_LIMIT, **options: Any) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=timeout, **options)
    assert done.returncode == 0, f"{words} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def tool(name: str) -> Path:
    """A program from requirements.txt."""
    return Path(provided("RELEASE_TOOLS")) / name
