"""Reads the metrics of a broker."""

import re
from urllib.request import urlopen

from support.waiting import TIMEOUT


def samples(node, metric):
    """The labels and the value of each series of a metric. Empty labels are left out, as in Prometheus."""
    with urlopen(f"{node.http}/metrics", timeout=TIMEOUT) as response:
        lines = re.findall(rf"^fairlead_{metric}(\{{.*\}})? (\S+)$", response.read().decode(), re.MULTILINE)
    return [({key: text for key, text in re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels) if text}, float(value)) for labels, value in lines]


def by_label(node, metric, label):
    return {labels[label]: value for labels, value in samples(node, metric)}


def finding_series(node):
    """The code and the object's name for each series of `fairlead_finding`. The name is None for the node itself."""
    return {(it["code"], it.get("queue") or it.get("exchange") or it.get("bridge") or it.get("peer")) for it, _ in samples(node, "finding")}


def journal_metric(node, name):
    with urlopen(f"{node.http}/metrics", timeout=TIMEOUT) as response:
        return float(re.search(rf"^fairlead_journal_{name} (\S+)$", response.read().decode(), re.MULTILINE)[1])
