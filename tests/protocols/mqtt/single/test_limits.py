"""The features that are refused by name, the limits of sessions and retained messages, and alarms."""

import signal

import pytest

from protocols.mqtt.brokers import Broker
from protocols.mqtt.steps import drain_full_virtual_host, fill_session_before_delay_ends, is_closed_by, numbered, publish_all, queue_of
from support.mqtt import CONNACK, PINGRESP, PUBACK, PUBLISH, SUBACK, V311
from support.node import Nodes
from support.waiting import until

LIMITS = {"queue_messages": 10, "queue_bytes": "64 KiB", "retained_bytes": "1 MiB", "packet_size": "512 KiB", "in_flight": 4, "session_expiry": "1 h"}
TOMORROW = [("x-opt-delivery-delay", "86400000")]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Nodes(tmp_path_factory.mktemp("limited")) as nodes:
        yield nodes.make(kind=Broker, mqtt=LIMITS).start()


def check_explained(server, refusal, reason):
    """The refusal has this reason code, and a Reason String that is also in the log."""
    assert refusal.reason == reason
    server.logs(refusal.properties["reason_string"])


@pytest.mark.parametrize(
    ("client_id", "options", "reason"),
    [
        pytest.param("a", {"authentication_method": "SCRAM-SHA-256"}, 0x8C, id="enhanced_authentication"),
        pytest.param("ü" * 100 + "a", {}, 0x85, id="long_client_id-v5_3_1_3_8"),
        pytest.param("a", {"will": {"topic": "t" * 256}}, 0x90, id="long_will_topic"),
        pytest.param("a", {"will": {"topic": "$SYS/a"}}, 0x90, id="reserved_will_topic"),
    ],
)
def test_a_connect_is_refused_by_name(connect, server, client_id, options, reason):
    check_explained(server, connect.refused(client_id, **options), reason)


def test_large_wills_have_a_common_limit(connect, server):
    will = {"topic": "gone", "payload": "w" * 7000}
    first, *_ = [connect(f"large{number}", will=will) for number in range(40)]
    check_explained(server, connect.refused("late", will=will), 0x97)
    assert connect("small", will={"topic": "gone"}).ping() and connect("large1", will=will).ping()
    first.disconnect()
    assert connect("large0").ping() and connect("late", will=will).ping()


def test_the_longest_client_id_works_and_mqtt_3_refuses_a_longer_one(connect):
    client = connect.subscriber("t" * 255, client_id="ü" * 100, qos=2, stored=True, will={"topic": "will", "will_delay": 60})
    client.publish("t" * 255, "longest", qos=2)
    assert client.payloads() == [b"longest"]
    assert connect.refused("a" * 201, version=V311).reason == 2


@pytest.mark.parametrize("topic", ["t" * 256, "$SYS/a", "$share/group/a"], ids=["long", "system", "share"])
def test_a_topic_is_refused_by_name(connect, server, topic):
    client, old = connect(), connect(version=V311)
    client.send(client.encode.publish(topic))
    check_explained(server, client.expect(PUBACK), 0x90)
    assert is_closed_by(client, client.encode.publish(topic, qos=0)) and client.ending() == 0x90
    assert is_closed_by(old, old.encode.publish(topic)) and old.inbox == []


@pytest.mark.parametrize("text", ["t" * 256, "$share/" + "g" * 100 + "/" + "t" * 144], ids=["filter", "shared_queue"])
def test_a_long_filter_is_refused_by_name(connect, server, text):
    client = connect()
    client.send(client.encode.subscribe(text))
    check_explained(server, client.expect(SUBACK), 0x8F)
    assert connect(version=V311).subscribe(text, "short") == [0x80, 1]


def test_the_configured_limits_are_announced_and_apply(connect, name):
    client = connect.subscriber(name, stored=True, session_expiry=7200)
    assert client.connack.properties.items() >= {"session_expiry": 3600, "maximum_packet_size": 512 << 10}.items()
    publish_all(connect(), name, numbered(6))
    window = [client.expect(PUBLISH) for _ in range(4)]
    assert client.ping() and client.inbox == []
    assert [client.acknowledge(it).payload for it in window] + client.payloads() == numbered(6)


def test_a_packet_may_have_exactly_the_maximum_size(connect, name):
    client = connect()
    room = (512 << 10) - (4 + 2 + len(name) + 2 + 1)
    assert client.publish(name, bytes(room)) == 0x10
    assert is_closed_by(client, client.encode.publish(name, bytes(room + 1))) and client.ending() == 0x95


