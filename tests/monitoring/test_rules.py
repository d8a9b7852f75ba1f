"""`promtool test rules` for every alert: it is silent while all is well, fires after its waiting time, and clears.

Every case has a healthy operator and three BrokerClusters whose names, namespaces and queues overlap. The fault affects
only one of them, so a rule that mixes clusters either misses the fault or fires for the wrong cluster.
"""

import json
import subprocess
from dataclasses import dataclass, field

import pytest

from monitoring.prometheus import ALERTS, waiting_times
from support import ROOT, provided
from support.waiting import TIMEOUT


def pod(namespace, name, address):
    return {"job": "pods", "namespace": namespace, "pod": name, "instance": address}


BROKER = pod("shop", "broker-0", "10.0.0.1:15672")
NEIGHBOURS = [pod("shop", "other-0", "10.0.0.2:15672"), pod("bank", "broker-0", "10.0.0.3:15672")]
OUTSIDE_KUBERNETES = {"job": "fairlead", "instance": "mq1:15672"}
LEADER, STANDBY = pod("system", "operator-a", "10.0.0.4:8080"), pod("system", "operator-b", "10.0.0.5:8080")
QUEUE, BACKUP = {"vhost": "/", "queue": "orders"}, {"backup_namespace": "shop", "backup": "hourly"}
REPLICA = {"group": "1", "replica": "broker-1"}
BRIDGE, PARKED = {"vhost": "/", "bridge": "orders"}, {"vhost": "/", "queue": "bridge.orders.parked"}
LAST_SUCCESS = "fairlead_operator_backup_last_success_timestamp_seconds"
DAY = 24 * 3600
# The value of a series that Prometheus no longer scrapes.
GONE = "stale"


def series(name, target, **labels):
    """The series of a metric of a target. The prefix of the name is added."""
    name = name if name == "up" or name.startswith("fairlead_") else f"fairlead_{name}"
    return name + "{" + ",".join(f'{key}="{value}"' for key, value in sorted((target | labels).items())) + "}"


def healthy_broker(target):
    """A value is a constant, or a function of the minute."""
    zero = """memory_alarm disk_alarm journal_waiting_connections journal_read_errors_total messages_dead_letters_refused_total
        journal_unsynced_seconds configuration_refused distributed_transactions_in_doubt groups_without_leader cluster_cut_off
        messages_unreadable_total journal_damage_found_total journal_damaged_segments"""
    return {
        **{series(name, target): 0 for name in zero.split()},
        **{series(name, target): 1 for name in ("up", "cluster_has_leader", "cluster_joined")},
        **{series("cluster_nodes", target, state=state): 0 for state in ("joining", "silent", "down")},
        series("cluster_nodes", target, state="up"): 3,
        series("uptime_seconds", target): lambda minute: 60 * minute,
        series("logins_refused_total", target): lambda minute: minute,
        series("memory_limit_bytes", target): 512 << 20,
        series("process_memory_bytes", target): 430 << 20,
        series("disk_free_bytes", target): 3 << 30,
        series("disk_free_limit_bytes", target): 1 << 30,
        series("queue_messages_ready", target, **QUEUE): 5000,
        series("queue_consumers", target, **QUEUE): 1,
        series("group_behind_bytes", target, **REPLICA): 1 << 20,
        series("certificate_expiry_timestamp_seconds", target, protocol="https"): 30 * DAY,
        **{series("bridge_state", target, **BRIDGE, state=state): int(state == "running") for state in ("running", "blocked", "retrying")},
        series("bridge_held_messages", target, **BRIDGE): 0,
        series("bridge_state", target, vhost="/", bridge="stopped", state="paused"): 1,
        series("queue_messages_ready", target, **PARKED): 0,
        series("queue_messages_ready", target, vhost="/", queue="bridge.identity.shop.prices"): 10,
    }


HEALTHY = {
    **{name: value for target in (BROKER, *NEIGHBOURS, OUTSIDE_KUBERNETES) for name, value in healthy_broker(target).items()},
    series("operator_leading", LEADER): 1,
    series("operator_leading", LEADER, job="a second job for the same pod"): 1,
    series("operator_leading", STANDBY): 0,
    series("operator_leading", pod("second-system", "operator-a", "10.0.0.6:8080")): 1,
    series("operator_resources", LEADER, kind="BrokerCluster", state="ready"): 3,
    series("operator_resources", LEADER, kind="Queue", state="progressing"): 1,
    series("operator_resources", LEADER, kind="Queue", state="degraded"): 0,
    series("operator_backup_failed", LEADER, **BACKUP): 0,
    series(LAST_SUCCESS, LEADER, **BACKUP): lambda minute: minute // 60 * 3600,
    series(LAST_SUCCESS, LEADER, backup_namespace="bank", backup="hourly"): lambda minute: minute // 60 * 3600,
    series(LAST_SUCCESS, LEADER, backup_namespace="shop", backup="once"): 0,
    # Neither of these targets is a broker, although the second has the address that a broker had.
    series("up", {"job": "node", "instance": "mq1:9100"}): 0,
    series("up", pod("shop", "web-0", BROKER["instance"])): 0,
}


