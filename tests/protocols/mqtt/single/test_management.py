"""Sessions in the HTTP API, the command line and the metrics, and what exports and findings leave out."""

import json
import re
import subprocess
import time
from urllib.request import urlopen

import pytest

from protocols.mqtt.steps import numbered, publish_all, queue_of
from support.mqtt import PUBLISH
from support.node import binary
from support.waiting import TIMEOUT, until

RETAINED = "queues/%2F/amq.mqtt.retained"


@pytest.fixture
def server(start):
    return start(mqtt={"queue_messages": 5, "retained_bytes": "1 MiB"})


def sessions(server, *fields):
    return {it["client_id"]: tuple(it[field] for field in fields) for it in server.api.get("mqtt/sessions")}


def scrape(server, path="metrics"):
    with urlopen(f"{server.http}/{path}", timeout=TIMEOUT) as response:
        return response.read().decode()


@pytest.fixture
def device(connect):
    """A connected session that needs every kind of queue and the internal exchange."""
    will = {"topic": "wills/device", "retain": True}
    client = connect.subscriber("jobs", "$share/workers/tasks", client_id="device", stored=True, will=will)
    client.publish("status", "on", qos=2, retain=True)
    return client


def test_a_stored_session_is_listed_with_its_filters_and_backlog(connect, server):
    client = connect("meter", stored=True, session_expiry=600)
    client.subscribe("v1.0/+/#", qos=2)
    client.subscribe("$share/group/jobs", qos=0)
    client.disconnect()
    until(lambda: sessions(server, "state") == {"meter": ("offline",)}, "the offline session")
    publish_all(connect(), "v1.0/a", numbered(8))
    until(lambda: sessions(server, "messages_dropped") == {"meter": (3,)}, "the drops")
    (session,) = server.api.get("mqtt/sessions/%2F")
    assert {it["filter"]: it["qos"] for it in session.pop("filters")} == {"v1.0/+/#": 2, "$share/group/jobs": 0}
    assert 0 < session.pop("offline_since") <= time.time() * 1000 + 1000
    assert session == {
        "vhost": "/",
        "client_id": "meter",
        "user": "guest",
        "kind": "stored",
        "state": "offline",
        "messages_ready": 5,
        "messages_unacknowledged": 0,
        "messages_dropped": 3,
        "expiry_interval": 600,
        "queue": queue_of("meter"),
    }
    connect("meter", stored=True, receive_maximum=2).expect(PUBLISH)
    fields = ("state", "messages_ready", "messages_unacknowledged")
    until(lambda: sessions(server, *fields) == {"meter": ("connected", 3, 2)}, "the deliveries")


def test_a_temporary_session_is_listed_from_its_first_subscription_to_its_end(connect, server):
    client = connect("a.qos0.b")
    assert sessions(server) == {}
    client.subscribe("a")
    assert sessions(server, "kind", "state", "expiry_interval") == {"a.qos0.b": ("temporary", "connected", 0)}
    client.close()
    until(lambda: sessions(server) == {}, "the end of the session")


def test_deleting_its_queue_ends_a_stored_session(server, device):
    (session,) = server.api.get("mqtt/sessions")
    assert server.queue(session["queue"])["reserved_for"] == "subscription"
    server.api.delete(f"queues/%2F/{session['queue']}")
    device.ending()
    assert sessions(server) == {}


def test_the_list_has_pages_filters_and_orders(connect, server):
    for count, client_id in enumerate(["a2", "b", "a", "a1"]):
        connect.subscriber(client_id, client_id=client_id, stored=True).disconnect()
        publish_all(connect(), client_id, numbered(count))

    def listed(query):
        return [it["client_id"] for it in server.api.get(f"mqtt/sessions?{query}")["items"]]

    assert listed("page=2&page_size=2&sort=client_id") == ["a2", "b"]
    assert listed("page=1&name=a&sort=queue") == ["a1", "a2", "a"]
    until(lambda: listed("page=1&sort=messages_ready&sort_reverse=true") == ["a1", "a", "b", "a2"], "the order by backlog")


def test_a_user_sees_the_sessions_of_their_virtual_hosts(connect, server):
    server.api.put("vhosts/other")
    server.api.put("permissions/other/guest", configure=".*", write=".*", read=".*")
    connect("here", stored=True)
    connect("there", stored=True, user="other:guest")
    assert sessions(server, "vhost") == {"here": ("/",), "there": ("other",)}
    assert [it["client_id"] for it in server.api.get("mqtt/sessions/other")] == ["there"]
    ann = server.api.add_user("ann")
    assert [it["client_id"] for it in ann.get("mqtt/sessions")] == ["here"]
    assert ann.request("GET", "mqtt/sessions/other")[0] == ann.request("GET", "queues/other")[0] >= 400
    assert server.api.add_user("bob", tags="").request("GET", "mqtt/sessions")[0] == 403
    server.api.refused(404, "GET", "mqtt/sessions/missing")


def test_the_command_line_lists_sessions(server, device):
    def ctl(*arguments):
        command = [binary(), "ctl", "--url", server.http, *arguments]
        return subprocess.run(command, check=True, capture_output=True, text=True, timeout=TIMEOUT).stdout

    head, row = (line.split() for line in ctl("list", "sessions").splitlines())
    assert head[:5] == ["VHOST", "CLIENT_ID", "USER", "KIND", "STATE"] and len(head) == len(row)
    assert row[:5] == ["/", "device", "guest", "stored", "connected"]
    assert ctl("list", "connections").split()[-1] == "device"
    assert json.loads(ctl("--json", "sessions", "list", "--vhost", "/")) == server.api.get("mqtt/sessions")


