"""Neither foreign Secrets nor the large objects of one namespace can exhaust the operator's memory."""

import base64
import json

import pytest

from kubernetes.broker import Broker
from kubernetes.kube import Namespace
from kubernetes.nodes import working_sets
from kubernetes.tenancy import Team, api_of
from support.waiting import until

SECRETS = 200
# A Secret can have 1 MiB, its keys included.
BYTES = 1_000_000
MEGABYTE = 1_000_000


def test_an_operator_needs_less_than_40_megabytes_among_200_foreign_secrets(installation, measured):
    foreign = Namespace("foreign").make()
    value = base64.b64encode(b"x" * BYTES).decode()
    try:
        for number in range(SECRETS):
            name = f"foreign-{number}"
            secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": {"value": value}}
            foreign.kubectl("create", "-f", "-", text_in=json.dumps(secret))
        # Operators that find them at their start.
        installation.operator.kubectl("rollout", "restart", "deployment/fairlead-operator")
        installation.operator.kubectl("rollout", "status", "deployment/fairlead-operator", "--timeout=60s")
        until(installation.leader, "an operator that leads")
        pods = [pod["metadata"]["name"] for pod in installation.operator.list("pods", "pod-template-hash")]
        memory = until(lambda: (sets := working_sets(pods)) and len(sets) >= 2 and sets, "the memory of two operators")
    finally:
        foreign.delete("namespace", "foreign")
    measured(f"an operator's memory among {SECRETS} foreign Secrets of 1 MB", f"{max(memory) / MEGABYTE:.1f} MB")
    assert max(memory) < 40 * MEGABYTE


@pytest.mark.timeout(900)
def test_the_large_objects_of_one_tenant_affect_only_its_own_large_resources(installation, place, measured):
    broker = Broker(place)
    greedy, modest = teams = [Team(f"{place.name}-{name}", broker).make() for name in ("greedy", "modest")]
    broker.make(tenants=[team.grant() for team in teams])
    try:
        kept = greedy.resource("Queue", "kept", vhost=greedy.name, updatePolicy="Recreate", deletionPolicy="Delete")
        greedy.declare(kept)
        # Each spec needs 1.7 MiB. The default virtual host keeps those within the budget away from the broker.
        large = [greedy.resource("Queue", f"a{number}", arguments={"a": [{"a": 0}] * 3_000}) for number in range(100)]
        annotations, label = {"padding": "x" * 250_000}, {"fairlead.dev/cluster": broker.name}
        metadata = [{"name": f"padded-{number}", "annotations": annotations, "labels": label} for number in range(150)]
        padded = [greedy.resource("Queue", "") | {"metadata": it} for it in metadata]
        secrets = [{"apiVersion": "v1", "kind": "Secret", "metadata": it} for it in metadata]
        for objects in (large, padded, secrets):
            greedy.send(objects, "create", "--validate=false")
        messages = greedy.until_reasons(large, "NotAllowed", "InvalidSpec")
        assert sum("8 MiB of the operator's memory" in it for it in messages) == 96
        greedy.patch("flq", "kept", {"spec": {"arguments": large[0]["spec"]["arguments"]}})
        greedy.until_reasons([kept], "InvalidSpec")

        # A new leader receives everything in its first lists.
        installation.operator.kubectl("rollout", "restart", "deployment/fairlead-operator")
        installation.until_rolled_out()
        for team in teams:
            team.declare(team.resource("Queue", "small", vhost=team.name))
        bindings = [{"source": "amq.topic", "routingKey": f"key-{number}"} for number in range(100)]
        modest.declare(modest.resource("Queue", "large", vhost=modest.name, bindings=bindings))
        memory = until(lambda: working_sets([installation.leader()]), "the memory of the leader")[0]
        measured("an operator's memory with 170 MiB of specs and 75 MB of annotations", f"{memory / MEGABYTE:.1f} MB")
        pods = installation.operator.list("pods", "pod-template-hash")
        assert not any(it["restartCount"] for pod in pods for it in pod["status"]["containerStatuses"])

        greedy.kubectl("delete", "flq/kept")
        assert "a" not in api_of(broker).get(f"queues/{greedy.name}/kept")["arguments"]
        greedy.send(large[:-2], "delete")
        greedy.until_reasons(large[-2:], "NotAllowed")
    finally:
        for team in teams:
            team.delete("namespace", team.name)


def test_the_large_arguments_of_a_tenants_client_do_not_exhaust_the_operator(installation, place):
    def restarts():
        pods = installation.operator.list("pods", "pod-template-hash")
        return sum(it["restartCount"] for pod in pods for it in pod["status"]["containerStatuses"])

    broker = Broker(place)
    greedy, modest = teams = [Team(f"{place.name}-{name}", broker).make() for name in ("greedy", "modest")]
    broker.make(tenants=[team.grant() for team in teams])
    try:
        bindings = [{"source": "amq.topic", "routingKey": "k"}]
        for team in teams:
            queue = team.resource("Queue", "bound", vhost=team.name, bindings=bindings)
            team.declare(team.resource("User", "app"), team.resource("Exchange", "events", vhost=team.name), queue)
        before = restarts()
        # Each list has 1.6 MB of text, and would need 130 MB after parsing.
        channel, arguments = greedy.channel(), {"t": [{"a": 0}] * 1_900}
        for number in range(100):
            channel.exchange_declare(f"big-{number}", durable=True, arguments=arguments)
            channel.queue_declare(f"big-{number}", durable=True, arguments=arguments)
            channel.queue_bind("bound", "amq.topic", f"big-{number}", arguments=arguments)
        channel.connection.close()
        # Only the cached lists reveal these deletions.
        api, paths = api_of(broker), [f"exchanges/{modest.name}/events", f"queues/{modest.name}/bound"]
        for path in paths:
            api.delete(path)
        until(lambda: all(api.request("GET", path)[0] == 200 for path in paths), "the restored objects", 90, pause=1)
        greedy.declare(greedy.resource("Queue", "bound", vhost=greedy.name, bindings=[{"source": "amq.topic", "routingKey": "other"}]))
        assert restarts() == before
    finally:
        for team in teams:
            team.delete("namespace", team.name)
