"""The state of MQTT is neither a loss nor a backlog."""

import pytest

from protocols.mqtt.steps import numbered, publish_all
from support.metrics import finding_series, samples
from support.waiting import until


@pytest.fixture
def server(start):
    return start(mqtt={"queue_messages": 5})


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
    queues = len(server.api.get("queues"))
    device.disconnect()
    until(lambda: len(server.api.get("queues")) < queues, "the end of the will")
    reasons = server.api.get("discards")["reasons"]
    assert (reasons["unroutable"], reasons["purged"]) == (1, 0)


def test_the_series_of_findings_name_no_client(connect, server):
    for name in ("one", "two"):
        connect.subscriber("news", client_id=name, stored=True).disconnect()
    publish_all(connect(), "news", numbered(20))
    assert until(lambda: finding_series(server), pause=0.2) == {("limit_drops", "mqtt-subscription-*")}
