"""MQTT sessions and retained messages in a migration between two Fairleads."""

from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from operations.bridges.devices import SESSION, check_changed_subscriptions, device, publish_mqtt, retain
from operations.bridges.migration import api_of, begin, compared, migrate, names
from support.waiting import until


def retained(node):
    with device(node) as client:
        client.subscribe("config/#")
        messages = client.drain()
    assert all(it.retain and it.properties["user_properties"] == [("unit", "s")] for it in messages)
    return {it.topic.removeprefix("config/"): it.payload.decode() for it in messages}


@pytest.mark.long
def test_sessions_and_retained_messages_move_and_return(here, there):
    for name, topic in [("early", "fw/1.2/+"), ("late", "fw/1.2/+"), ("empty", "quiet/x"), ("member", "$share/g/fw/#")]:
        with device(there, name) as client:
            client.subscribe(topic, qos=2 if name == "early" else 1)
    publish_mqtt(there, "fw/1.2/cmd", "old", qos=2, response_topic="re/1.2", correlation_data=b"\xff")
    retain(there, same="1", changed_there="1", changed_here="1", cleared_there="1", cleared_here="1")
    assert all("MQTT" in line for line in begin(here, there, *api_of(there)).splitlines() if "warning" in line)
    assert retained(here) == retained(there)
    with device(here, "early") as client:
        assert not client.connack.session_present
        message = client.receive()
        assert (message.topic, message.qos, message.properties) == ("fw/1.2/cmd", 2, {"response_topic": "re/1.2", "correlation_data": b"\xff"})
        assert client.unsubscribe("fw/1.2/+") == [0]
    retain(here, changed_here="3", cleared_here="")
    retain(there, changed_there="2", changed_here="2", cleared_there="", added="2")
    compared(here, there, "--finish")
    assert retained(here) == {"same": "1", "changed_there": "2", "changed_here": "3", "added": "2"}
    for topic in ["fw/1.2/cmd", "quiet/x"]:
        publish_mqtt(here, topic, "new")
    for name, expected in [("early", []), ("late", [b"old", b"new"]), ("empty", [b"new"])]:
        with device(here, name) as client:
            assert client.connack.session_present and client.payloads() == expected
    with device(here, "member") as client:
        assert not client.connack.session_present
        client.subscribe("$share/g/fw/#")
        assert [client.receive().payload for _ in range(2)] == [b"old", b"new"]

    publish_mqtt(here, "quiet/x", "back")
    retain(here, only_here="4")
    abandon = ["--abandon", "--from", there.url()]
    assert names(compared(here, there, *abandon, code=3)) == ["retained:/"]
    retain(there, changed_here="3")
    assert "config.cleared_here" in str(compared(here, there, *abandon, code=3))
    retain(there, cleared_here="")
    compared(here, there, *abandon)
    assert retained(there)["only_here"] == "4"
    with device(there, "empty") as client:
        assert client.payloads() == [b"back"]


@pytest.mark.long
def test_subscriptions_that_change_on_the_old_broker_are_differences(here, there):
    check_changed_subscriptions(here, there)


@pytest.mark.long
def test_a_later_expiry_and_a_later_membership_are_differences(here, there):
    with device(there, "d", session_expiry=600) as client:
        client.subscribe("a")
    begin(here, there, *api_of(there))
    with device(there, "d") as client:
        client.subscribe("$share/g/b")
    assert {f"bindings:{SESSION}", f"queue:{SESSION}"} <= set(names(compared(here, there, "--check", code=3)))
    migrate(here, "--from", there.url(), *api_of(there))
    assert names(compared(here, there, "--check", code=3)) == [f"bindings:{SESSION}"]
    with device(here, "d") as client:
        client.subscribe("$share/g/b")
        client.subscribe("$share/h/c")
    compared(here, there, "--check")
    assert f"bindings:{SESSION}" in names(compared(here, there, "--abandon", "--from", there.url(), code=3))


@pytest.mark.long
def test_retained_messages_of_an_abandoned_migration_do_not_count_as_newer(here, there):
    retain(there, early="1", late="1", gone="1")
    begin(here, there, *api_of(there))
    retain(here, early="2", late="2")
    compared(here, there, "--abandon", "--from", there.url())
    retain(there, early="3", gone="")
    assert "2 retained messages differ" in begin(here, there, *api_of(there))
    assert names(compared(here, there, "--finish", code=3)) == ["retained:/"]
    retain(here, early="", gone="")
    retain(there, late="3")
    compared(here, there, "--finish")
    assert retained(here) == {"early": "3", "late": "3"}


