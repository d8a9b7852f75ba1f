"""Replays the requests of KEDA's RabbitMQ scaler, as of KEDA 2.21, for one trigger of a ScaledObject."""

import base64
import json
import math
import urllib.request
from typing import Any
from urllib.parse import quote_plus, urlsplit

import pika

from kubernetes.kube import Namespace
from support.waiting import TIMEOUT

# A trigger with any other parameter would make KEDA send requests that this module does not.
REPLAYED = {"protocol", "host", "vhostName", "username", "password", "queueName", "mode", "value", "useRegex", "excludeUnacknowledged"}


class Scaler:
    """`changes` override the trigger's metadata."""

    def __init__(self, namespace: Namespace, trigger: dict[str, Any], **changes: str) -> None:
        assert trigger["type"] == "rabbitmq"
        references = namespace.get("triggerauthentication", trigger["authenticationRef"]["name"])["spec"]["secretTargetRef"]
        secrets = {it["parameter"]: namespace.secret(it["name"])[it["key"]] for it in references}
        self.parameters = secrets | trigger["metadata"] | changes
        assert self.parameters.keys() <= REPLAYED
        self.url = urlsplit(self.parameters["host"])

    def metric(self, address: str) -> float:
        """The value that KEDA reports if the Service leads it to the pod with this address."""
        mode = self.parameters["mode"]
        if self.parameters["protocol"] == "amqp":
            assert mode == "QueueLength"
            return self._declare_passively(address)
        queues = self._get_queues(address)
        if mode == "MessageRate":
            # KEDA reads a missing field as 0.
            return sum(queue.get("message_stats", {}).get("publish_details", {}).get("rate", 0) for queue in queues)
        assert mode == "QueueLength"
        return sum(queue["messages_ready" if self.parameters.get("excludeUnacknowledged") == "true" else "messages"] for queue in queues)

    def replicas(self, address: str) -> int:
        """The number of pods that this trigger asks for."""
        return math.ceil(self.metric(address) / float(self.parameters["value"]))

    def _declare_passively(self, address: str) -> int:
        parameters = pika.URLParameters(self.parameters["host"])
        parameters.host = address
        with pika.BlockingConnection(parameters) as connection:
            return connection.channel().queue_declare(self.parameters["queueName"], passive=True, arguments={}).method.message_count

    def _get_queues(self, address: str) -> list[dict[str, Any]]:
        vhost, name = quote_plus(self.parameters["vhostName"]), quote_plus(self.parameters["queueName"])
        if self.parameters.get("useRegex") != "true":
            return [self._get(address, f"/api/queues/{vhost}/{name}")]
        page = self._get(address, f"/api/queues/{vhost}?page=1&use_regex=true&pagination=false&name={name}&page_size=100")
        assert page["page_count"] <= 1, "KEDA refuses a result with several pages"
        return page["items"]

    def _get(self, address: str, path: str) -> Any:
        login = base64.b64encode(f"{self.parameters['username']}:{self.parameters['password']}".encode()).decode()
        headers = {"Host": self.url.netloc, "Authorization": f"Basic {login}"}
        request = urllib.request.Request(f"{self.url.scheme}://{address}:{self.url.port}{path}", headers=headers)
        with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
            return json.load(response)
