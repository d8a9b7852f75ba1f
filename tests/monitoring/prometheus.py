"""A real Prometheus on loopback, and the alerting rules that tests give it."""

import json
import re
import subprocess
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from cluster.members import free_address
from support import ROOT, provided
from support.waiting import TIMEOUT, until

ALERTS = ROOT / "config/prometheus/alerts.yaml"
# Every job discovers its targets in the file that `Prometheus.discover` writes.
DISCOVERY = {"file_sd_configs": [{"files": ["targets.json"]}]}


def waiting_times() -> dict[str, int]:
    """The `for` of each alert in seconds, by the alert's name."""
    times = {}
    for rule in ALERTS.read_text().split("- alert: ")[1:]:
        wait = re.search(r"^ +for: (\d+)([smh])$", rule, re.MULTILINE)
        times[rule.split()[0]] = int(wait[1]) * {"s": 1, "m": 60, "h": 3600}[wait[2]] if wait else 0
    return times


class Prometheus:
    """Runs during a `with` block. `jobs` are scrape configurations without a discovery, and `rules` is the text of a rule file."""

    def __init__(self, folder: Path, jobs: list[dict[str, Any]], rules: str) -> None:
        self.folder, self.address = folder, free_address()
        folder.mkdir(exist_ok=True)
        (folder / "rules.yaml").write_text(rules)
        configuration = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
            "rule_files": ["rules.yaml"],
            "scrape_configs": [job | DISCOVERY for job in jobs],
        }
        (folder / "prometheus.yaml").write_text(json.dumps(configuration))
        self.discover([])

    def __enter__(self) -> "Prometheus":
        command = [
            provided("PROMETHEUS"),
            f"--config.file={self.folder}/prometheus.yaml",
            f"--storage.tsdb.path={self.folder}/data",
            f"--web.listen-address={self.address}",
        ]
        with open(self.folder / "log", "wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        try:
            until(self._is_ready, "the startup of Prometheus", pause=0.1)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        # pytest shows this output only for tests that fail.
        print((self.folder / "log").read_text()[-3000:])

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, "Prometheus has exited"
        try:
            return bool(self.get("rules")["groups"])
        except OSError:
            return False

    def discover(self, targets: list[tuple[str, dict[str, str]]]) -> None:
        """Replaces the targets. Each is an address with its labels."""
        new = self.folder / "targets.new"
        new.write_text(json.dumps([{"targets": [address], "labels": labels} for address, labels in targets]))
        new.rename(self.folder / "targets.json")

    def get(self, path: str, **parameters: str) -> Any:
        """The field `data` of a response of the HTTP API."""
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.urlopen(url, timeout=TIMEOUT) as response:
            return json.load(response)["data"]

    def labels(self, expression: str, *names: str) -> set[tuple[str | None, ...]]:
        """The values of these labels in each series that a query returns."""
        return {tuple(map(series["metric"].get, names)) for series in self.get("query", query=expression)["result"]}

    def values(self, expression: str) -> list[float]:
        """The value of each series that a query returns."""
        return [float(series["value"][1]) for series in self.get("query", query=expression)["result"]]

    def until_labels(self, expression: str, names: tuple[str, ...], expected: set[Any], deadline: float = TIMEOUT) -> None:
        """Waits until `labels` returns exactly the expected values."""
        try:
            until(lambda: self.labels(expression, *names) == expected, expression, deadline, pause=0.5)
        except AssertionError:
            raise AssertionError(f"{expression} returns {self.labels(expression, *names)}, expected {expected}") from None