@pytest.mark.long
def test_a_cleared_topic_stays_empty_while_another_differs(here, there):
    retain(here, differing="0")
    retain(there, differing="1", cleared="1")
    assert "config.differing" in begin(here, there, *api_of(there))
    retain(here, cleared="", differing="")
    compared(here, there, "--finish")
    assert retained(here) == {"differing": "1"}


@pytest.mark.long
def test_a_return_reports_a_topic_that_was_cleared_on_the_new_broker(here, there):
    retain(there, cleared="1")
    begin(here, there, *api_of(there))
    retain(here, cleared="")
    retain(there, later="1")
    abandon = ["--abandon", "--from", there.url()]
    assert names(compared(here, there, *abandon, code=3)) == ["retained:/"]
    retain(there, cleared="")
    compared(here, there, *abandon)
    assert retained(there) == {"later": "1"}


@pytest.mark.long
def test_a_second_migration_reports_the_topics_that_were_cleared_on_either_broker(here, there):
    retain(there, cleared_here="1")
    begin(here, there, *api_of(there))
    retain(here, cleared_there="1")
    compared(here, there, "--finish")
    retain(here, cleared_here="")
    retain(there, cleared_there="1")
    retain(there, cleared_there="", added="1")
    assert "2 retained messages differ" in begin(here, there, *api_of(there))
    assert names(compared(here, there, "--finish", code=3)) == ["retained:/"]
    assert retained(here) == {"cleared_there": "1", "added": "1"}
    retain(here, cleared_there="")
    retain(there, cleared_here="")
    compared(here, there, "--finish")


@pytest.mark.long
def test_retained_messages_that_do_not_fit_are_a_difference(broker, there):
    here = broker(mqtt={"retained_bytes": "1 KiB"})
    retain(there, small="1", large="x" * 2000)
    assert "config.large" in begin(here, there, *api_of(there))
    assert names(compared(here, there, "--finish", code=3)) == ["retained:/"]
    assert retained(here) == {"small": "1"}


def test_only_an_administrator_moves_the_state_of_devices(here, there):
    with device(there, "d") as client:
        client.subscribe("t")
    publish_mqtt(there, "t", "x")
    user = there.api.add_user("user")
    assert user.request("POST", "mqtt/retained/%2F", {"routing_key": "t", "payload": "x"})[0] in (401, 403)
    assert "empty" in there.api.refused(400, "POST", "mqtt/retained/%2F", routing_key="", payload="x")
    there.api.add_user("restricted", "administrator", read="^$")
    for login, queue in [("user:secret", SESSION), ("restricted:secret", SESSION), ("guest:guest", "amq.mqtt.sessions")]:
        name = login.partition(":")[0]
        here.bridge(name, {"remote": {"urls": [there.url(login)], "protocol": "1.0"}, "queue": queue}, {"queue": "in", "declare": True}, wait=None)
        here.wait(name, error="unauthorized-access", forwarded=0)


@pytest.mark.long
def test_a_moved_session_is_protected_before_its_client_connects(here, there):
    with device(there, "d") as client:
        client.subscribe("t")
    here.api.add_user("user")
    begin(here, there, *api_of(there))
    with pika.BlockingConnection(pika.URLParameters(here.url("user:secret"))) as connection:
        for attempt in [lambda it: it.basic_get(SESSION), lambda it: it.queue_bind(SESSION, "amq.fanout"), lambda it: it.queue_purge(SESSION)]:
            with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
                attempt(connection.channel())


def test_a_client_cannot_pass_its_queue_off_as_a_moved_shared_subscription(here):
    here.declare("mqtt-share/g/t", arguments={"x-mqtt-reserved": True, "x-dead-letter-exchange": "amq.fanout"})
    with device(here) as client:
        assert client.subscribe("$share/g/t") == [0x87]


@pytest.mark.long
def test_a_copy_never_replaces_the_value_that_a_client_sets_at_the_same_time(here):
    def copy(name):
        """Repeats the copy until the client's value refuses it."""
        body = {"routing_key": f"config.{name}", "payload": "old"}
        until(lambda: here.api.request("POST", "mqtt/retained/%2F", body)[0] == 409, "the conflict", pause=0)

    topics = [str(number) for number in range(200)]
    with ThreadPoolExecutor(1) as pool:
        for name in topics:
            copying = pool.submit(copy, name)
            retain(here, **{name: "new"})
            copying.result()
    assert retained(here) == dict.fromkeys(topics, "new")
