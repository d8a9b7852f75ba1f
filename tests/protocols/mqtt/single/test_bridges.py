"""Bridges that Mosquitto opens to the broker."""

import pytest

from protocols.mqtt.brokers import running_mosquitto
from support.mqtt import V311
from support.waiting import until


def test_a_bridge_gets_the_retain_flag_and_none_of_its_own_messages(connect, name):
    state = f"$SYS/broker/connection/host.{name}/state"
    bridge = connect(version=V311, protocol=("MQTT", 0x80 | V311), will={"topic": state, "payload": "0", "retain": True})
    bridge.publish(name, "early", retain=True)
    bridge.subscribe(name)
    bridge.publish(name, "own")
    watcher = connect.subscriber(state)
    watcher.publish(name, "other", retain=True)
    message = bridge.receive()
    assert (message.payload, message.retain) == (b"other", True)
    bridge.close()
    assert watcher.receive().payload == b"0"


@pytest.mark.long
@pytest.mark.parametrize("setting", ["", "bridge_protocol_version mqttv50"])
def test_mosquitto_bridges_both_ways_without_a_loop(connect, broker, name, tmp_path, setting):
    lines = [f"connection {name}", f"address 127.0.0.1:{broker.mqtt_port}", f"topic {name}/# both 1", setting, ""]
    with running_mosquitto(tmp_path, "\n".join(lines)) as mosquitto:
        until(lambda: f"{name}/#" in str(broker.api.get("mqtt/sessions")), "the subscription of the bridge")
        clients = [connect.subscriber(f"{name}/a", to=it) for it in (broker, mosquitto)]
        for number, publisher in enumerate(clients * 3):
            publisher.publish(f"{name}/a", str(number), retain=True)
            assert [int(it.receive().payload) for it in clients] == [number] * 2
        assert [connect.subscriber(f"{name}/a", to=it).payloads() for it in (broker, mosquitto)] == [[b"5"]] * 2
