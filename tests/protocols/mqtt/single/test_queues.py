"""The queues behind sessions, shared subscriptions and retained messages, as operators and clients see them."""

import subprocess
import time

import pika
import pytest

from protocols.mqtt.steps import numbered, publish_all, queue_of
from support.mqtt import PUBACK, PUBCOMP, PUBLISH, PUBREL, V5, V311
from support.node import after, binary
from support.waiting import TIMEOUT, until


def queues_of(broker, client_id):
    return [it for it in broker.api.get("queues") if it["name"].startswith(f"mqtt-subscription-{client_id}")]


def test_a_temporary_session_has_an_exclusive_queue_from_its_first_subscription(connect, broker, name):
    client = connect(name)
    assert queues_of(broker, name) == []
    client.subscribe(name)
    (queue,) = queues_of(broker, name)
    assert queue["name"].startswith(f"mqtt-subscription-{name}qos0.") and queue["exclusive"] and not queue["durable"]
    client.close()
    until(lambda: queues_of(broker, name) == [], "the deletion of the queue")


def test_a_stored_session_has_a_durable_queue_with_a_binding_for_each_filter(connect, broker, name):
    client = connect(name, stored=True)
    assert broker.queue(queue_of(name))["durable"]
    client.subscribe(f"{name}/+/v1.0/#")
    client.subscribe(f"{name}/+/v1.0/#", qos=2, no_local=True, retain_handling=1, subscription_ids=5)
    (binding,) = broker.api.get(f"bindings/%2F/e/amq.topic/q/{queue_of(name)}")
    assert binding["routing_key"] == f"{name}.*.v1/0.#"
    options = {"qos": 2, "no-local": True, "retain-as-published": False, "retain-handling": 1, "id": 5}
    assert binding["arguments"]["x-mqtt-subscription-opts"] == options


def test_the_end_of_a_stored_session_deletes_all_its_queues(connect, broker, name):
    client = connect.subscriber(name, client_id=name, qos=2, stored=True, will={"topic": name, "will_delay": 60})
    client.publish(name, qos=2)
    client.receive()
    client.disconnect(session_expiry=0)
    until(lambda: queues_of(broker, name) == [], "the deletion of the queues")


def test_the_queues_of_rabbitmq_become_a_session(connect, broker, name):
    with broker.connect() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for qos in (0, 1):
            channel.queue_declare(queue := f"mqtt-subscription-{name}qos{qos}", durable=True, arguments={"x-expires": 86_400_000})
            channel.queue_bind(queue, "amq.topic", f"{name}.{qos}")
        channel.basic_publish("amq.topic", f"{name}.1", b"waiting", pika.BasicProperties(delivery_mode=2))
    client = connect(name, stored=True, version=V311)
    assert not client.connack.session_present, "a dot in a key is ambiguous, so the client must subscribe again"
    client.publish(f"{name}/0", "moved")
    assert [(it.payload, it.qos) for it in client.drain()] == [(b"waiting", 1), (b"moved", 0)]
    assert [it["name"] for it in queues_of(broker, name)] == [queue_of(name)]


def test_the_packet_id_of_an_expired_message_hides_no_later_one(connect, name):
    first, publisher = connect.subscriber(name, client_id=name, qos=2, stored=True), connect()
    publisher.publish(name, "expires", qos=2, message_expiry=1)
    remembered = first.expect(PUBLISH).id
    first.disconnect()
    after(time.time() + 1.1)
    # The packet ids repeat after this many messages.
    publisher.send(*[publisher.encode.publish(name, qos=0)] * 32_766)
    publisher.publish(name, "later", qos=2)
    second = connect(name, stored=True)
    while (packet := second.expect(PUBLISH, PUBREL)).qos == 0 and packet.kind == PUBLISH:
        pass
    assert (packet.kind, packet.id) == (PUBREL, remembered)
    second.send(second.encode.ack(PUBCOMP, remembered))
    assert [(it.id, it.payload) for it in second.drain()] == [(remembered, b"later")]


def test_exports_omit_sessions(connect, broker, name):
    connect.subscriber(name, client_id=name, qos=2, stored=True, will={"topic": name}).publish(name, qos=2)
    assert name not in str(broker.api.get("definitions"))


def test_an_offline_session_collects_messages_with_qos_0(connect, name):
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    publisher = connect()
    publisher.publish(name, "first", qos=0)
    publisher.publish(name, "second")
    assert [(it.payload, it.qos) for it in connect(name, stored=True).drain()] == [(b"first", 0), (b"second", 1)]


def test_overlapping_filters_give_one_copy(connect, name):
    client = connect.subscriber(f"{name}/+", f"{name}/#", f"{name}/a")
    client.publish(f"{name}/a", "once")
    assert client.payloads() == [b"once"]