def test_the_session_of_an_mqtt_3_client_expires_after_the_configured_time(start, connect):
    node = start(mqtt={"session_expiry": "1 s"})
    client = connect.subscriber("a", "$share/group/a", client_id="a", to=node, version=V311, stored=True)
    assert node.has_queue(queue_of("a")) and node.has_queue("mqtt-share/group/a")
    client.disconnect()
    until(lambda: not node.has_queue(queue_of("a")) and not node.has_queue("mqtt-share/group/a"), "the deletion of both queues", pause=0.1)


@pytest.mark.parametrize(("size", "kept"), [(0, 10), (20_000, 3)], ids=["messages", "bytes"])
def test_a_full_session_drops_its_oldest_messages_and_accounts_for_them(connect, server, name, size, kept):
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    assert set(publish_all(connect(), name, numbered(15, size))) == {0}
    until(lambda: server.discards(queue_of(name), "length_limit") == 15 - kept, "the account of the drops")
    client = connect(name, stored=True)
    # The marker of `payloads` would displace a message from the full queue.
    assert [client.receive().payload for _ in range(kept)] + client.payloads() == numbered(15, size)[-kept:]


@pytest.mark.extended
def test_the_drops_of_a_session_are_a_finding(connect, server, name):
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    publisher = connect()

    def is_reported():
        publish_all(publisher, name, numbered(11))
        return ("limit_drops", queue_of(name)) in [(it["code"], it["object"]["name"]) for it in server.api.get("findings")]

    until(is_reported, "the finding", pause=0.2)


def test_a_policy_changes_the_limit_and_refuses_publishes_instead(connect, server, name):
    server.api.put(f"policies/%2F/{name}", pattern=f"^mqtt-subscription-{name}", definition={"max-length": 12, "overflow": "reject-publish"})
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    assert publish_all(connect(), name, numbered(14)) == [0] * 12 + [0x97] * 2
    for stored in (False, True):
        assert connect(stored=stored).publish(name, qos=2) == 0x97
    old = connect(version=V311)
    assert is_closed_by(old, old.encode.publish(name)) and old.inbox == []
    client = connect(name, stored=True)
    assert [client.receive().payload for _ in range(12)] == numbered(12)
    assert server.discards(queue_of(name), "length_limit") == 0


@pytest.mark.parametrize(("qos", "stored"), [(1, False), (2, True)])
def test_a_policy_limits_the_delayed_messages(start, connect, qos, stored):
    node = start()
    node.api.put("operator-policies/%2F/cap", pattern="", definition={"max-delayed": 2})
    connect.subscriber("session", "$share/group/shared", to=node, stored=True).disconnect()
    client = connect(to=node, stored=stored)
    for topic in ("session", "shared"):
        assert [client.publish(topic, "later", qos=qos, user_properties=TOMORROW) for _ in range(3)] == [0, 0, 0x97]
        assert client.publish(topic, "now", qos=qos) == 0
    assert client.publish("retained", "later", retain=True, user_properties=TOMORROW) == 0
    node.api.accepted("PATCH", "queues/%2F/amq.mqtt.inbox", {"arguments": {"x-max-delayed": 1}})
    assert client.publish("retained", "later", qos=qos, retain=True, user_properties=TOMORROW) == 0x97
    assert client.publish("retained", "now", qos=qos, retain=True) < 0x80


def test_a_delayed_retained_message_reaches_a_full_session(connect, server):
    fill_session_before_delay_ends(connect, [server])


def test_a_session_with_qos_2_drains_a_full_virtual_host(connect, server):
    drain_full_virtual_host(connect, [server])


def test_a_policy_can_dead_letter_the_drops(connect, server, name):
    server.api.put(f"queues/%2F/{name}", durable=True)
    definition = {"dead-letter-exchange": "", "dead-letter-routing-key": name}
    server.api.put(f"policies/%2F/{name}", pattern=f"^{queue_of(name)}$", definition=definition)
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    publish_all(connect(), name, numbered(12))
    until(lambda: server.queue(name)["messages"] == 2, "the dead letters")


def test_a_message_above_the_clients_packet_size_counts_as_rejected(connect, server, name):
    client = connect.subscriber(name, client_id=name, stored=True, maximum_packet_size=100)
    client.publish(name, bytes(100))
    until(lambda: server.discards(queue_of(name), "rejected") == 1, "the account of the message")


