"""The state of MQTT is neither a loss nor a backlog."""

import time

import pytest

from protocols.mqtt.steps import numbered, publish_all
from support.disks import hanging_disk
from support.metrics import by_label, finding_series, samples
from support.waiting import until


@pytest.fixture
def server(start):
    return start(mqtt={"queue_messages": 5})


def discards(server):
    return {reason: count for reason, count in server.api.get("discards")["reasons"].items() if count}


def test_retained_messages_and_wills_are_neither_lost_nor_a_backlog(connect, server):
    device = connect(client_id="device", stored=True, will={"topic": "gone"})
    # This message is lost, and leaves a cached route without queues for the others.
    device.publish("config/0", "lost", qos=0)
    for number in range(21):
        device.publish(f"config/{number // 3}", "kept", qos=number % 3, retain=True)
    overview = server.api.get("overview")
    assert (overview["queue_totals"]["messages"], overview["message_stats"]["drop_unroutable"]) == (0, 1)
    assert server.api.get("exchanges/%2F/amq.topic")["message_stats"]["drop_unroutable"] == 1
    assert samples(server, "messages_backlog") == [({}, 0)]
    device.disconnect()
    # The owner handles the end of the previous connection before it accepts this one.
    connect(client_id="device", stored=True)
    assert discards(server) == {"unroutable": 1}


def test_the_life_of_devices_causes_no_discard_and_no_finding(connect, server):
    watcher = connect.subscriber("state/#")
    connect(stored=True, will={"topic": "state/late", "will_delay": 3600}).close()
    connect(will={"topic": "unwatched", "retain": True}).close()
    connect(stored=True).publish("meter", "1", qos=2, retain=True)
    for stored in (False, True, True):
        device = connect(client_id="device", stored=stored, will={"topic": "state/device", "retain": True})
        device.publish("state/device", "on", qos=2, retain=True)
        device.close()
        assert [watcher.receive().payload for _ in range(2)] == [b"on", b"gone"]
    watcher.publish("unwatched", "", retain=True)
    # This finding shows that a round has seen the rest.
    server.api.put("queues/%2F/marker", arguments={"x-dead-letter-exchange": "missing"})
    assert until(lambda: finding_series(server), pause=0.2) == {("dead_letter_exchange", "marker")}
    assert discards(server) == {}
    assert by_label(server, "queue_messages_backlog", "queue") == {"marker": 0}
    assert [samples(server, f"messages_{it}") for it in ("backlog", "unacknowledged", "delayed")] == 3 * [[({}, 0)]]


def test_the_end_of_a_session_counts_its_ledger_as_deleted(connect, server):
    connect(client_id="meter", stored=True).publish("meter", "1", qos=2, retain=True)
    connect(client_id="meter")
    assert until(lambda: discards(server)) == {"queue_deleted": 1}


@pytest.mark.long
def test_commands_that_do_not_finish_are_a_finding(connect, server):
    device = connect()
    device.publish("state", "on", retain=True)
    until(lambda: by_label(server, "queue_messages_acknowledged_total", "queue")["amq.mqtt.inbox"], "the counter that shows progress")
    with hanging_disk(server):
        device.send(device.encode.publish("state", "off", retain=True))
        until(lambda: ("mqtt_stalled", "amq.mqtt.inbox") in finding_series(server), deadline=120, pause=1)
    until(lambda: not finding_series(server), pause=0.5)


def test_the_series_of_findings_name_no_client(connect, server):
    for name in ("one", "two"):
        connect.subscriber("news", client_id=name, stored=True).disconnect()
    publish_all(connect(), "news", numbered(20))
    assert until(lambda: finding_series(server), pause=0.2) == {("limit_drops", "mqtt-subscription-*")}


def test_a_session_shows_since_when_it_is_offline(connect, server):
    def since():
        return server.api.get("mqtt/sessions")[0]["offline_since"]

    device = connect(client_id="device", stored=True)
    assert since() is None
    before = time.time()
    device.disconnect()
    assert before - 1 < until(since) / 1000 < time.time() + 1
    connect(client_id="device", stored=True)
    assert since() is None


@pytest.mark.long
def test_a_contested_client_id_and_a_full_session_are_findings(connect, server):
    def findings():
        connect(client_id="twin", stored=True)
        publisher.publish("news", "x")
        found = {it["code"]: it for it in server.api.get("findings")}
        return len(found) == 2 and found

    for _ in range(2):
        sleeper = connect(client_id="sleeper", stored=True)
    sleeper.subscribe("news")
    sleeper.disconnect()
    publisher = connect()
    found = until(findings, pause=0.5)
    assert found["client_id_contested"]["object"]["name"] == "mqtt-subscription-twinqos1"
    assert "offline or slow" in found["limit_drops"]["action"]