def test_metrics_add_up_sessions_and_name_none(connect, server, device):
    for client_id in ["first", "second"]:
        connect.subscriber("news", client_id=client_id, stored=True).disconnect()
    until(lambda: list(sessions(server, "state").values()).count(("offline",)) == 2, "the offline sessions")
    connect.subscriber("news")
    publish_all(device, "news", numbered(3))
    expected = {
        'fairlead_mqtt_sessions{kind="stored",state="connected"} 1',
        'fairlead_mqtt_sessions{kind="stored",state="offline"} 2',
        'fairlead_mqtt_sessions{kind="temporary",state="connected"} 1',
        'fairlead_mqtt_session_messages_ready{kind="stored",state="offline"} 6',
        'fairlead_mqtt_session_messages_unacknowledged{kind="temporary",state="connected"} 3',
        "fairlead_queues_without_series 0",
    }
    until(lambda: expected <= set(scrape(server).splitlines()), "the totals")
    shared = {"amq.mqtt.inbox", "amq.mqtt.retained", "amq.mqtt.sessions", "mqtt-share/workers/tasks"}
    for path in ["metrics", "metrics/per-object", "metrics/detailed"]:
        assert set(re.findall('queue="(.*?)"', scrape(server, path))) == shared


def test_an_export_has_nothing_of_mqtt_and_its_import_changes_nothing(server, device):
    def topology():
        return [[it["name"] for it in server.api.get("queues")], server.api.get("bindings")]

    assert "amq.mqtt.members" in {it["name"] for it in server.api.get("exchanges")}
    before = topology()
    for path in ["definitions", "definitions/%2F"]:
        export = server.api.get(path)
        assert export["queues"] == export["exchanges"] == export["bindings"] == [] and "mqtt" not in str(export)
        server.api.accepted("POST", f"{path}?dry_run=true", export)
        server.api.accepted("POST", path, export)
    assert topology() == before


def test_an_import_that_names_a_session_leaves_it_alone(server, device):
    queues = [{"vhost": "/", "name": name, "durable": True} for name in [queue_of("device"), "amq.mqtt.retained", queue_of("new")]]
    policy = {"vhost": "/", "name": "all", "pattern": ".*", "definition": {"max-length": 100}}
    for query in ["?dry_run=true", ""]:
        server.api.post(f"definitions{query}", queues=queues, policies=[policy])
    assert sessions(server, "user", "state") == {"device": ("guest", "connected"), "new": (None, "offline")}
    device.publish("jobs", "job")
    assert device.payloads() == [b"job"]


def test_one_retained_message_can_be_browsed_and_discarded(connect, server):
    publisher = connect()
    for topic, value in [("a/1", "old"), ("a/2", "kept"), ("a/1", "new")]:
        publisher.publish(topic, value, retain=True)
    items = server.api.post(f"{RETAINED}/browse", paged=True, count=10)["items"]
    assert sorted((it["routing_key"], it["payload"]) for it in items) == [("a.1", "new"), ("a.2", "kept")]
    server.api.post(f"{RETAINED}/discard", ids=[it["id"] for it in items if it["payload"] == "new"])
    assert connect.subscriber("a/+").payloads() == [b"kept"]
    publisher.publish("a/1", "again", retain=True)
    assert sorted(connect.subscriber("a/+").payloads()) == [b"again", b"kept"]


def queue_findings(server):
    return {(it["code"], it["object"]["name"]) for it in server.api.get("findings") if it["object"]["kind"] == "queue"}


def test_retained_messages_are_a_finding_only_at_their_limit(connect, server):
    publisher = connect()

    def is_reported():
        publisher.publish("replaced", "value", retain=True)
        publisher.publish(f"expiring/{time.time()}", "value", retain=True, message_expiry=1)
        publisher.publish("large", bytes(2 << 20), retain=True)
        return queue_findings(server)

    assert until(is_reported, "the finding", pause=0.5) == {("limit_refuses", "amq.mqtt.retained")}


@pytest.mark.long
@pytest.mark.timeout(180)
def test_waiting_is_not_a_finding(connect, server, device):
    away = connect.subscriber("news", "$share/away/news", client_id="away", stored=True, will={"topic": "wills/away", "will_delay": 600})
    away.publish("status", "off", qos=2, retain=True)
    away.close()
    until(lambda: sessions(server, "state")["away"] == ("offline",), "the offline session")
    publish_all(device, "news", numbered(3))
    # The finding of an ordinary queue shows that enough time has passed for the others.
    server.api.put("queues/%2F/unread")
    server.api.post("exchanges/%2F/amq.default/publish", routing_key="unread", payload="text")

    def findings():
        device.publish(f"values/{time.time()}", "value", qos=2, retain=True)
        return queue_findings(server)

    assert until(findings, "the finding", deadline=120, pause=1) == {("no_consumers", "unread")}


@pytest.mark.extended
def test_a_policy_can_declare_messages_without_subscribers_to_be_normal(connect, server):
    server.api.put("policies/%2F/devices", pattern="^amq.topic$", definition={"discards": "expected"}, **{"apply-to": "exchanges"})
    publisher = connect()

    def unroutable():
        publisher.publish("a", qos=0)
        publisher.publish("a")
        with server.connect() as connection:
            connection.channel().basic_publish("amq.direct", "a", b"")
        return {it["object"]["name"] for it in server.api.get("findings") if it["code"] == "unroutable"}

    assert until(unroutable, "the finding", pause=0.5) == {"amq.direct"}
