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
    return {"job": "pods", "namespace": namespace, "app_kubernetes_io_instance": name.rsplit("-", 1)[0], "pod": name, "instance": address}


def cluster_of(target):
    """The labels of an alert that names no node."""
    shared = {key: value for key, value in target.items() if key not in ("pod", "instance")}
    return shared | {"broker": "rabbit" if "pod" in target else target["instance"]}


BROKER = pod("shop", "broker-0", "10.0.0.1:15672")
PEER, CLUSTER = pod("shop", "broker-1", "10.0.0.7:15672"), cluster_of(BROKER)
NEIGHBOURS = [pod("shop", "other-0", "10.0.0.2:15672"), pod("bank", "broker-0", "10.0.0.3:15672")]
OUTSIDE_KUBERNETES = {"job": "fairlead", "instance": "mq1:15672"}
SAME_JOB = OUTSIDE_KUBERNETES | {"instance": "mq2:15672"}
RESOURCE = {"resource_namespace": "shop", "resource": "broker"}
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
    zero = """memory_alarm disk_alarm journal_waiting_connections journal_read_errors_total stopping
        journal_unsynced_seconds distributed_transactions_in_doubt groups_without_leader cluster_cut_off
        messages_unreadable_total journal_damage_found_total journal_damaged_segments"""
    return {
        **{series(name, target): 0 for name in zero.split()},
        **{series(name, target): 1 for name in ("up", "cluster_has_leader", "cluster_joined", "cluster_term")},
        series("identity_info", target, broker=cluster_of(target)["broker"]): 1,
        **{series("cluster_nodes", target, state=state): 0 for state in ("joining", "silent", "down")},
        series("cluster_nodes", target, state="up"): 3,
        series("uptime_seconds", target): lambda minute: 600 + 60 * minute,
        series("logins_refused_total", target): lambda minute: minute,
        series("memory_limit_bytes", target): 512 << 20,
        series("process_memory_bytes", target): 430 << 20,
        series("disk_free_bytes", target): 3 << 30,
        series("disk_free_limit_bytes", target): 1 << 30,
        series("group_behind_bytes", target, **REPLICA): 1 << 20,
        series("certificate_expiry_timestamp_seconds", target, protocol="https"): 30 * DAY,
    }


