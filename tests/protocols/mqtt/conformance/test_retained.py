"""Retained messages, and the subscription options that concern them."""

from protocols.mqtt.conformance.statements import each_kind_of_session, statements, table
from support.mqtt import PUBCOMP, PUBLISH, PUBREL


def seen(client):
    return [(it.payload, it.retain) for it in client.drain()]


@each_kind_of_session
@statements("v31 v311_3_1_2_7 v311_3_3_1_5 v311_3_3_1_6 v311_3_3_1_7 v311_3_3_1_8 v5_3_3_1_5 v5_3_3_1_9")
def test_a_new_subscription_gets_the_last_retained_message_with_its_qos(connect, name, stored):
    watcher = connect.subscriber(name)
    for qos in (1, 0, 2):
        publisher = connect(stored=stored)
        publisher.publish(name, str(qos), qos, retain=True)
        publisher.disconnect()
        watcher.receive()
        for granted in (0, 2):
            found = connect.subscriber(name, qos=granted, stored=stored).drain()
            assert [(int(it.payload), it.qos, it.retain) for it in found] == [(qos, min(qos, granted), True)]


@table(
    "matches",
    [
        ("v311_3_3_1_6 v5_3_3_1_9", ("/#", ["", "/a", "/a.b", "/a/b", "/b/b"])),
        ("v311_3_3_1_6 v5_3_3_1_9", ("/+", ["/a", "/a.b"])),
        ("v311_3_3_1_6 v5_3_3_1_9", ("/+/b", ["/a/b", "/b/b"])),
        ("v311_3_3_1_6 v5_3_3_1_9", ("/a/#", ["/a", "/a/b"])),
    ],
)
def test_wildcards_find_retained_messages(connect, name, matches):
    publisher, (pattern, expected) = connect(), matches
    for suffix in ("", "/a", "/a.b", "/a/b", "/b/b", "x/a"):
        publisher.publish(name + suffix, "value", retain=True)
    assert sorted(it.topic for it in connect.subscriber(name + pattern).drain()) == [name + it for it in expected]


@statements("v31 v311_3_3_1_9 v311_3_3_1_10 v311_3_3_1_11 v5_3_3_1_6 v5_3_3_1_7 v5_3_3_1_12")
def test_an_empty_payload_is_delivered_and_removes_the_retained_message(connect, name):
    live, publisher = connect.subscriber(name), connect()
    for payload in ("value", "", ""):
        publisher.publish(name, payload, retain=True)
    assert seen(live) == [(b"value", False), (b"", False), (b"", False)]
    assert seen(connect.subscriber(name)) == []


@statements("v311_3_3_1_12 v5_3_3_1_8")
def test_other_messages_leave_the_retained_one_alone(connect, name):
    publisher = connect()
    for payload, retain in (("kept", True), ("passing", False), ("", False)):
        publisher.publish(name, payload, retain=retain)
    assert seen(connect.subscriber(name)) == [(b"kept", True)]


@each_kind_of_session
@table("handling", [("v311_3_8_4_3 v5_3_3_1_9 v5_3_8_4_4", (0, [1, 1])), ("v5_3_3_1_10", (1, [1, 0])), ("v5_3_3_1_11", (2, [0, 0]))])
def test_retain_handling_decides_about_the_first_and_a_repeated_subscribe(connect, name, stored, handling):
    client, (option, counts) = connect(stored=stored), handling
    client.publish(name, "value", retain=True)
    for count in counts:
        client.subscribe(name, retain_handling=option)
        assert seen(client) == [(b"value", True)] * count


@statements("v311_3_3_1_6 v5_3_3_1_9")
def test_a_resumed_session_does_not_get_retained_messages_again(connect, name):
    connect().publish(name, "value", retain=True)
    first = connect.subscriber(name, client_id=name, stored=True)
    assert seen(first) == [(b"value", True)]
    first.disconnect()
    assert seen(connect(name, stored=True)) == []


@statements("v311_4_3_3_1 v5_4_3_3_4")
def test_the_id_of_an_interrupted_retained_message_hides_no_later_one(connect, name):
    publisher = connect()
    publisher.publish(name, "old", qos=2, retain=True)
    first = connect.subscriber(name, client_id=name, qos=2, stored=True)
    sent = first.expect(PUBLISH)
    first.disconnect()
    second = connect(name, stored=True)
    # Fairlead releases the id, and repeats the message with another one.
    again = second.expect(PUBLISH, PUBREL)
    assert again.id == sent.id
    if again.kind == PUBLISH:
        second.acknowledge(again)
    else:
        second.send(second.encode.ack(PUBCOMP, sent.id))
        assert second.receive().payload == b"old"
    assert second.subscribe(name, qos=2) == [2] and second.payloads() == [b"old"]


@each_kind_of_session
@statements("v5_3_3_1_13")
def test_retain_as_published_keeps_the_flag(connect, name, stored):
    client = connect(stored=stored)
    client.subscribe(name, retain_as_published=True)
    for retain in (True, False):
        client.publish(name, "value", retain=retain)
    assert seen(client) == [(b"value", True), (b"value", False)]
