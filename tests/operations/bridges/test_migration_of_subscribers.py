"""The losses of MQTT subscribers that no count shows. A migration prevents each of them, or warns of it."""

import pytest

from operations.bridges.devices import SESSION, device, publish_mqtt, retain
from operations.bridges.migration import api_of, begin, compared, counts, migrate
from support.mqtt import PUBLISH, PUBREC, PUBREL
from support.waiting import until

pytestmark = pytest.mark.long

SHARED, GROUP = "$share/g/t", "mqtt-share/g/t"


def subscribe(node, name, topic, **options):
    with device(node, name) as client:
        client.subscribe(topic, **options)


def check_copies_arrive(here, old, queue, name, topic):
    here.wait(f"migrate.queue.{queue}", state="finished")
    with device(here, name) as client, device(old) as publisher:
        client.subscribe(topic)
        until(lambda: publisher.publish("t", "copy") == 0, "the binding of the exchange bridge")
        assert client.receive().payload == b"copy"


def check_ended_session(here, old):
    subscribe(old, "d", "t")
    begin(here, old, *api_of(old))
    old.api.delete(f"queues/%2F/{SESSION}")
    check_copies_arrive(here, old, SESSION, "d", "t")


def test_a_session_that_ends_on_the_old_broker_gets_copies_until_it_is_bridged_again(here, there):
    check_ended_session(here, there)
    subscribe(there, "d", "t")
    publish_mqtt(there, "t", "again")
    until(lambda: "has messages and is not bridged" in migrate(here, "--finish", "--timeout=1", *api_of(there), code=3))
    migrate(here, "--from", there.url(), *api_of(there))
    assert counts(compared(here, there, "--finish"), "stored") == {SESSION: 1}


@pytest.mark.usefixtures("empty_rabbit")
def test_a_session_that_ends_on_rabbitmq_gets_copies(here, rabbit):
    check_ended_session(here, rabbit)


def test_a_shared_subscription_that_ends_on_the_old_broker_gets_copies(here, there):
    with device(there) as member:
        member.subscribe(SHARED)
        assert "ends on the old broker" in begin(here, there, *api_of(there))
    check_copies_arrive(here, there, GROUP, "", SHARED)
    compared(here, there, "--finish")


def test_an_offline_member_keeps_its_backlog_when_another_member_leaves(here, there):
    subscribe(there, "d", SHARED)
    publish_mqtt(there, "t", "old")
    assert "is deleted with its messages" not in begin(here, there, *api_of(there))
    compared(here, there, "--finish")
    with device(here) as visitor:
        visitor.subscribe(SHARED)
        visitor.expect(PUBLISH)
        visitor.unsubscribe(SHARED)
    publish_mqtt(here, "t", "new")
    with device(here, "d") as member:
        member.subscribe(SHARED)
        assert {member.receive().payload for _ in range(2)} == {b"old", b"new"}


def test_a_shared_queue_that_precedes_its_stored_members_gets_a_warning(here, there):
    subscribe(there, "d", SHARED)
    with device(here) as member:
        member.subscribe(SHARED)
        assert f'"{GROUP}" is deleted with its messages' in begin(here, there, *api_of(there))


def test_a_subscriber_must_forget_the_packet_ids_of_the_old_broker(here, there):
    subscribe(there, "d", "t", qos=2)
    assert "exchanges of QoS 2" in begin(here, there, *api_of(there))
    publish_mqtt(there, "t", "first", qos=2)
    with device(there, "d") as client:
        client.send(client.encode.ack(PUBREC, client.expect(PUBLISH).id))
        client.expect(PUBREL)
    publish_mqtt(there, "t", "second", qos=2)
    with device(here, "d") as client:
        assert not client.connack.session_present and client.receive().payload == b"second"


def test_a_return_forgets_the_packet_ids_that_a_publisher_has_released(here, there):
    subscribe(there, "d", "t")
    for name in ["moved", "returned", "stayed"]:
        with device(there, name) as client:
            client.send(client.encode.publish("t", name, qos=2, id=1))
            client.expect(PUBREC)
    assert "exchanges of QoS 2" in begin(here, there, *api_of(there))
    for name in ["moved", "returned"]:
        with device(here, name) as client:
            assert client.connack.session_present
            client.release(1)
    with device(there, "returned") as client:
        compared(here, there, "--abandon", "--from", there.url())
        client.ping()
    for name, payload in [("moved", "next"), ("stayed", "stayed")]:
        with device(there, name) as client:
            client.publish("t", payload, qos=2, id=1)
    with device(there, "d") as client:
        assert client.payloads() == [b"moved", b"returned", b"stayed", b"next"]


def test_stale_retained_values_and_reordered_properties_are_announced(here, there):
    retain(there, d="1")
    output = begin(here, there, *api_of(there))
    assert "retained values of the last copy" in output and "another order" in output
    assert output.count("warning:") == 2
    retain(there, d="2")
    with device(here) as client:
        client.subscribe("config/d")
        assert client.receive().payload == b"1"
        compared(here, there, "--finish")
        client.subscribe("config/d")
        assert client.receive().payload == b"2"


def test_another_mqtt_exchange_is_announced(broker, here):
    there = broker(mqtt={"exchange": "iot"})
    there.api.put("exchanges/%2F/iot", type="topic", durable=True)
    subscribe(there, "d", "t")
    assert 'use exchange "iot"' in begin(here, there, *api_of(there))


@pytest.mark.usefixtures("empty_rabbit")
def test_a_clean_session_of_rabbitmq_is_warned_of_dots_and_needs_no_bridge(here, rabbit):
    rabbit.declare("q")
    with device(rabbit) as client:
        client.subscribe("spBv1.0/#")
        client.subscribe("t", qos=0)
        output = begin(here, rabbit, *api_of(rabbit))
    assert "filters with a dot" in output and "is not bridged" not in output


def test_over_amqp_0_10_a_subscriber_of_amq_headers_gets_the_messages_of_a_fairlead(here, there):
    there.declare("work")
    assert "is not bridged" not in begin(here, there, *api_of(there), "--protocol", "0-10")
    here.declare("moved", "amq.headers")
    until(lambda: there.keys("amq.headers"), "the buffer's binding")
    there.send("k", "copy", exchange="amq.headers")
    assert here.bodies("moved", 1) == ["copy"]