@dataclass
class Case:
    """`fault` replaces healthy series from the minute `begins`. The alert fires `after` that many minutes, and the fault then ends."""

    alert: str
    fault: dict
    after: int
    severity: str
    summary: str
    labels: dict = field(default_factory=BROKER.copy)
    begins: int = 10
    clears_within: int = 1

    def values(self, name, minutes):
        healthy = HEALTHY.get(name, GONE)
        for minute in range(minutes + 1):
            value = self.fault.get(name, healthy) if self.begins <= minute <= self.begins + self.after else healthy
            yield str(value(minute) if callable(value) else value)

    def for_promtool(self):
        fires = self.begins + self.after
        clear = fires + self.clears_within
        name = f"Fairlead{self.alert}"
        annotations = {"summary": self.summary, "runbook": f"docs/operating/alerts.md#{name.lower()}"}
        alert = {"exp_labels": self.labels | {"severity": self.severity}, "exp_annotations": annotations}
        silences = [(self.begins - 1, "ALERTS"), (fires - 1, 'ALERTS{alertstate="firing"}'), (clear, "ALERTS")]
        silences.append((fires, f'ALERTS{{alertstate="firing", alertname!="{name}"}}'))
        return {
            "interval": "1m",
            "input_series": [{"series": it, "values": " ".join(self.values(it, clear))} for it in HEALTHY | self.fault],
            "alert_rule_test": [{"eval_time": f"{fires}m", "alertname": name, "exp_alerts": [alert]}],
            "promql_expr_test": [{"eval_time": f"{minute}m", "expr": query, "exp_samples": []} for minute, query in silences],
        }


def broker(name, value, **labels):
    """A fault in one series of the affected broker."""
    return {series(name, BROKER, **labels): value}


def down(target):
    return dict.fromkeys(healthy_broker(target), GONE) | {series("up", target): 0}


