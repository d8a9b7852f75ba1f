"""A broker in the cluster: its custom resource, its HTTP API as the operator's user, and clients that are not ours."""

import base64
import json
import ssl
import urllib.error
import urllib.parse
import urllib.request

import pika

from support.publishing import publish_confirmed

API = "fairlead.dev/v1alpha1"


def declared(kind, name, /, **spec):
    """An object of one of our kinds."""
    return {"apiVersion": API, "kind": kind, "metadata": {"name": name}, "spec": spec}


class Broker:
    """The BrokerCluster `name` of a namespace."""

    def __init__(self, namespace, name="broker"):
        self.namespace = namespace
        self.name = name

    def make(self, **spec):
        """Has the operator make it, and waits until it is ready."""
        self.apply(**spec).until_ready()
        return self

    def apply(self, **spec):
        """Writes its spec, without waiting."""
        self.namespace.apply(declared("BrokerCluster", self.name, **{"storage": {"size": "1Gi"}, **spec}))
        return self

    def change(self, **spec):
        """Merges fields into the spec."""
        self.namespace.patch("brokercluster", self.name, {"spec": spec})

    def resource(self):
        """Its BrokerCluster."""
        return self.namespace.get("brokercluster", self.name)

    def until_degraded(self, reason):
        """Waits until the operator reports this problem, and returns the message."""
        return self.namespace.until_degraded("brokercluster", self.name, reason)

    def until_healthy(self):
        """Waits until the operator reports no problem and has nothing left to do."""
        self.namespace.until_reason("brokercluster", self.name, "Ready")

    def until_ready(self):
        """Waits until the operator says that clients can use it."""
        self.namespace.until_condition("brokercluster", self.name, "Ready")

    def declare(self, kind, name, /, **spec):
        """Declares something on it, and waits until it is there."""
        self.namespace.apply(declared(kind, name, clusterRef={"name": self.name}, **spec))
        self.namespace.until_condition(kind, name, "Ready")

    def pod(self):
        """Its first pod."""
        return self.namespace.get("pod", f"{self.name}-0")

    def starts(self):
        """What changes whenever a broker is started anew: the pod, and how often its container was restarted."""
        pod = self.pod()
        return pod["metadata"]["uid"], [each["restartCount"] for each in pod["status"]["containerStatuses"]]

    def http(self, method, *path, query="", body=None):
        """Asks the HTTP API; returns the status and what came as JSON. Parts of the path may have any character."""
        login = self.namespace.secret(f"{self.name}-admin")
        url = f"http://{self.namespace.address(self.name)}:15672/api/"
        url += "/".join(urllib.parse.quote(part, safe="") for part in path) + query
        request = urllib.request.Request(url, method=method, data=None if body is None else json.dumps(body).encode())
        token = base64.b64encode(f"{login['username']}:{login['password']}".encode()).decode()
        request.add_header("Authorization", f"Basic {token}")
        request.add_header("Content-Type", "application/json")
        try:
            with urllib.request.urlopen(request, timeout=10) as answer:
                text = answer.read()
                return answer.status, json.loads(text) if text else None
        except urllib.error.HTTPError as refusal:
            text = refusal.read().decode(errors="replace")
            return refusal.code, text
        except (urllib.error.URLError, OSError) as fault:
            return 0, str(fault)

    def connect(self, user, **changes):
        """A connection as a User's Secret says, with `changes` to its keys."""
        return pika.BlockingConnection(self.parameters(user, **changes))

    def send(self, user, key, *bodies, **options):
        """Publishes with confirms on a new connection. `options` are those of `support.publishing.publish`."""
        with self.connect(user) as connection:
            publish_confirmed(connection, key, *bodies, **options)

    def parameters(self, user, **changes):
        """The parameters of such a connection."""
        login = self.namespace.secret(f"{user}-binding") | changes
        tls = None
        if login["port"] == "5671":
            tls = pika.SSLOptions(ssl.create_default_context(cadata=login["ca.crt"]), login["host"])
        credentials = pika.PlainCredentials(login["username"], login["password"])
        # The name in the Secret is one of the cluster's own DNS, which this process does not ask.
        return pika.ConnectionParameters(
            self.namespace.address(self.name),
            int(login["port"]),
            login.get("virtual-host", "/"),
            credentials,
            ssl_options=tls,
            socket_timeout=5,
            blocked_connection_timeout=30,
        )
