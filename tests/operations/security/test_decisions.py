"""Who may do what through each interface. `decisions.txt` has the table, and FAIRLEAD_SNAPSHOTS=write writes it again.

A changed cell changes the access of existing users, so it needs a line in the changelog.
"""

import http.client
import os
import re
import socket
from contextlib import closing
from pathlib import Path

import proton
from proton.utils import BlockingConnection

from operations.security.broker import ALL, PASSWORD, basic, bearer, user
from operations.security.faces import DONE, Amqp010, Amqp091, Qmf, outcome
from operations.security.issuers import EVERYTHING
from protocols.stomp.wire import Stomp
from support.mqtt import Closed, Mqtt
from support.waiting import TIMEOUT

TABLE = Path(__file__).with_name("decisions.txt")
# A QMF console, and the subscriber of a topic, need queues of their own.
OWN = "^(qmf|mqtt-|stomp-)"
USERS = [
    user("untagged", permissions=[ALL]),
    user("manager", tags=["management"], permissions=[ALL]),
    user("reader", tags=["management"], permissions=[{"configure": OWN, "write": OWN, "read": ".*"}]),
    user("writer", tags=["management"], permissions=[{"configure": OWN, "write": ".*", "read": OWN}]),
    user("neighbour", tags=["policymaker"], permissions=[{"vhost": "other", **ALL}]),
    user("monitor", tags=["monitoring"], permissions=[]),
    user("maker", tags=["policymaker"], permissions=[ALL]),
    user("root", tags=["administrator"], permissions=[]),
]
TOKENS = {"token": EVERYTHING + " fairlead.tag:management", "token-root": "fairlead.tag:administrator"}
SUBJECTS = ["remote", "local", "socket", *(it["name"] for it in USERS), *TOKENS]
# No request finds its object or has a valid body, so the order of the requests does not matter.
SEGMENTS = {"vhost": "%2F", "kind": "q", "object_kind": "queues", "limit": "max-channels", "unit": "days", "within": "1", "port": "1", "export": "1"}


class OverSocket(http.client.HTTPConnection):
    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(self.path)


def decide_request(broker, subject, secrets, method, path):
    if subject == "socket":
        connection = OverSocket("localhost", timeout=TIMEOUT)
        connection.path = str(broker.settings["management"]["socket"])
    else:
        connection = http.client.HTTPConnection("127.0.0.1", broker.http_port, timeout=TIMEOUT)
    without_login = {"remote": {"Via": "proxy"}, "local": {}, "socket": {}}
    headers = without_login[subject] if subject in without_login else bearer(secrets[subject]) if subject in TOKENS else basic(subject)
    with closing(connection):
        connection.request(method, path, None if method in ("GET", "DELETE") else b"[", headers)
        return {401: "login", 403: "no"}.get(connection.getresponse().status, "yes")


def by_face(face):
    def act(broker, name, secret, action):
        with closing(face(broker, name, secret)) as client:
            if action == "declare":
                client.declare_queue(f"made-{face.__name__}-{name}")
            elif action == "publish":
                client.publish("amq.topic", "key")
            elif action == "purge":
                client.purge("orders")
            else:
                client.subscribe("orders")

    return lambda *arguments: outcome(act, *arguments) == DONE


def by_amqp_1_0(broker, name, secret, action):
    options = {"user": name, "password": secret, "allowed_mechs": "PLAIN", "allow_insecure_mechs": True, "timeout": TIMEOUT}
    try:
        with closing(BlockingConnection(f"127.0.0.1:{broker.port}", **options)) as connection:
            if action == "publish":
                connection.create_sender("/exchanges/amq.topic/key").send(proton.Message("body"))
            else:
                connection.create_receiver("/queues/orders")
    except proton.ProtonException:
        return False
    return True


def by_mqtt(broker, name, secret, action):
    with Mqtt(broker.port) as client:
        try:
            if client.connect(f"{name}-{action}", user=name, password=secret).reason:
                return False
            return (client.publish("key") if action == "publish" else client.subscribe("key")[0]) < 0x80
        except Closed:
            return False


def by_stomp(broker, name, secret, action):
    with socket.create_connection(("127.0.0.1", broker.port), TIMEOUT) as stream:
        client = Stomp(stream).greet(headers={"login": name, "passcode": secret})
        if client.read().command != "CONNECTED":
            return False
        command, destination = ("SEND", "/topic/key") if action == "publish" else ("SUBSCRIBE", "/amq/queue/orders")
        return client.post(command, {"destination": destination, "id": "0", "receipt": "1"}).read().command == "RECEIPT"


INTERFACES = {
    "AMQP 0-9-1": (by_face(Amqp091), ["declare", "publish", "consume", "purge"]),
    "AMQP 0-10": (by_face(Amqp010), ["declare", "publish", "consume", "purge"]),
    "AMQP 1.0": (by_amqp_1_0, ["publish", "consume"]),
    "MQTT": (by_mqtt, ["publish", "consume"]),
    "STOMP": (by_stomp, ["publish", "consume"]),
    "QMF": (by_face(Qmf), ["declare", "purge"]),
}


def rows(broker, secrets):
    for interface, (is_allowed, actions) in INTERFACES.items():
        for action in actions:
            cells = [("yes" if is_allowed(broker, it, secrets[it], action) else "no") if it in secrets else "-" for it in SUBJECTS]
            yield cells, f"{interface} {action}"
    for template, operations in sorted(broker.admin("GET", "openapi.json")["paths"].items()):
        path = re.sub(r"{(\w+)}", lambda found: SEGMENTS.get(found[1], "absent"), template)
        for method in sorted(map(str.upper, operations)):
            yield [decide_request(broker, it, secrets, method, path) for it in SUBJECTS], f"{method} {template}"


def test_every_decision_is_as_recorded(start, qpid_driver, issuer, tmp_path):
    broker = start(users=USERS, token_issuers=[issuer.entry()], management={"socket": tmp_path / "socket"})
    broker.admin("PUT", "vhosts", "other")
    broker.admin("PUT", "queues", "/", "orders")
    # AMQP 1.0 does not accept a message that reaches no queue.
    broker.admin("POST", "bindings", "/", "e", "amq.topic", "q", "orders", routing_key="key")
    secrets = {it["name"]: PASSWORD for it in USERS} | {name: issuer.token(sub=name, scope=scope) for name, scope in TOKENS.items()}
    lines = [
        " ".join(cell.ljust(max(len(subject), 5)) for cell, subject in zip(cells, SUBJECTS, strict=True)) + f" {action}"
        for cells, action in [(SUBJECTS, "action"), *rows(broker, secrets)]
    ]
    if os.environ.get("FAIRLEAD_SNAPSHOTS") == "write":
        TABLE.write_text("\n".join(lines) + "\n")
    assert lines == TABLE.read_text().splitlines()
