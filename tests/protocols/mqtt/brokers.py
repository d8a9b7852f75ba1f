"""The servers of the MQTT tests. Each has an `mqtt_port` on loopback, which stays the same across restarts."""

import getpass
import json
import subprocess
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote

from cluster.members import Member, free_address
from support import provided
from support.certificates import files
from support.client import Client
from support.node import Node
from support.waiting import until


def port_of(address):
    return int(address.rpartition(":")[2])


class Broker(Node):
    """Fairlead with an MQTT listener. The keywords are sections of its configuration. With an `authority`, it has a `tls_port` for MQTT."""

    def __init__(self, folder, authority=None, **sections):
        address, secure = free_address(), free_address()
        self.mqtt_port, self.tls_port, self.api = port_of(address), port_of(secure), Client(self)
        settings = {"journal": {"segment_size": "8 MiB"}, "timeouts": {"drain": "1 s"}, "listeners": {"mqtt": address}}
        if authority:
            addresses = {"mqtt": secure, "amqp": "127.0.0.1:0", "http": "127.0.0.1:0"}
            settings["tls"] = {**files(authority.server()), **addresses, "client_authorities": authority.file}
        for section, keys in sections.items():
            settings[section] = {**settings.get(section, {}), **keys}
        super().__init__(folder, json.dumps(settings, default=str))

    def lines(self, *words):
        """The log lines that contain all of these words."""
        return [line for line in self.log().splitlines() if all(word in line for word in words)]

    def logs(self, *words):
        return until(lambda: self.lines(*words), f"a log line with {words}", pause=0.05)

    def connection(self, client_id):
        """The connection with this client id, as the API shows it."""

        def find():
            return [it for it in self.api.get("connections") if it["client_properties"].get("client_id") == client_id]

        return until(find, f"the connection of {client_id}")[0]

    def discards(self, queue, reason):
        return self.api.get(f"discards/%2F?queue={quote(queue, safe='')}")["reasons"][reason]

    def has_queue(self, name):
        return self.api.request("GET", f"queues/%2F/{quote(name, safe='')}")[0] == 200


class ClusterNode(Member):
    def __init__(self, folder, section):
        super().__init__(folder, section)
        self.settings["listeners"] = {"mqtt": (address := free_address())}
        self.mqtt_port = port_of(address)


def mosquitto_program(name):
    return Path(provided("MOSQUITTO")) / "environment" / ("sbin" if name == "mosquitto" else "bin") / name


@contextmanager
def running_mosquitto(folder, more=""):
    """Mosquitto with the user `guest`, and `more` lines of configuration."""
    port, passwords, settings, log = port_of(free_address()), folder / "passwords", folder / "mosquitto.conf", folder / "log"
    subprocess.run([mosquitto_program("mosquitto_passwd"), "-c", "-b", passwords, "guest", "guest"], check=True)
    # Without `user`, a server that root starts changes its user and cannot read the passwords.
    settings.write_text(f"listener {port} 127.0.0.1\npassword_file {passwords}\nuser {getpass.getuser()}\nset_tcp_nodelay true\n{more}")
    with log.open("w") as output, subprocess.Popen([mosquitto_program("mosquitto"), "-c", settings], stderr=output) as process:
        try:
            until(lambda: " running" in log.read_text(), "the start of Mosquitto")
            yield SimpleNamespace(mqtt_port=port)
        finally:
            process.kill()
