"""Real faults raise exactly one alert each in a real Prometheus, and the alerts clear.

All faults are caused at once. The rules run four times as fast as they are shipped; test_rules.py checks their real times.
"""

import json
import re

import pytest

from cluster.members import Members, start, together
from cluster.replicas import are_current
from monitoring.prometheus import ALERTS, Prometheus
from support.client import Client
from support.disks import damage, hanging_disk
from support.jobs import submit
from support.publishing import PERSISTENT, declare
from support.waiting import until

EXPECTED = {
    ("FairleadMemoryAlarm", "memory"),
    ("FairleadDiskAlarm", "disk"),
    ("FairleadDiskStalled", "hanging"),
    ("FairleadMessagesUnreadable", "damaged"),
    ("FairleadJournalDamaged", "repaired"),
    ("FairleadDeadLettersLost", "expiring"),
    ("FairleadQueueFull", "full"),
    ("FairleadMessagesDiscarded", "offers"),
    ("FairleadMessagesUnroutable", "amq.direct"),
    ("FairleadMessagesOld", "urgent"),
    ("FairleadConsumersStuck", "jobs"),
    ("FairleadBrokerDown", "killed"),
    ("FairleadClusterNoLeader", None),
}
CONFIGURATIONS = {
    "healthy": {},
    "memory": {"memory": {"stop_publishers_above": "1 MiB", "spill_transient": False}},
    "disk": {"journal": {"stop_publishers_below": "16 TiB"}},
    "hanging": {},
    "damaged": {"memory": {"queue": "64 KiB"}},
    "repaired": {"journal": {"scrub_interval": "1 s"}},
    "queues": {},
    "killed": {},
}


def configuration(settings):
    """Small segments keep the files of ten brokers small."""
    return json.dumps(settings | {"journal": {"segment_size": "8 MiB", **settings.get("journal", {})}})


def fill_memory(node):
    channel = node.channel(confirms=False)
    channel.queue_declare("backlog")
    for _ in range(20):
        channel.basic_publish("", "backlog", bytes(64 * 1024))


def read_a_damaged_message(node):
    """The last message of a long queue is only on disk, where it is overwritten."""
    channel, marker = node.channel(), b"the message to damage"
    channel.queue_declare("long", durable=True)
    for body in [bytes(16 * 1024)] * 20 + [marker + bytes(16 * 1024)]:
        channel.basic_publish("", "long", body, PERSISTENT)
    damage(node, marker)
    channel.basic_consume("long", lambda *_: None, auto_ack=True)


def damage_a_message_that_is_in_memory(node):
    channel = node.channel()
    channel.queue_declare("short", durable=True)
    channel.basic_publish("", "short", b"the message to repair", PERSISTENT)
    damage(node, b"the message to repair")


def lose_a_dead_letter(node):
    channel = node.channel()
    channel.queue_declare("full", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.basic_publish("", "full", b"")
    channel.queue_declare("expiring", arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full"})
    channel.basic_publish("", "expiring", b"")


def misuse_queues(node):
    submit(declare(node, "offers", message_ttl=0), "a", "offers")
    submit(declare(node, "urgent", message_age_warning=1000), "a", "urgent")
    channel = declare(node, "jobs")
    submit(channel, "a b", "jobs")
    channel.basic_publish("amq.direct", "nobody", b"")
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("jobs", lambda *_: None)


def until_scraped(prometheus, nodes):
    """A broker has another port after a restart, so the label `instance` is its name."""
    prometheus.discover([(node.http.removeprefix("http://"), {"instance": name}) for name, node in nodes.items()])
    prometheus.until_labels("fairlead_uptime_seconds and up == 1", ("instance",), {(name,) for name in nodes})


@pytest.mark.timeout(600)
def test_alerts_fire_for_the_affected_brokers_and_clear(make_node, tmp_path_factory):
    rules = re.sub(r"for: (\d+)m", lambda it: f"for: {int(it[1]) * 15}s", ALERTS.read_text()).replace("[15m]", "[30s]").replace("[3m]", "[45s]")
    # Other tests write to the same disk.
    alerts = 'ALERTS{alertstate="firing", alertname!="FairleadDiskFilling"}'
    named = f'label_join(last_over_time({alerts}[10m]), "object", "", "instance", "queue", "exchange")'
    nodes = {name: make_node(configuration(settings)).start() for name, settings in CONFIGURATIONS.items()}
    with Members(tmp_path_factory.mktemp("cluster")) as members, Prometheus(members.folder / "prometheus", [{"job_name": "all"}], rules) as server:
        c1, c2, c3 = cluster = members.started(3)
        c1.api.put("queues/%2F/replicated", durable=True, arguments={"x-queue-node": "c1"})
        until(lambda: are_current(cluster), "three replicas", pause=0.1)
        nodes |= {node.name: node for node in cluster}
        until_scraped(server, nodes)

        fill_memory(nodes["memory"])
        read_a_damaged_message(nodes["damaged"])
        damage_a_message_that_is_in_memory(nodes["repaired"])
        lose_a_dead_letter(nodes["queues"])
        misuse_queues(nodes["queues"])
        nodes["killed"].kill()
        c2.kill()
        c3.kill()
        channel = nodes["hanging"].channel(confirms=False)
        channel.queue_declare("orders", durable=True)
        with hanging_disk(nodes["hanging"]):
            channel.basic_publish("", "orders", b"", PERSISTENT)
            server.until_labels(named, ("alertname", "object"), EXPECTED, deadline=200)

        for node in map(nodes.get, ("memory", "queues", "repaired", "hanging")):
            for queue in Client(node).get("queues"):
                Client(node).delete(f"queues/%2F/{queue['name']}/contents")
        nodes["disk"].terminate()
        nodes["disk"].configure(configuration({}))
        start(nodes["disk"], nodes["killed"], c2, c3)
        together(*cluster)
        # An alert would also clear if its broker were no longer scraped.
        until_scraped(server, nodes)
        server.until_labels(alerts, ("alertname", "instance"), set(), deadline=120)