def test_the_limit_of_retained_bytes_refuses_only_further_topics(connect, name):
    client, value = connect(), bytes(300_000)
    assert [client.publish(f"{name}/{it}", value, retain=True) for it in "abcd"] == [0x10, 0x10, 0x10, 0x97]
    assert client.publish(f"{name}/a", "new".ljust(len(value)), retain=True) == 0x10
    assert connect.subscriber(f"{name}/a").receive().payload.startswith(b"new")
    assert connect.subscriber(f"{name}/d").payloads() == []
    assert client.publish(f"{name}/b", retain=True) == 0x10
    assert client.publish(f"{name}/d", value, retain=True) < 0x80


@pytest.mark.parametrize(("qos", "stored"), [(1, False), (2, True)])
def test_the_limit_of_retained_bytes_also_bounds_the_delayed_ones(start, connect, qos, stored):
    client = connect(to=start(mqtt={"retained_bytes": "64 KiB"}), stored=stored)
    assert [client.publish("a", bytes(20_000), qos=qos, retain=True, user_properties=TOMORROW) for _ in range(4)] == [0, 0, 0, 0x97]
    assert client.publish("a", bytes(20_000), qos=qos, retain=True) < 0x80


@pytest.mark.parametrize("restarts", [False, True])
def test_expired_retained_messages_free_their_space(start, connect, restarts):
    node = start(mqtt={"retained_bytes": "4 KiB"})
    client = connect(to=node)
    client.publish("configuration", "for ever", retain=True)
    assert client.publish("camera/1", bytes(3000), retain=True, message_expiry=1) == 0x10
    if restarts:
        node.restart(signal.SIGKILL)
    until(lambda: node.queue("amq.mqtt.retained")["messages"] == 1, "the expiry")
    assert connect(to=node).publish("camera/2", bytes(3000), retain=True) == 0x10


def test_a_will_that_cannot_be_retained_is_delivered_and_logged(start, connect):
    node = start(mqtt={"retained_bytes": "4 KiB"})
    watcher = connect.subscriber("will", to=node)
    watcher.publish("full", bytes(3000), retain=True)
    connect(to=node, will={"topic": "will", "payload": bytes(3000), "retain": True}).close()
    assert watcher.receive().payload == bytes(3000)
    assert node.logs("the will is only sent to current subscribers", "mqtt.retained_bytes")


def test_an_alarm_stops_publishers_and_keeps_their_connections_alive(start, connect):
    node = start(memory={"stop_publishers_above": "2 MiB", "spill_transient": False})
    subscriber, channel = connect.subscriber("a", to=node), node.channel(confirms=False)
    connect(to=node).publish("a", "before")
    channel.queue_declare("large")
    channel.basic_publish("", "large", bytes(3 << 20))
    until(lambda: node.api.request("GET", "health/checks/alarms")[1].get("alarms"), "the alarm")
    publisher = connect.dial(node)
    publisher.send(publisher.encode.connect("publisher", keep_alive=1), publisher.encode.publish("a", "first"))
    assert publisher.expect(CONNACK).reason == 0
    # Without a request, and for longer than the keep-alive timeout.
    publisher.expect(PINGRESP)
    publisher.send(publisher.encode.publish("a", "second", id=2))
    for _ in range(4):
        publisher.expect(PINGRESP)
    assert 2 not in [it.id for it in publisher.inbox]
    assert subscriber.receive().payload == b"before" and subscriber.ping()
    node.api.delete("queues/%2F/large")
    assert publisher.expect(PUBACK, id=2).reason == 0
    assert subscriber.payloads() == [b"first", b"second"]


def test_a_stored_session_ends_an_alarm_from_behind_its_own_publishes(start, connect):
    node = start(memory={"stop_publishers_above": "2 MiB", "spill_transient": False})
    watcher, channel = connect.subscriber("report/#", to=node), node.channel(confirms=False)
    device = connect("device", to=node, stored=True)
    device.subscribe("command")
    connect(to=node).publish("command", "first")
    channel.queue_declare("large")
    channel.basic_publish("", "large", bytes(3 << 20))
    until(lambda: node.api.request("GET", "health/checks/alarms")[1].get("alarms"), "the alarm")
    command = device.expect(PUBLISH)
    reports = [device.encode.publish(f"report/{id}", bytes(9000), id=id) for id in (1, 2, 3, 4)]
    device.send(*reports, device.encode.ack(PUBACK, command.id))
    until(lambda: node.queue(queue_of("device"))["messages"] == 0, "the acknowledgement has been read")
    node.api.delete("queues/%2F/large")
    assert device.ending() == 0x89
    connect("device", to=node, stored=True).send(*reports[2:])
    assert [watcher.receive().topic for _ in reports] == [f"report/{id}" for id in (1, 2, 3, 4)]
