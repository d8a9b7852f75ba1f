"""The order of retained and live messages, and the deadlines of wills and sessions."""

import signal
import time

import pytest

from protocols.mqtt.steps import numbered, publish_all, queue_of
from support.mqtt import PUBLISH, PUBREC
from support.node import after
from support.waiting import until


def test_a_retained_value_follows_the_backlog(connect, name):
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    publish_all(connect(), name, numbered(600), retain=True)
    assert connect.subscriber(name, client_id=name, stored=True).payloads() == [*numbered(600), b"599"]


def test_a_retained_value_does_not_wait_for_a_backlog_that_was_purged(connect, broker, name):
    client = connect.subscriber(name, client_id=name, stored=True, receive_maximum=1)
    publish_all(connect(), name, numbered(5), retain=True)
    client.subscribe(name)
    broker.api.delete(f"queues/%2F/{queue_of(name)}/contents")
    assert [client.receive().payload for _ in range(2)] == [b"0", b"4"]


@pytest.mark.long
@pytest.mark.parametrize("qos", [0, 1])
def test_a_client_that_leaves_without_waiting_loses_no_message_and_causes_no_will(connect, name, qos):
    watcher = connect.subscriber(name)
    for _ in range(10):
        client = connect(f"device-{name}", will={"topic": name, "payload": "will"})
        for id in range(1, 5):
            client.send(client.encode.publish(name, str(id), qos, retain=id % 2 == 1, id=id))
        client.send(client.encode.disconnect())
        client.close()
    connect(f"device-{name}")
    assert watcher.payloads() == [b"1", b"2", b"3", b"4"] * 10


def test_a_packet_id_is_not_stored_before_a_full_store_has_decided(connect, start):
    node = start(mqtt={"retained_bytes": "1 MiB"})
    client = connect("device", to=node, stored=True)
    assert client.publish("first", bytes(900_000), retain=True) < 0x80
    assert client.publish("second", bytes(200_000), qos=2, retain=True) == 0x97
    assert not node.has_queue("mqtt-subscription-deviceqos2"), "after a crash, a stored id would turn the refusal into a success"
    client.send(client.encode.publish("third", "fits", 2, retain=True, id=77))
    assert client.expect(PUBREC).reason < 0x80
    assert connect("device", to=node, stored=True).release(77) == 0


def test_the_queues_of_the_owner_cannot_be_paused(connect, broker, name):
    connect(will={"topic": name})
    assert "the state of a protocol" in str(broker.api.request("PUT", "queues/%2F/amq.mqtt.inbox/pause"))
    assert connect(will={"topic": name}).ping()


def test_a_delayed_message_is_retained_when_it_is_due(connect, name):
    client = connect.subscriber(name)
    client.publish(name, "tomorrow", retain=True, user_properties=[("x-opt-delivery-delay", "86400000")])
    assert connect.subscriber(name).payloads() == []
    client.publish(name, "soon", retain=True, user_properties=[("x-opt-delivery-delay", "300")])
    client.publish(name, "now", retain=True)
    live = [client.receive().payload for _ in range(2)]
    assert connect.subscriber(name).payloads() == live[-1:]


def test_a_stored_session_gets_the_retained_messages_that_it_has_not_acknowledged(connect, name):
    connect().publish(name, "stop", retain=True)
    connect.subscriber(name, client_id=name, stored=True).expect(PUBLISH)
    assert [(it.payload, it.retain) for it in connect(name, stored=True).drain()] == [(b"stop", True)]


def test_a_delayed_will_keeps_its_expiry(connect, name):
    watcher = connect.subscriber(name)
    connect(stored=True, will={"topic": name, "retain": True, "will_delay": 1, "message_expiry": 1000}).close()
    assert 900 < watcher.receive().properties["message_expiry"] <= 1000
    assert 900 < connect.subscriber(name).receive().properties["message_expiry"] <= 1000


def test_a_shorter_interval_in_disconnect_shortens_the_delay_of_the_will(connect, name):
    watcher = connect.subscriber(name)
    connect(stored=True, will={"topic": name, "will_delay": 3000}).disconnect(0x04, session_expiry=1)
    assert watcher.receive().payload == b"gone"


@pytest.mark.long
def test_a_restart_does_not_begin_the_intervals_again(start, connect):
    node = start()
    connect("late", to=node, stored=True, session_expiry=10, will={"topic": "late", "retain": True, "will_delay": 10}).disconnect(0x04)
    after(time.time() + 9)
    restarted = time.monotonic()
    node.restart(signal.SIGKILL)
    assert connect.subscriber("late", to=node).receive().payload == b"gone"
    until(lambda: not node.has_queue(queue_of("late")), "the end of the session")
    assert time.monotonic() - restarted < 10


def test_a_will_needs_no_queue_and_leaves_no_audit_line(start, connect):
    node = start(limits={"queues": 1})
    for _ in range(2):
        connect("device", to=node, stored=True, will={"topic": "status", "retain": True}).disconnect(0x04)
    assert node.queue("amq.mqtt.retained") and node.lines("queue purged") + node.lines("queue deleted") == []


def test_a_refused_retained_message_with_qos_2_frees_its_packet_id(start, connect):
    node = start(mqtt={"retained_bytes": "4 KiB"})
    assert connect("a", to=node, stored=True).publish("a", bytes(5000), qos=2, id=7, retain=True) == 0x97
    connect("a", to=node, stored=True).publish("a", "small", qos=2, id=7, retain=True)
    assert connect.subscriber("a", to=node).payloads() == [b"small"]


@pytest.mark.parametrize("queue", ["inbox", "sessions", "retained"])
def test_a_deleted_queue_of_the_owner_is_created_again(start, connect, queue):
    node = start()
    connect(to=node).publish("a", "old", retain=True)
    node.api.delete(f"queues/%2F/amq.mqtt.{queue}")
    connect(to=node, stored=True).publish("a", "new", retain=True)
    assert connect.subscriber("a", to=node).payloads() == [b"new"]
