"""A Prometheus that follows the cluster's pods with the chart's rules, and the notifications that it would send."""

import contextlib
import re
import time

from kubernetes import scraping
from kubernetes.installation import CHART
from monitoring.prometheus import Prometheus
from support.waiting import until

CLUSTER = "app_kubernetes_io_instance"
# The owner of the alerts that name no resource.
OPERATOR = "fairlead-system"
MILLISECONDS = {"s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
# The limit of a wait for an alert, in seconds.
DEADLINE = 480


def shortened(rules, factor):
    """Divides the waiting times, ranges and offsets of all alerts. Those of recording rules cover delays of the broker, which stay."""

    def divide(duration):
        return f"{int(duration[1]) * MILLISECONDS[duration[2]] // factor}ms"

    parts = re.split(r"(?=- (?:alert|record): )", rules)
    return "".join(re.sub(r"\b(\d+)([smhd])\b", divide, part) if part.startswith("- alert") else part for part in parts)


@contextlib.contextmanager
def monitored(folder, factor=1, scrape_interval="2s", token=None):
    """Yields a Prometheus that finds the pods by their annotations. It sends `token` as the PodMonitor of a shared broker does."""
    settings = {"scrape_interval": scrape_interval} | ({"authorization": {"credentials": token}} if token else {})
    jobs = [job | settings for job in scraping.annotation_jobs()]
    with Prometheus(folder, jobs, shortened((CHART / "alerts.yaml").read_text(), factor)) as server, scraping.following(server):
        yield server


class Alerts:
    """The alerts about the objects of one namespace."""

    def __init__(self, prometheus, namespace):
        self.prometheus, self.namespace = prometheus, namespace

    def _matches(self, labels, wanted):
        owner = labels.get("resource_namespace") or labels.get("namespace", OPERATOR)
        return owner == self.namespace and wanted.items() <= labels.items()

    def active(self, **labels):
        """The pending and firing alerts that have these labels."""
        return [alert for alert in self.prometheus.get("alerts")["alerts"] if self._matches(alert["labels"], labels)]

    def fired(self, **labels):
        """The sorted names of the alerts of the last hour. An alert that has resolved and fired again is listed twice."""
        # The value of this series is the time at which the alert became pending.
        query, now = 'ALERTS_FOR_STATE and ignoring (alertstate) ALERTS{alertstate="firing"}', time.time()
        found = self.prometheus.get("query_range", query=query, start=now - 3600, end=now, step=1)["result"]
        ours = [series for series in found if self._matches(series["metric"], labels)]
        return sorted(series["metric"]["alertname"] for series in ours for _ in {value for _, value in series["values"]})

    def until(self, condition, what):
        try:
            return until(condition, what, DEADLINE, pause=1)
        except AssertionError as late:
            raise AssertionError(f"{late}; fired: {self.fired()}; active: {self.active()}") from None

    def until_firing(self, name, severity, **labels):
        """Waits for an alert, which must name its object both in these labels and in its summary."""
        (alert,) = self.until(lambda: [it for it in self.active(alertname=name, **labels) if it["state"] == "firing"], f"{name} for {labels}")
        assert alert["labels"]["severity"] == severity and CLUSTER in alert["labels"], alert
        assert all(value in alert["annotations"]["summary"] for value in labels.values()), alert
        return alert

    def until_quiet(self, pods):
        """Waits until no alert is pending or firing while this number of brokers is scraped. Missing metrics would end alerts too."""
        scraped = f'fairlead_uptime_seconds{{namespace="{self.namespace}"}}'
        self.until(lambda: len(self.prometheus.values(scraped)) == pods and not self.active(), f"{pods} brokers without an alert")

    def until_observed(self, seconds):
        """Waits until Prometheus has the next `seconds` of each broker's metrics, to show that something does not happen."""
        query = f'min(timestamp(fairlead_uptime_seconds{{namespace="{self.namespace}"}})) > {time.time() + seconds}'
        self.until(lambda: self.prometheus.values(query), f"{seconds} s of metrics")
