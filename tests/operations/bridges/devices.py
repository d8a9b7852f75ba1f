"""MQTT devices for the tests of migrations, and a scenario that runs with Fairlead and with RabbitMQ as the old broker."""
from contextlib import contextmanager

from operations.bridges.migration import api_of, begin, compared, migrate, names
from support.mqtt import Mqtt

SESSION = "mqtt-subscription-dqos1"


@contextmanager
def device(node, name="", **options):
    with Mqtt(getattr(node, "mqtt_port", node.port)) as client:
        assert client.connect(name, stored=bool(name), **options).reason == 0
        yield client
        client.disconnect()


def retain(node, **values):
    with device(node) as client:
        for name, value in values.items():
            assert client.publish(f"config/{name}", value, retain=True, user_properties=[("unit", "s")]) < 0x80


def publish_mqtt(node, topic, payload, **options):
    with device(node) as client:
        assert client.publish(topic, payload, **options) == 0


def check_changed_subscriptions(here, old):
    for name in ["moved", "raised", "reduced", "unchanged"]:
        with device(old, name) as client:
            client.subscribe("a", qos=int(name != "raised"))
    begin(here, old, *api_of(old))
    for node, name, topic in [(old, "moved", "b"), (old, "raised", "a"), (here, "moved", "c")]:
        with device(node, name) as client:
            client.subscribe(topic)
    for node, name in [(old, "reduced"), (here, "unchanged")]:
        with device(node, name) as client:
            client.unsubscribe("a")
    differences = [f"bindings:mqtt-subscription-{name}qos1" for name in ["moved", "raised", "reduced"]]
    assert names(compared(here, old, "--check", code=3)) == differences
    migrate(here, "--from", old.url(), *api_of(old))
    assert names(compared(here, old, "--check", code=3)) == differences[:1]
    with device(here, "moved") as client:
        client.subscribe("b")
    compared(here, old, "--finish")
    publish_mqtt(here, "a", "x")
    for name, expected in [("raised", [1]), ("reduced", [])]:
        with device(here, name) as client:
            assert [it.qos for it in client.drain()] == expected
