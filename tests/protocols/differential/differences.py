"""Compares what Fairlead and RabbitMQ did with the differences that `differences.txt` allows."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

LIST = Path(__file__).with_name("differences.txt")
LINE = re.compile(r"(?P<versions>[\d*]+)(?P<sometimes>\??) +(?P<scenario>\S+) +(?P<observation>\S.*?)  # (?P<reason>\S.*)")
ABSENT = "(not observed)"


@dataclass(frozen=True)
class Allowed:
    versions: str
    sometimes: str
    scenario: str
    observation: str
    reason: str

    def applies_to(self, version: str, scenario: str) -> bool:
        return scenario == self.scenario and self.versions in ("*", version.split(".")[0])

    def matches(self, observation: str) -> bool:
        # Not fnmatch, because the names of pytest's parameters have brackets.
        return re.fullmatch(re.escape(self.observation).replace(r"\*", ".*"), observation) is not None


def read(text: str) -> list[Allowed]:
    allowed = []
    for number, line in enumerate(text.splitlines(), 1):
        if line.strip() and not line.startswith("#"):
            found = LINE.fullmatch(line)
            assert found, f"{LIST.name}:{number}: expected `VERSION SCENARIO OBSERVATION  # reason`"
            allowed.append(Allowed(**found.groupdict()))
    return allowed


def complaints(allowed: list[Allowed], version: str, scenario: str, ours: dict[str, Any], theirs: dict[str, Any]) -> list[str]:
    """One line for each difference that is not listed, and for each listed one that does not occur."""
    differing = [name for name in {**ours, **theirs} if ours.get(name, ABSENT) != theirs.get(name, ABSENT)]
    listed = [entry for entry in allowed if entry.applies_to(version, scenario)]
    unlisted = [name for name in differing if not any(entry.matches(name) for entry in listed)]
    obsolete = [entry for entry in listed if not entry.sometimes and not any(map(entry.matches, differing))]
    return [f"{scenario} {name}\n    Fairlead: {ours.get(name, ABSENT)!r}\n    RabbitMQ: {theirs.get(name, ABSENT)!r}" for name in unlisted] + [
        f"{scenario} {entry.observation} is the same on RabbitMQ {version}: remove it from {LIST.name}" for entry in obsolete
    ]