def test_an_operator_can_discard_retained_messages(start, connect):
    node = start()
    connect(to=node).publish("a", "value", retain=True)
    until(lambda: node.queue("amq.mqtt.retained")["messages"] == 1, "the retained message")
    node.api.delete("queues/%2F/amq.mqtt.retained/contents")
    assert connect.subscriber("#", to=node).payloads() == []


def test_live_messages_follow_several_megabytes_of_retained_ones(connect, name):
    publisher, client = connect(), connect()
    for number in range(30):
        publisher.publish(f"{name}/{number}", "old".ljust(100_000), retain=True)
    assert client.subscribe(f"{name}/+") == [1]
    for number in range(30):
        publisher.publish(f"{name}/{number}", "new")
    assert [it[:3] for it in client.payloads()] == [b"old"] * 30 + [b"new"] * 30


@pytest.mark.parametrize("version", [V311, V5])
def test_an_offline_member_of_a_group_delays_no_message(connect, name):
    shared = f"$share/group/{name}"
    connect.subscriber(shared, client_id=name, stored=True).disconnect()
    present = connect.subscriber(shared)
    publish_all(connect(), name, numbered(20))
    assert [present.receive().payload for _ in range(20)] == numbered(20)


def test_a_group_keeps_messages_while_all_members_are_offline(connect, name):
    connect.subscriber(f"$share/group/{name}", client_id=name, stored=True).disconnect()
    assert publish_all(connect(), name, numbered(3)) == [0, 0, 0]
    client = connect(name, stored=True)
    assert [client.receive().payload for _ in range(3)] == numbered(3)


def test_an_unacknowledged_message_goes_to_another_member(connect, name):
    first = connect(stored=True)
    assert first.subscribe(f"$share/group/{name}", qos=2) == [1]
    connect().publish(name, "job", qos=2)
    assert first.expect(PUBLISH).qos == 1
    second = connect.subscriber(f"$share/group/{name}")
    first.close()
    assert second.receive().payload == b"job"


def test_a_shared_and_an_ordinary_subscription_each_get_a_copy(connect, name):
    client = connect()
    client.subscribe(name, subscription_ids=1)
    client.subscribe(f"$share/group/{name}", subscription_ids=2)
    client.publish(name)
    assert sorted(client.receive().properties["subscription_ids"] for _ in range(2)) == [[1], [2]]


@pytest.mark.parametrize(
    ("stored", "leave"),
    [
        pytest.param(True, lambda client, shared: client.unsubscribe(shared), id="unsubscribe"),
        pytest.param(True, lambda client, shared: client.disconnect(session_expiry=0), id="end_of_stored_session"),
        pytest.param(False, lambda client, shared: client.close(), id="lost_connection"),
    ],
)
def test_a_shared_queue_is_deleted_when_its_last_member_leaves(connect, broker, name, stored, leave):
    shared = f"$share/group/{name}/+"
    first, second = (connect.subscriber(shared, stored=stored) for _ in range(2))
    leave(first, shared)
    second.publish(f"{name}/a", "job")
    assert second.receive().payload == b"job" and broker.queue(f"mqtt-share/group/{name}/+")["durable"]
    leave(second, shared)
    until(lambda: not broker.has_queue(f"mqtt-share/group/{name}/+"), "the deletion of the shared queue")


def move(broker, *arguments):
    command = [binary(), "ctl", "--url", broker.http, "--user", "guest:guest", "queues", "move", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def test_a_move_into_a_session_fails_and_keeps_its_messages(connect, broker, name):
    connect(name, stored=True).disconnect()
    broker.api.put(f"queues/%2F/{name}", durable=True)
    broker.api.post("exchanges/%2F/amq.default/publish", routing_key=name, payload="kept")
    moved = move(broker, name, queue_of(name))
    assert moved.returncode != 0 and "reserved queue" in moved.stderr
    until(lambda: broker.queue(name)["messages_ready"] == 1, "the message in its source")


def test_dead_letters_return_to_their_session_with_their_routing_key(connect, broker, name):
    broker.api.put(f"queues/%2F/{name}", durable=True)
    broker.api.put(f"policies/%2F/{name}", pattern=f"^{queue_of(name)}$", definition={"dead-letter-exchange": "", "dead-letter-routing-key": name})
    client = connect.subscriber(f"{name}/+", client_id=name, stored=True)
    client.publish(f"{name}/a", "refused")
    client.send(client.encode.ack(PUBACK, client.expect(PUBLISH).id, 0x80))
    until(lambda: broker.queue(name)["messages_ready"] == 1, "the dead letter")
    assert move(broker, name, queue_of(name), "--keep-routing-key").returncode == 0
    assert [(it.topic, it.payload) for it in client.drain()] == [(f"{name}/a", b"refused")]
