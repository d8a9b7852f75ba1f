"""Runs `fairlead backup` with only the variables that a test names, so that it can never find real credentials."""

import json
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from support.node import Node, binary
from support.waiting import TIMEOUT


class Backups:
    """The backups in one location. `create` and `restore` return the contents of the result file."""

    def __init__(self, location: str | Path, variables: dict[str, str] | None = None, wrapper: Sequence[str] = ()) -> None:
        self.location, self.variables, self.wrapper = str(location), variables or {}, wrapper
        assert "AWS_ENDPOINT_URL" in self.variables or not self.location.startswith("s3:"), "a test must not contact AWS"
        self.stderr = ""

    def spawn(self, action: str, *arguments: object) -> subprocess.Popen:
        command = [*self.wrapper, binary(), "backup", action, self.location, *map(str, arguments)]
        variables = {"PATH": "/usr/bin:/bin", "FAIRLEAD_USER": "guest:guest", **self.variables}
        return subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def run(self, action: str, *arguments: object) -> tuple[int, str]:
        """The exit code and the standard output."""
        with self.spawn(action, *arguments) as process:
            try:
                stdout, self.stderr = process.communicate(timeout=2 * TIMEOUT)
            finally:
                process.kill()
        return process.returncode, stdout

    def result(self, action: str, *arguments: object, reason: str | None = None) -> dict[str, Any]:
        """Expects a failure with this reason, or a success."""
        with tempfile.NamedTemporaryFile("r") as file:
            code, _ = self.run(action, *arguments, "--result-file", file.name)
            text = file.read()
        assert 0 < len(text) < 4096, self.stderr
        result = json.loads(text)
        expected = ("failed", reason, 2 if reason == "InvalidArgument" else 1) if reason else ("succeeded", None, 0)
        assert (result["status"], result.get("reason"), code) == expected, self.stderr
        return result

    def create(self, node: Node, *options: object, reason: str | None = None) -> dict[str, Any]:
        return self.result("create", "--url", node.http, *options, reason=reason)

    def restore(self, node: Node, *options: object, reason: str | None = None) -> dict[str, Any]:
        """Restores into the data directory of a broker that is not running."""
        return self.result("restore", node.folder / "data", *options, reason=reason)

    def names(self) -> list[str]:
        code, stdout = self.run("list", "--json")
        assert code == 0, self.stderr
        return [backup["name"] for backup in json.loads(stdout)]