MOVED = BROKER | {"instance": "10.0.0.9:15672"}
NOT_SERVING = "broker-0 is partitioned from its cluster, or has not joined it"
NO_LEADER = "The operator in system has no leader: changes to resources are not applied"
NOT_SCRAPED = "Prometheus has no metrics of {} ready BrokerClusters, so their alerts cannot fire"
SYSTEM = {"namespace": "system"}
OPERATOR_PODS = [name for name in HEALTHY if name.startswith("fairlead_operator_") and 'namespace="system"' in name]
CASES = [
    Case("BrokerDown", down(BROKER), 1, "critical", "broker-0 does not respond to Prometheus"),
    Case("BrokerDown", down(OUTSIDE_KUBERNETES), 1, "critical", "mq1:15672 does not respond to Prometheus", OUTSIDE_KUBERNETES),
    Case("BrokerDown", dict.fromkeys(healthy_broker(BROKER), GONE) | down(MOVED), 1, "critical", "broker-0 does not respond to Prometheus", MOVED),
    Case(
        "BrokerRestarting", broker("uptime_seconds", lambda minute: minute % 2 * 60), 6, "warning",
        "broker-0 has restarted 4 times in 30 minutes", clears_within=30,
    ),
    Case("MemoryAlarm", broker("memory_alarm", 1), 1, "critical", "broker-0 has blocked publishers: it is short of memory"),
    Case("MemoryNearLimit", broker("process_memory_bytes", 448 << 20), 5, "critical", "broker-0 uses 87.5% of its memory limit"),
    Case(
        "DiskAlarm", broker("disk_alarm", 1) | broker("disk_free_bytes", 0), 1, "critical",
        "broker-0 has blocked publishers: its disk is nearly full",
    ),
    Case("DiskLow", broker("disk_free_bytes", 3 << 29), 15, "warning", "broker-0 has 1.5GiB of free disk space, and will soon block publishers"),
    Case("DiskSlow", broker("journal_waiting_connections", 2), 5, "warning", "2 publishers on broker-0 are waiting for disk writes"),
    Case("DiskStalled", broker("journal_unsynced_seconds", 30), 1, "critical", "The disk of broker-0 does not respond"),
    Case(
        "MessagesUnreadable", broker("messages_unreadable_total", 1), 0, "critical",
        "broker-0 cannot read messages from its disk", clears_within=16,
    ),
    Case(
        "JournalDamaged", broker("journal_damage_found_total", 1), 0, "warning",
        "The disk of broker-0 has returned damaged data", clears_within=16,
    ),
    Case(
        "DeadLettersLost", broker("messages_dead_letters_refused_total", 1), 0, "warning",
        "broker-0 is losing dead letters because their target queue is full", clears_within=16,
    ),
    Case(
        "QueueNotConsumed", broker("queue_consumers", 0, **QUEUE), 15, "warning",
        "Queue orders in / on broker-0 has 5000 ready messages and no consumers", BROKER | QUEUE,
    ),
    Case(
        "LoginsRefused", broker("logins_refused_total", lambda minute: 60 * minute), 10, "warning",
        "broker-0 is repeatedly rejecting logins", clears_within=7,
    ),
    Case(
        "ConfigurationRefused", broker("configuration_refused", 1), 5, "warning",
        "broker-0 rejected its new configuration and is still using the previous one",
    ),
    Case(
        "TransactionInDoubt", broker("distributed_transactions_in_doubt", 2), 60, "warning",
        "2 prepared transactions on broker-0 are waiting for their transaction manager",
    ),
    Case(
        "ClusterNodeAway",
        broker("cluster_nodes", lambda minute: minute % 2, state="joining") | broker("cluster_nodes", lambda minute: 1 - minute % 2, state="down"),
        1, "warning", "broker-0 reports 1 nodes that are not up: their local queues are unavailable",
    ),
    Case("ClusterNoLeader", broker("cluster_has_leader", 0), 1, "critical", "broker-0 has no cluster leader: declarations are unavailable"),
    Case(
        "GroupNoLeader", broker("groups_without_leader", 2), 1, "critical",
        "broker-0 reaches no leader for 2 groups: their replicated queues are unavailable",
    ),
    Case("ClusterNodeNotServing", broker("cluster_cut_off", 1), 1, "critical", NOT_SERVING),
    Case("ClusterNodeNotServing", broker("cluster_joined", 0), 1, "critical", NOT_SERVING),
    Case(
        "ReplicaBehind", broker("group_behind_bytes", 8 << 20, **REPLICA), 5, "warning",
        "The replica of group 1 on broker-1 lacks 8MiB", BROKER | REPLICA,
    ),
    Case(
        "CertificateExpiring", broker("certificate_expiry_timestamp_seconds", 13 * DAY, protocol="https"), 10, "warning",
        "The https certificate of broker-0 expires within 14 days", BROKER | {"protocol": "https"},
    ),
    Case(
        "BridgeBlocked",
        broker("bridge_state", 0, **BRIDGE, state="running")
        | broker("bridge_state", lambda minute: minute % 2, **BRIDGE, state="blocked")
        | broker("bridge_state", lambda minute: 1 - minute % 2, **BRIDGE, state="retrying"),
        5, "warning", "Bridge orders in / on broker-0 cannot transfer messages", BROKER | BRIDGE,
    ),
    Case(
        "BridgeMessagesHeld", broker("bridge_held_messages", 2, **BRIDGE), 5, "warning",
        "Bridge orders in / on broker-0 cannot read 2 messages", BROKER | BRIDGE,
    ),
    Case(
        "BridgeMessagesParked", broker("queue_messages_ready", 2, **PARKED), 5, "warning",
        "Queue bridge.orders.parked in / on broker-0 has 2 messages that a bridge could not deliver", BROKER | PARKED,
    ),
    Case("BrokerNotScraped", dict.fromkeys(healthy_broker(BROKER), GONE), 10, "warning", NOT_SCRAPED.format(1), {}),
    Case(
        "BrokerNotScraped", {name: GONE for target in (BROKER, *NEIGHBOURS) for name in healthy_broker(target)}, 10, "warning",
        NOT_SCRAPED.format(3), {},
    ),
    Case("OperatorNoLeader", {name: 0 for name in OPERATOR_PODS if "_leading" in name}, 5, "warning", NO_LEADER, SYSTEM),
    Case("OperatorNoLeader", dict.fromkeys(OPERATOR_PODS, GONE), 5, "warning", NO_LEADER, SYSTEM),
    Case("OperatorSeveralLeaders", {series("operator_leading", STANDBY): 1}, 5, "critical", "The operator in system has 2 leaders", SYSTEM),
    # The leader changes every minute, which must not restart the waiting time.
    Case(
        "ResourcesDegraded",
        {
            series("operator_resources", LEADER, kind="Queue", state="degraded"): lambda minute: 2 if minute % 2 else GONE,
            series("operator_resources", STANDBY, kind="Queue", state="degraded"): lambda minute: GONE if minute % 2 else 2,
        },
        15, "warning", "The operator in system reports 2 degraded resources of kind Queue", SYSTEM | {"kind": "Queue"},
    ),
    Case(
        "BackupFailed", {series("operator_backup_failed", LEADER, **BACKUP): 1}, 5, "warning",
        "The last attempt of the Backup shop/hourly failed", BACKUP,
    ),
    # The last success is at minute 120. The limit for an hourly schedule is 105 minutes.
    Case(
        "BackupOverdue", {series(LAST_SUCCESS, LEADER, **BACKUP): 7200}, 51, "critical",
        "The Backup shop/hourly last succeeded 1h 51m 0s ago", BACKUP, begins=180,
    ),
]  # fmt: skip


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.alert)
def test_an_alert_fires_only_during_its_fault(case, tmp_path):
    file = tmp_path / "test.json"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "evaluation_interval": "1m", "tests": [case.for_promtool()]}))
    result = subprocess.run([provided("PROMTOOL"), "test", "rules", file], capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == 0, result.stdout + result.stderr


def test_every_alert_has_a_case():
    assert {f"Fairlead{case.alert}" for case in CASES} == set(waiting_times())


def test_the_chart_has_the_same_alerts():
    assert (ROOT / "charts/fairlead/alerts.yaml").read_text() == ALERTS.read_text(), "copy config/prometheus/alerts.yaml to charts/fairlead"
