"""Builds and converts `rabbitmq.conf` files, and finds the listeners that they open."""
import re
import subprocess

from support.mqtt import Mqtt
from support.node import binary

PLUGINS = "rabbitmq_management,rabbitmq_mqtt,rabbitmq_stomp"
LOOPBACK = "mqtt.listeners.tcp.default = 127.0.0.1:0\nstomp.listeners.tcp.1 = 127.0.0.1:0\n"


def convert(folder, content):
    (folder / "rabbitmq.conf").write_bytes(content if isinstance(content, bytes) else content.encode())
    result = subprocess.run([binary(), "convert-config", "rabbitmq.conf"], cwd=folder, capture_output=True, text=True, check=False)
    return result.returncode, result.stdout, result.stderr


def tls_keys(pair, authorities, verify="verify_peer"):
    options = {"cacertfile": authorities, "certfile": pair.certificate, "keyfile": pair.key, "verify": verify}
    return "listeners.ssl.default = 127.0.0.1:0\n" + "".join(f"ssl_options.{key} = {value}\n" for key, value in options.items())


def tls_port(server):
    return int(re.search(r"TLS on TCP/TCP6 port (\d+)", server.log())[1])


def ports(server):
    """The ports for MQTT and STOMP, by RabbitMQ's names for their protocols."""
    return {name: int(port) for name, port in re.findall(r"listening for (\S*(?:mqtt|stomp)\S*) on 127.0.0.1:(\d+)", server.log())}


def mqtt_reason(stream, **login):
    with Mqtt(stream) as client:
        return client.connect("device", **login).reason
