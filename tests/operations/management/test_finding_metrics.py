"""Findings as metrics and alerts, and the findings of streams, bridges and fair queues."""

import re

import pika
import pytest

from cluster.members import Members
from support import ROOT
from support.client import Client
from support.jobs import submit
from support.metrics import by_label, finding_series, samples
from support.publishing import declare
from support.streams import NAME, Reader, append
from support.waiting import until

# The rules for these findings read the gauge on which the finding is based, so that they do not depend on a round of findings.
GAUGES = {
    "memory_alarm": "fairlead_memory_alarm",
    "disk_alarm": "fairlead_disk_alarm",
    "disk_stalled": "fairlead_journal_unsynced_seconds",
    "no_majority": "fairlead_cluster_has_leader",
    "certificate_expires": "fairlead_certificate_expiry_timestamp_seconds",
}


def selected_codes(rules):
    return {code for codes in re.findall(r'finding\{code=~?"(.+?)"', rules) for code in codes.split("|")}


def await_series(node, expected, **options):
    try:
        until(lambda: finding_series(node) == expected, "the findings", pause=0.3, **options)
    finally:
        assert finding_series(node) == expected


def text_of(api, name):
    return " ".join(f"{it['summary']} {it['action']}" for it in api.get("findings") if it["object"]["name"] == name)


@pytest.fixture(params=[1, pytest.param(3, marks=pytest.mark.long)], ids=["single", "cluster"])
def nodes(request, tmp_path):
    if request.param == 1:
        yield [request.getfixturevalue("node")]
    else:
        with Members(tmp_path) as members:
            yield members.started(3)


def test_every_finding_has_a_rule_and_a_runbook(node):
    text = (ROOT / "config/prometheus/alerts.yaml").read_text()
    rules = {it.split()[0]: it for it in re.split("- (?:alert|record): ", text)}
    runbooks = {it.split()[0]: it for it in (ROOT / "docs/operating/alerts.md").read_text().split("\n## ")}
    alerts = {labels["code"]: labels["alert"] for labels, _ in samples(node, "findings")}
    assert selected_codes(text) | set(GAUGES) == set(alerts)
    for code, alert in alerts.items():
        assert GAUGES[code] in rules[alert] if code in GAUGES else code in selected_codes(rules[alert]), f"{alert} does not report {code}"
        assert f"`{code}`" in runbooks[alert], f"the runbook of {alert} does not name {code}"
        assert f"`{code}`" in (ROOT / "docs/operating/findings.md").read_text()


def test_beyond_the_limit_the_largest_problems_and_other_codes_keep_their_series(node):
    channel = node.channel(confirms=False)
    for name, count in [*((f"a{number:03}", 2) for number in range(110)), ("worst", 50)]:
        channel.queue_declare(name, arguments={"x-max-length": 1})
        append(channel, name, range(count))
    channel.queue_declare("lossy", arguments={"x-dead-letter-exchange": "missing"})
    expected = {("limit_drops", f"a{number:03}") for number in range(99)}
    await_series(node, expected | {("limit_drops", "worst"), ("dead_letter_exchange", "lossy")})
    assert by_label(node, "findings_without_series", "code") == {"limit_drops": 11}
    assert by_label(node, "findings", "code")["limit_drops"] == 111


def test_a_stream_is_no_backlog(node, api):
    append(declare(node, "events", queue_type="stream"), "events", range(20))
    append(declare(node, "orders"), "orders", range(3))
    api.put("vhosts/hidden")
    for client in (api, api.add_user("user")):
        assert client.get("overview")["queue_totals"]["messages_ready"] == 3
    assert [it["name"] for it in api.get("queues?type=backlog")] == ["orders"]
    assert api.get("vhosts/%2F")["messages"] == 23
    assert (samples(node, "messages_backlog"), samples(node, "messages_ready")) == ([({}, 3)], [({}, 23)])
    assert by_label(node, "queue_messages_backlog", "queue") == {"orders": 3}
    until(lambda: api.get("traffic")["queue_totals"]["messages_ready"] == 3, "the next sample", pause=0.2)


def test_a_standby_reader_of_a_stream_is_listed_as_waiting(nodes):
    declare(nodes[0], queue_type="stream")
    connection, api = nodes[-1].connect(), Client(nodes[-1])
    names = {"first": "billing", "second": "billing", "other": "audit"}
    first, *_ = [Reader(connection, "q", arguments={NAME: name}, consumer_tag=tag) for tag, name in names.items()]

    def states():
        return {it["consumer_tag"]: it["activity_status"] for it in api.get("consumers")}

    until(lambda: states() == {"first": "up", "second": "waiting", "other": "up"}, pause=0.1)
    first.channel.close()
    until(lambda: states() == {"second": "up", "other": "up"}, pause=0.1)


@pytest.mark.long
@pytest.mark.timeout(300)
def test_streams_bridges_and_fair_queues_have_findings_that_name_the_cause(nodes):
    api, channel = Client(nodes[0]), declare(nodes[0], "in")
    declare(nodes[0], "clicks", queue_type="stream", max_age="10s")
    declare(nodes[0], "log", queue_type="stream")
    declare(nodes[0], "fair", fair_key="tenant", max_unacked_per_key=1)
    declare(nodes[0], "outbox")
    api.put("queues/%2F/clicks/offsets/analytics", offset=0)
    api.put("bridges/%2F/parks", **{"from": {"queue": "in"}, "to": {"exchange": "amq.direct"}})
    api.put("bridges/%2F/rests", **{"from": {"queue": "outbox"}, "to": {"queue": "log"}})
    api.post("bridges/%2F/rests/pause")
    hung = Reader(channel.connection, "log", arguments={NAME: "billing"}, prefetch=10, acks=False)
    Reader(channel.connection, "log", arguments={NAME: "healthy"})
    channel.basic_qos(prefetch_count=10)
    channel.basic_consume("fair", lambda _, it, __, body: body == b"acme" or channel.basic_ack(it.delivery_tag), consumer_tag="worker")

    def work(pause):
        for queue in ("clicks", "log", "in", "outbox"):
            channel.basic_publish("", queue, b"", pika.BasicProperties(delivery_mode=2))
        submit(channel, "acme acme other", "fair")
        channel.connection.sleep(pause)

    expected = {("reader_overtaken", "clicks"), ("no_consumers", "clicks"), ("reader_stalled", "log"), ("delivery_limited", "fair")}
    for node in nodes:
        await_series(node, expected | {("bridge_parked", "parks"), ("bridge_paused", "rests")}, deadline=160, idle=work)
        own = Client(node)
        assert '"analytics"' in text_of(own, "clicks")
        assert '"billing"' in text_of(own, "log") and "healthy" not in text_of(own, "log")
        assert re.search("bridge.parks.parked.*--keep-routing-key", text_of(own, "parks"))
        assert re.search("max-unacked-per-key.*\"a\" with.*'worker'.*More consumers do not help", text_of(own, "fair"))
    restricted = text_of(api.add_user("user", read="^$"), "fair")
    assert "max-unacked-per-key" in restricted and '"a"' not in restricted
    hung.acks = True
    hung.channel.basic_ack(0, multiple=True)
    api.post("bridges/%2F/rests/resume")
    api.delete("queues/%2F/bridge.parks.parked/contents")
    api.delete("queues/%2F/fair/contents")
    until(lambda: {name for _, name in finding_series(nodes[-1])} == {"clicks"}, "the end of the findings", pause=0.3, idle=channel.connection.sleep)