HEALTHY = {
    **{name: value for target in (BROKER, PEER, *NEIGHBOURS, OUTSIDE_KUBERNETES, SAME_JOB) for name, value in healthy_broker(target).items()},
    series("operator_leading", LEADER): 1,
    series("operator_leading", LEADER, job="a second job for the same pod"): 1,
    series("operator_leading", STANDBY): 0,
    series("operator_leading", pod("second-system", "operator-a", "10.0.0.6:8080")): 1,
    series("operator_resources", LEADER, kind="BrokerCluster", state="ready"): 3,
    series("operator_resources", LEADER, kind="Queue", state="progressing"): 1,
    series("operator_resources", LEADER, kind="Queue", state="degraded"): 0,
    series("operator_cluster_down", LEADER, **RESOURCE): 0,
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
    """`fault` replaces healthy series from the minute `begins`. The alert fires `after` that many minutes, and no other one does.

    The fault ends `continues` minutes later.
    """

    alert: str
    fault: dict
    after: int
    severity: str
    summary: str
    labels: dict = field(default_factory=BROKER.copy)
    begins: int = 10
    clears_within: int = 1
    continues: int = 0

    def values(self, name, minutes):
        healthy = HEALTHY.get(name, GONE)
        for minute in range(minutes + 1):
            value = self.fault.get(name, healthy) if self.begins <= minute <= self.begins + self.after + self.continues else healthy
            yield str(value(minute) if callable(value) else value)

    def input_series(self, minutes):
        return [{"series": it, "values": " ".join(self.values(it, minutes))} for it in HEALTHY | self.fault]

    def for_promtool(self):
        fires = self.begins + self.after
        clear = fires + self.continues + self.clears_within
        name = f"Fairlead{self.alert}"
        annotations = {"summary": self.summary, "runbook": f"docs/operating/alerts.md#{name.lower()}"}
        alert = {"exp_labels": self.labels | {"severity": self.severity}, "exp_annotations": annotations}
        silences = [(self.begins - 1, "ALERTS"), (fires - 1, 'ALERTS{alertstate="firing"}'), (clear, "ALERTS")]
        silences.append((clear, f'last_over_time(ALERTS{{alertstate="firing", alertname!="{name}"}}[1d])'))
        return {
            "interval": "1m",
            "input_series": self.input_series(clear),
            "alert_rule_test": [{"eval_time": f"{it}m", "alertname": name, "exp_alerts": [alert]} for it in range(fires, fires + self.continues + 1)],
            "promql_expr_test": [{"eval_time": f"{minute}m", "expr": query, "exp_samples": []} for minute, query in silences],
        }


def broker(name, value, **labels):
    """A fault in one series of the affected broker."""
    return {series(name, BROKER, **labels): value}


def down(target):
    return dict.fromkeys(healthy_broker(target), GONE) | {series("up", target): 0}


def gone(*targets):
    return {name: GONE for target in targets for name in healthy_broker(target)}


def finding(code, value=1, targets=(BROKER, PEER), **labels):
    return {series("finding", it, broker=cluster_of(it)["broker"], code=code, **labels): value for it in targets}


def degraded(kind, value=1, target=LEADER):
    return {series("operator_resource_degraded", target, kind=kind, reason="Failed", **RESOURCE): value}


def during(first, last, value=1, otherwise=GONE):
    return lambda minute: value if first <= minute <= last else otherwise


def unread(delivered=0):
    values = {"messages_backlog": 19, "consumers": 0, "messages_delivered_total": delivered, "messages_expired_total": 0}
    return {series(f"queue_{name}", BROKER, **QUEUE): value for name, value in values.items()}


def waiting(value):
    return {series("operator_resource_waiting", LEADER, kind="Queue", reason="Missing", **RESOURCE): value}


def without_cluster(value):
    missing = {series("operator_cluster_missing", LEADER, kind=kind, **RESOURCE): value for kind in ("Queue", "User")}
    return missing | {series("operator_cluster_down", LEADER, **RESOURCE): GONE}


def of_findings(alert, codes, after, summary, labels=QUEUE, severity="warning", **added):
    """A case for each code. An alert without a waiting time stays for 15 minutes."""
    summary, expected = summary.format("orders in / on broker"), CLUSTER | labels | added
    return [Case(alert, finding(code, **labels), after, severity, summary, expected, clears_within=1 if after else 16) for code in codes.split()]


def of_delivery(*arguments):
    return of_findings(*arguments, problem="delivery")


# What the other node reports while broker-0 is unavailable.
MISSED = finding("node_away", targets=[PEER], peer="broker-0") | {series("group_behind_bytes", PEER, group="2", replica="broker-0"): 8 << 20}
MISSED |= degraded("BrokerCluster")
MINORITY = {series(name, PEER): value for name, value in [("cluster_has_leader", 0), ("cluster_cut_off", 1), ("groups_without_leader", 12)]}
RESTARTED = {series("uptime_seconds", it): lambda minute: 60 * (minute - 15 if minute >= 15 else minute + 10) for it in (BROKER, PEER)}
OPERATED, DELIVERY = {"namespace": "shop", "app_kubernetes_io_instance": "broker"}, CLUSTER | QUEUE | {"problem": "delivery"}
AWAY, LONG = CLUSTER | {"peer": "broker-0"}, {"continues": 20, "clears_within": 5}
FILLING = "The disk of broker-0 is filling up, and will block publishers within hours or sooner"
MOVED = BROKER | {"instance": "10.0.0.9:15672"}
NOT_SERVING = "broker-0 is partitioned from its cluster, or has not joined it"
NO_LEADER = "The operator in system has no leader: changes to resources are not applied"
NOT_SCRAPED = "Prometheus has no metrics of {} ready BrokerClusters, so their alerts cannot fire"
SYSTEM = {"namespace": "system"}
OPERATOR_PODS = [name for name in HEALTHY if name.startswith("fairlead_operator_") and 'namespace="system"' in name]
CASES = [
    Case("BrokerDown", down(BROKER) | MISSED, 2, "critical", "broker-0 does not respond to Prometheus", **LONG),
    Case("BrokerDown", down(OUTSIDE_KUBERNETES), 2, "critical", "mq1:15672 does not respond to Prometheus", OUTSIDE_KUBERNETES),
    Case("BrokerDown", gone(BROKER) | down(MOVED), 2, "critical", "broker-0 does not respond to Prometheus", MOVED),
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
    # The first disk is full after six minutes, and the second after four hours.
    Case("DiskFilling", broker("disk_free_bytes", lambda minute: (3 << 30) - (minute - 10) * (2 << 30) // 6), 3, "warning", FILLING, continues=2),
    Case("DiskFilling", broker("disk_free_bytes", lambda minute: (3 << 30) - (minute - 70) * (2 << 30) // 240), 55, "warning", FILLING, begins=70),
    Case(
        "DiskStalled", broker("journal_unsynced_seconds", 30) | broker("journal_waiting_connections", 2) | broker("cluster_cut_off", 1) | MISSED,
        1, "critical", "The disk of broker-0 does not respond", **LONG,
    ),
    Case("ClockAhead", finding("clock_ahead", targets=[BROKER]), 15, "warning", "The clock of broker-0 is ahead of the right time"),
    Case(
        "ClocksDiffer", finding("clock_differs", targets=[BROKER]), 15, "warning",
        "The system clock of broker-0 differs from those of the other nodes",
    ),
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
        "DeadLettersLost", finding("dead_letters_lost", **QUEUE) | finding("dead_letter_exchange", **QUEUE) | finding("dead_letters", **QUEUE),
        0, "critical", "Queue orders in / on broker has lost dead letters", CLUSTER | QUEUE, continues=20, clears_within=16,
    ),
    *of_findings("DeadLetterTargetMissing", "dead_letter_exchange", 15, "The dead letters of queue {} would reach no queue"),
    *of_findings("QueueFull", "limit_refuses limit_drops", 0, "Queue {} has dropped or refused messages at its length limit"),
    *of_findings("MessagesDiscarded", "discards", 0, "Queue {} has discarded messages that expired or failed"),
    *of_findings("MessagesUnroutable", "unroutable", 0, "Messages to exchange {} have reached no queue", {"vhost": "/", "exchange": "orders"}),
    *of_findings("DeduplicationFailing", "retries_dropped ids_forgotten", 0, "Queue {} may have dropped retries or stored duplicates"),
    *of_findings("StreamReaderOvertaken", "reader_overtaken", 0, "Stream {} has removed messages that a reader had not read"),
    *of_findings("QuotaReached", "quota_reached", 0, "Virtual host / on broker has reached a quota", {"vhost": "/"}),
    *of_findings("QuotaReached", "quota_reached", 0, "A user on broker has reached a quota", {}),
    *of_findings("PublishesRefused", "publishes_refused", 5, "Publishes to exchange {} keep being refused", {"vhost": "/", "exchange": "orders"}),
    *of_findings("PublishesRefused", "publishes_refused", 5, "Declarations of queue {} keep being refused"),
    Case(
        "DeadLetterTargetMissing", finding("dead_letter_exchange", **QUEUE) | finding("dead_letters", **QUEUE), 15, "warning",
        "The dead letters of queue orders in / on broker would reach no queue", CLUSTER | QUEUE, continues=5,
    ),
    *of_findings("PolicyOverruled", "policy_overruled", 15, "A policy in / on broker is overruled by another of the same priority", {"vhost": "/"}),
    *of_findings("StreamUnlimited", "stream_unlimited", 15, "Stream {} is large and has no retention"),
    *of_delivery("QueuePaused", "queue_paused", 15, "Queue {} is paused while messages wait"),
    *of_delivery("ConsumersStuck", "consumer_stuck not_acknowledging reader_stalled", 5, "Consumers of queue {} acknowledge nothing"),
    *of_delivery("MessagesOld", "messages_old", 1, "Messages of queue {} have waited longer than its threshold"),
    *of_delivery("AcknowledgementTimeouts", "acknowledgement_timeouts", 0, "Deliveries of queue {} were not acknowledged in time"),
    *of_delivery("DeliveriesFailing", "redeliveries dead_letters", 15, "Queue {} keeps redelivering or dead-lettering messages"),
    *of_delivery("QueueFallingBehind", "falling_behind delivery_limited", 15, "The backlog of queue {} keeps growing"),
    Case(
        "ConsumersStuck", finding("consumers_stalled", **QUEUE) | finding("messages_old", during(20, 99), **QUEUE), 5, "warning",
        "Consumers of queue orders in / on broker acknowledge nothing", DELIVERY, **LONG,
    ),
    # All nodes restart, and another one reports the queue two minutes later.
    Case(
        "QueueNotConsumed",
        RESTARTED | finding("no_consumers", during(10, 14), [BROKER], **QUEUE) | finding("no_consumers", during(17, 99), [PEER], **QUEUE),
        15, "warning", "Queue orders in / on broker has ready messages and no consumers", DELIVERY,
    ),
    # The restarted broker takes the queue for a delay queue.
    Case(
        "QueueNotConsumed", RESTARTED | finding("no_consumers", during(10, 14), **QUEUE) | unread(), 15, "warning",
        "Queue orders in / on broker has ready messages and no consumers", DELIVERY, continues=20,
    ),
    Case(
        "ManyFindings", broker("findings_without_series", 7, broker="rabbit", code="no_consumers"), 15, "warning",
        "7 more objects on broker have the finding no_consumers, and no alert of their own", CLUSTER | {"code": "no_consumers"}, clears_within=4,
    ),
    Case(
        "LoginsRefused", broker("logins_refused_total", lambda minute: 60 * minute), 10, "warning",
        "broker is repeatedly rejecting logins", CLUSTER, clears_within=7,
    ),
    *of_findings("MqttStalled", "mqtt_stalled", 4, "MQTT's wills and retained messages in / on broker are not processed", severity="critical"),
    Case(
        "MemoryAlarm", broker("memory_alarm", 1) | finding("mqtt_stalled", **QUEUE), 1, "critical",
        "broker-0 has blocked publishers: it is short of memory", **LONG,
    ),
    *of_findings("LoginBackendDown", "login_backend", 2, "broker cannot use a login backend, so its users cannot log in", {}, "critical"),
    *of_findings("PublishesLost", "publishes_lost", 1, "broker has discarded messages for which it had no room", {}),
    *of_findings("UsersWithoutPermissions", "no_permissions", 15, "broker has users that cannot connect, because they have no permissions", {}),
    *of_findings("ConfigurationRefused", "configuration_refused", 5, "broker rejected its new configuration and is still using the previous one", {}),
    Case(
        "TransactionInDoubt", broker("distributed_transactions_in_doubt", 2), 60, "warning",
        "2 prepared transactions on broker-0 are waiting for their transaction manager",
    ),
    Case(
        "NodeHasNewerData", finding("newer_data", targets=[PEER], peer="broker-0"), 1, "critical",
        "Node broker-0 of broker has messages that the other nodes lack", AWAY,
    ),
    Case("TooFewCopies", finding("too_few_copies", **QUEUE), 15, "warning", "Queues of broker have fewer than three copies", CLUSTER),
    Case("ClusterNodeAway", gone(BROKER) | MISSED, 5, "warning", "Node broker-0 of broker is unavailable", AWAY, **LONG),
    Case(
        "QueuesDown", gone(BROKER) | MISSED | finding("queue_down", targets=[PEER], **QUEUE), 4, "critical",
        "Node broker-0 of broker is unavailable, and so are queues", AWAY, **LONG,
    ),
    Case(
        "ClusterNoLeader", down(BROKER) | MISSED | MINORITY, 1, "critical",
        "broker has no cluster leader: declarations are unavailable", CLUSTER, **LONG,
    ),
    Case(
        "ClusterNoLeader", {series("cluster_has_leader", SAME_JOB): 0}, 1, "critical",
        "mq2:15672 has no cluster leader: declarations are unavailable", cluster_of(SAME_JOB),
    ),
    Case(
        "GroupNoLeader", {series("groups_without_leader", it): 2 for it in (BROKER, PEER)}, 3, "critical",
        "broker has no leader for 2 groups: their replicated queues are unavailable", CLUSTER,
    ),
    Case("ClusterNodeNotServing", broker("cluster_cut_off", 1) | broker("cluster_has_leader", 0) | MISSED, 2, "critical", NOT_SERVING, **LONG),
    Case("ClusterNodeNotServing", broker("cluster_joined", 0), 2, "critical", NOT_SERVING),
    Case(
        "ReplicaBehind", broker("group_behind_bytes", 8 << 20, **REPLICA) | broker("group_behind_bytes", 6 << 20, **REPLICA | {"group": "2"}),
        5, "warning", "A replica on node broker-1 of broker lacks at least 8MiB", CLUSTER | {"replica": "broker-1"},
    ),
    Case(
        "CertificateExpiring", {series("certificate_expiry_timestamp_seconds", it, protocol="https"): 13 * DAY for it in (BROKER, PEER)},
        10, "warning", "The https certificate of broker expires within 14 days", CLUSTER | {"protocol": "https"},
    ),
    *of_findings("BridgeBlocked", "bridge_stopped", 5, "Bridge {} cannot transfer messages", BRIDGE),
    *of_findings("MqttClientIdContested", "client_id_contested", 15, "MQTT clients in / on broker keep disconnecting each other"),
    *of_findings("BridgePaused", "bridge_paused", 15, "Bridge {} is paused", BRIDGE),
    *of_findings("BridgeMessagesHeld", "bridge_holds", 5, "Bridge {} cannot read some messages", BRIDGE),
    *of_findings("BridgeMessagesParked", "bridge_parked", 5, "Bridge {} has parked messages that it could not deliver", BRIDGE, **PARKED),
    # The operator has no leader in minute 20.
    Case(
        "BrokerClusterUnavailable",
        down(BROKER) | MISSED | MINORITY | {series("operator_cluster_down", LEADER, **RESOURCE): during(20, 20, GONE, 1)},
        3, "critical", "The BrokerCluster shop/broker serves no clients", OPERATED, **LONG,
    ),
    Case(
        "KilledForMemory", down(BROKER) | MISSED | {series("operator_cluster_last_oom_kill_timestamp_seconds", LEADER, **RESOURCE): 590},
        0, "critical", "A container of the BrokerCluster shop/broker was killed for lack of memory", OPERATED, continues=10, clears_within=8,
    ),
    Case("BrokerNotScraped", gone(BROKER, PEER), 10, "warning", NOT_SCRAPED.format(1), {}),
    Case("BrokerNotScraped", gone(BROKER, PEER, *NEIGHBOURS), 10, "warning", NOT_SCRAPED.format(3), {}),
    Case("OperatorNoLeader", {name: 0 for name in OPERATOR_PODS if "_leading" in name}, 5, "warning", NO_LEADER, SYSTEM),
    Case("OperatorNoLeader", dict.fromkeys(OPERATOR_PODS, GONE), 5, "warning", NO_LEADER, SYSTEM),
    Case("OperatorSeveralLeaders", {series("operator_leading", STANDBY): 1}, 5, "critical", "The operator in system has 2 leaders", SYSTEM),
    Case("BrokerClusterUnavailable", without_cluster(2), 3, "critical", "The BrokerCluster shop/broker serves no clients", OPERATED, **LONG),
    Case(
        "VolumeLost", {series("operator_resource_degraded", LEADER, kind="BrokerCluster", reason="VolumeLost", **RESOURCE): 1}, 0, "critical",
        "The BrokerCluster shop/broker has lost a volume with its messages", OPERATED, **LONG,
    ),
    Case(
        "ResourceWaiting", waiting(1), 15, "warning",
        "The Queue shop/broker is waiting for a missing object or a login", SYSTEM | RESOURCE | {"kind": "Queue"}, clears_within=4,
    ),
    # The operator has no leader for two minutes, which must not restart the waiting time.
    *(
        Case(
            "ResourcesDegraded", degraded(kind, during(10, 14)) | degraded(kind, during(17, 99), STANDBY), 15, "warning",
            f"The {kind} shop/broker is degraded", SYSTEM | RESOURCE | {"kind": kind}, clears_within=4,
        )
        for kind in ("Queue", "BrokerCluster", "Backup")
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
HARMLESS = {
    "a node stops": broker("stopping", during(10, 14, 1, 0)) | broker("groups_without_leader", during(10, 14, 12, 0)),
    "last samples outlive their pods": {
        series("groups_without_leader", it): during(first, first + 1, 4, 0) for it, first in [(BROKER, 10), (PEER, 12)]
    },
    "a node restarts": broker("up", during(10, 11, 0, 1))
    | broker("cluster_joined", during(12, 13, 0, 1))
    | finding("node_away", during(10, 13), [PEER], peer="broker-0")
    | finding("queue_down", during(10, 13), [PEER], **QUEUE),
    "a single broker restarts": {series("operator_cluster_down", LEADER, **RESOURCE): during(10, 11, 1, 0)},
    "a release is uninstalled": without_cluster(during(10, 10)),
    "an exchange is declared after its queue": waiting(during(10, 15)),
    "a delay queue outlasts a restart": RESTARTED | unread(),
    "a queue becomes a dead-letter queue": finding("no_consumers", during(10, 14), **QUEUE) | unread(),
    "a client polls after a restart": RESTARTED | finding("no_consumers", during(10, 14), **QUEUE) | unread(delivered=during(20, 99, 1, 0)),
    "the journal grows once": broker("disk_free_bytes", (2 << 30) + 1),
    "jobs take four minutes": finding("consumers_stalled", lambda minute: 1 if minute % 4 else GONE, **QUEUE),
}


def run_promtool(test, folder):
    file = folder / "test.json"
    order = ["fairlead", "fairlead-operator"]
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "evaluation_interval": "1m", "group_eval_order": order, "tests": [test]}))
    result = subprocess.run([provided("PROMTOOL"), "test", "rules", file], capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.alert)
def test_an_alert_fires_only_during_its_fault(case, tmp_path):
    run_promtool(case.for_promtool(), tmp_path)


@pytest.mark.parametrize("event", HARMLESS)
def test_a_routine_event_fires_nothing(event, tmp_path):
    silence = {"eval_time": "40m", "expr": 'last_over_time(ALERTS{alertstate="firing"}[1d])', "exp_samples": []}
    inputs = Case("", HARMLESS[event], 30, "", "").input_series(40)
    run_promtool({"interval": "1m", "input_series": inputs, "promql_expr_test": [silence]}, tmp_path)


def test_every_alert_has_a_case():
    assert {f"Fairlead{case.alert}" for case in CASES} == set(waiting_times())


def test_the_chart_has_the_same_alerts():
    assert (ROOT / "charts/fairlead/alerts.yaml").read_text() == ALERTS.read_text(), "copy config/prometheus/alerts.yaml to charts/fairlead"
