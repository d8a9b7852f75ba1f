"""A client is local only if both addresses of its connection are loopback addresses.

The broker runs in a network namespace, like a pod. The clients reach it through a proxy that connects from 127.0.0.6, like
Istio's sidecar.
"""

import fcntl
import select
import socket
import socketserver
import struct
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from types import SimpleNamespace

import pytest
import websocket
from paho.mqtt import MQTTException, publish
from proton import ConnectionException
from proton.utils import BlockingConnection

from cluster.network import OWN, inside
from operations.security.broker import PASSWORD
from operations.security.faces import DONE, Amqp010, Amqp091, outcome
from protocols.stomp.wire import Stomp
from support.client import Client
from support.node import Node
from support.waiting import TIMEOUT

SIDECAR, POD, LOOPBACK = "127.0.0.6", "192.0.2.1", "127.0.0.1"
SIOCSIFFLAGS, SIOCSIFADDR, IFF_UP = 0x8914, 0x8916, 1
SETTINGS = f"""
users:
  - {{name: guest, password: {PASSWORD}, tags: [administrator]}}
  - {{name: app, password: {PASSWORD}, tags: [management], permissions: [{{write: ".*"}}]}}
"""
ALL_WEBSOCKETS = "listeners: {websocket: all}\n"


class Pod(Node):
    """A broker on the default addresses of its own network namespace, which has the address POD beside loopback."""

    def __init__(self, folder, configuration):
        super().__init__(folder, SETTINGS + configuration)
        with inside(None), socket.socket() as control:
            self.namespace = open(OWN)
            fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
            fcntl.ioctl(control, SIOCSIFADDR, struct.pack("16sH2x4s16x", b"lo:pod", socket.AF_INET, socket.inet_aton(POD)))

    def spawn(self):
        with inside(self.namespace):
            self.launch([self.binary, "--data-dir", str(self.folder / "data"), "--config", str(self.configuration)])

    def close(self):
        with self.namespace:
            super().close()

    @contextmanager
    def sidecar(self, host):
        """The ports on this machine's loopback that lead from SIDECAR to `host` in the namespace."""
        with forwarded(self.namespace, (host, 5672)) as port, forwarded(self.namespace, (host, 15672)) as http_port:
            yield SimpleNamespace(port=port, http_port=http_port, http=f"http://{LOOPBACK}:{http_port}")


@contextmanager
def forwarded(namespace, target):
    def relay(client, *_):
        with inside(namespace):
            broker = socket.create_connection(target, TIMEOUT, (SIDECAR, 0))
        other = {client: broker, broker: client}
        with broker, suppress(ConnectionError):
            while (ready := select.select(other, [], [], TIMEOUT)[0]) and (data := ready[0].recv(65536)):
                other[ready[0]].sendall(data)

    with socketserver.ThreadingTCPServer((LOOPBACK, 0), relay) as server, ExitStack() as end:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        end.callback(server.shutdown)
        yield server.server_address[1]


def by_face(face):
    return lambda way, name: outcome(lambda: face(way, name).close()) == DONE


def by_amqp_1_0(way, name):
    login = {"user": name, "password": PASSWORD, "allowed_mechs": "PLAIN", "allow_insecure_mechs": True}
    try:
        BlockingConnection(f"{LOOPBACK}:{way.port}", timeout=TIMEOUT, **login).close()
    except ConnectionException:
        return False
    return True


def by_mqtt(port, name, transport):
    try:
        publish.single("topic", hostname=LOOPBACK, port=port, auth={"username": name, "password": PASSWORD}, transport=transport)
    except MQTTException:
        return False
    return True


def by_stomp(way, name):
    with socket.create_connection((LOOPBACK, way.port), TIMEOUT) as connection:
        return Stomp(connection).greet(headers={"login": name, "passcode": PASSWORD}).read().command == "CONNECTED"


LOGINS = {
    "AMQP 0-9-1": by_face(Amqp091),
    "AMQP 0-10": by_face(Amqp010),
    "AMQP 1.0": by_amqp_1_0,
    "MQTT": lambda way, name: by_mqtt(way.port, name, "tcp"),
    "STOMP": by_stomp,
    "WebSocket": lambda way, name: by_mqtt(way.http_port, name, "websockets"),
    "HTTP": lambda way, name: Client(way, f"{name}:{PASSWORD}").request("GET", "whoami")[0] == 200,
}


@pytest.mark.usefixtures("qpid_driver")
@pytest.mark.parametrize(("plain_without_tls", "admitted"), [("false", []), ("true", ["app"])])
def test_guest_and_unencrypted_passwords_need_two_loopback_addresses(make_node, plain_without_tls, admitted):
    pod = make_node(f"{ALL_WEBSOCKETS}authentication: {{plain_without_tls: {plain_without_tls}}}\n", kind=Pod).start()
    for host, expected in ((LOOPBACK, ["guest", "app"]), (POD, admitted)):
        with pod.sidecar(host) as way:
            found = {protocol: [name for name in ("guest", "app") if log_in(way, name)] for protocol, log_in in LOGINS.items()}
        assert found == dict.fromkeys(LOGINS, expected), host


def upgrade_status(way):
    try:
        with closing(websocket.create_connection(f"ws://{LOOPBACK}:{way.http_port}/ws", TIMEOUT, subprotocols=["mqtt"])) as connection:
            return connection.status
    except websocket.WebSocketBadStatusException as refusal:
        return refusal.status_code


def test_requests_without_a_login_and_websockets_need_two_loopback_addresses(make_node):
    pod = make_node("topology: {queues: [{name: orders}]}\n", kind=Pod).start()
    for host, expected in ((LOOPBACK, [200, 401, 101]), (POD, [401, 401, 403])):
        with pod.sidecar(host) as way:
            statuses = [Client(way, None).request(*request)[0] for request in (("GET", "queues"), ("DELETE", "queues/%2F/orders/contents"))]
            assert [*statuses, upgrade_status(way)] == expected, host
