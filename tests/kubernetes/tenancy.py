"""The teams that share a broker, and the resources with which one of them names the objects of another."""

import json
from types import SimpleNamespace

import pika

from kubernetes.broker import declared
from kubernetes.kube import Namespace
from support.client import Client
from support.publishing import PERSISTENT
from support.waiting import until

# Inside its pod, this is the broker itself.
SELF = "127.0.0.1:5672"
BACKTRACKING = r"(a*)*\1(?=b)"
LIMITS = {"maxBytes": "8Mi", "maxQueues": 200, "maxConnections": 100}


class Team(Namespace):
    """A namespace that uses the broker of another one. Its virtual host has the same name."""

    def __init__(self, name, broker):
        super().__init__(name)
        self.broker = broker

    def grant(self, **fields):
        return {"namespaces": [self.name], "vhosts": [self.name], "limits": LIMITS, **fields}

    def resource(self, kind, name, /, **spec):
        return declared(kind, name, **{"clusterRef": {"name": self.broker.name, "namespace": self.broker.namespace.name}, **spec})

    def send(self, resources, *command):
        return self.kubectl(*command, "-f", "-", text_in=json.dumps({"apiVersion": "v1", "kind": "List", "items": resources}))

    def until_reasons(self, resources, *reasons):
        """Waits until each resource has one of these reasons, and returns the messages."""
        ready = []

        def have_them():
            found = json.loads(self.send(resources, "get", "-o", "json"))
            current = [it for it in found.get("items", [found]) if it["status"]["observedGeneration"] == it["metadata"]["generation"]]
            ready[:] = [condition for it in current for condition in it["status"]["conditions"] if condition["type"] == "Ready"]
            return len(ready) == len(resources) and all(it["reason"] in reasons for it in ready)

        try:
            until(have_them, f"the reasons {reasons}", 120, pause=1)
        except AssertionError as late:
            raise AssertionError(f"{late}: {[(it['reason'], it['message']) for it in ready]}") from None
        return [it["message"] for it in ready]

    def declare(self, *resources, reasons=("Ready",)):
        self.send(resources, "apply")
        return self.until_reasons(resources, *reasons)

    def basics(self):
        """A user, and a queue whose name only this team has."""
        queue = self.resource("Queue", f"{self.name}-orders", vhost=self.name, deletionPolicy="Delete")
        return [self.resource("User", "app", tags=["management"]), queue]

    def channel(self, user="app", vhost=None, address=None):
        login = self.secret(f"{user}-binding")
        credentials = pika.PlainCredentials(login["username"], login["password"])
        address = address or self.broker.namespace.address(self.broker.name)
        parameters = pika.ConnectionParameters(address, 5672, vhost or login["virtual-host"], credentials, heartbeat=0)
        channel = pika.BlockingConnection(parameters).channel()
        channel.confirm_delivery()
        return channel

    def publish(self):
        channel = self.channel()
        channel.basic_publish("", f"{self.name}-orders", b"kept", PERSISTENT)
        channel.connection.close()

    def api(self):
        return api_of(self.broker, self.secret("app-binding"))


def api_of(broker, login=None):
    """A client of the HTTP API, by default with the operator's login."""
    login = login or broker.namespace.secret(f"{broker.name}-admin")
    return Client(SimpleNamespace(http=f"http://{broker.namespace.address(broker.name)}:15672"), f"{login['username']}:{login['password']}")


def bridge(vhost, source, target, **spec):
    return {"vhost": vhost, "from": source, "to": target, **spec}


def naming(name, vhost):
    """Kinds and specs that have `name` in every field which the broker resolves inside `vhost`."""
    bindings = [{"source": name, "routingKey": name, "arguments": {"name": name}}]
    queue = {"queue": name, "declare": True, "arguments": {"x-dead-letter-exchange": name}}
    rights = {"vhost": vhost, "write": name, "read": name}
    return [
        ("Exchange", {"vhost": vhost, "name": name, "type": "topic", "arguments": {"alternate-exchange": name}, "bindings": bindings}),
        ("Queue", {"vhost": vhost, "name": name, "arguments": queue["arguments"], "bindings": bindings, "updatePolicy": "Recreate"}),
        ("Policy", {"vhost": vhost, "name": name, "pattern": name, "definition": {"max-length": 0}}),
        ("User", {"permissions": [rights | {"configure": name}]}),
        ("User", {"topicPermissions": [rights | {"exchange": name}]}),
        ("Bridge", bridge(vhost, queue, {"exchange": name, "key": name}, name=name)),
        ("Bridge", bridge(vhost, {"exchange": name, "keys": [name]}, queue)),
    ]


def forbidden(own, other):
    """Kinds and specs that the tenant `own` may not have, each for a single reason."""
    mine, theirs = {"queue": f"{own}-orders"}, {"queue": f"{other}-orders"}
    login = {"secretName": "app-binding", "userKey": "username", "passwordKey": "password"}
    remote = {"urls": [f"amqp://{SELF}", f"amqps://127.0.0.1:5671/{other}"], "protocol": "1.0", "credentials": login}
    remote |= dict.fromkeys(("caSecretName", "certificateSecretName", "serverName"), other)
    ends = [theirs | {"vhost": other}, {"address": theirs["queue"], "remote": remote}]
    limits = dict.fromkeys(("maxBytes", "maxChannels", "maxConnections", "maxPublishRate", "maxQueues"), 1)
    return [
        *naming(theirs["queue"], other),
        *(("Vhost", {"name": name, "description": own, "defaultQueueType": "quorum", "limits": limits}) for name in (own, other)),
        *(("User", {"name": name}) for name in (f"{other}_app", "fairlead-operator", f"system:serviceaccount:{other}:default")),
        *(("User", {"tags": [tag]}) for tag in ("administrator", "monitoring", "impersonator", "policymaker", "management,administrator")),
        ("User", {"access": "All"}),
        ("Policy", {"vhost": own, "pattern": BACKTRACKING, "definition": {"max-length": 1}}),
        ("User", {"permissions": [{"vhost": own, "configure": BACKTRACKING}]}),
        ("User", {"topicPermissions": [{"vhost": own, "exchange": "amq.topic", "write": BACKTRACKING}]}),
        *(("Bridge", bridge(own, end, mine)) for end in ends),
        *(("Bridge", bridge(own, mine, end)) for end in ends),
        ("Bridge", bridge(own, theirs | {"remote": {"urls": [f"amqp://{SELF}"]}}, mine, trustUserId=True)),
    ]
