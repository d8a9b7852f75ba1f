"""A wrong spec, a silent broker, a changed pod or large messages do not take a working broker away."""

import json
import re
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pika
import pytest

from kubernetes.broker import Broker, declared
from kubernetes.kube import Refused, run
from kubernetes.nodes import working_sets
from support import ROOT
from support.certificates import Authority
from support.waiting import seconds_until, until

RESTARTING = {"resources": {"limits": {"memory": "450Mi"}}}
WRONG = {
    "chanels": {"config": {"limits": {"chanels": 5}}, **RESTARTING},
    "no-such-image": {"image": "localhost/no-such-image:1", "imagePullPolicy": "Never"},
    "does not match": {"tls": {"secretName": "mismatch"}},
    "cannot be scheduled": {"placement": {"nodeSelector": {"no": "such"}}},
    "spec.config.cluster": {"config": {"cluster": {"name": "a"}}},
}


@pytest.mark.parametrize("words", WRONG)
def test_a_wrong_spec_does_not_restart_the_broker(broker, namespace, tmp_path, words):
    authority = Authority(tmp_path)
    pair = {"tls.crt": authority.server().certificate.read_text(), "tls.key": authority.server().key.read_text()}
    namespace.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "mismatch"}, "stringData": pair})
    before = broker.starts()
    namespace.apply(declared("BrokerCluster", "broker", storage={"size": "1Gi"}, **WRONG[words]))
    assert words in namespace.until_condition("brokercluster", "broker", "Degraded")["message"]
    broker.until_ready()
    broker.connect("app").close()
    broker.make()
    namespace.until_condition("brokercluster", "broker", "Degraded", "False")
    until(lambda: not namespace.get("pod", "broker-check"), "the end of the check")
    assert broker.starts() == before


def test_six_users_with_120_mb_each_do_not_get_the_pod_killed(broker, measured):
    before = broker.starts()
    broker.declare("Queue", "large", deletionPolicy="Delete")
    users = [f"user{number}" for number in range(6)]
    for user in users:
        broker.declare("User", user, access="All")

    def send(connection):
        channel = connection.channel()
        channel.confirm_delivery()
        with suppress(pika.exceptions.AMQPConnectionError), connection:
            channel.basic_publish("", "large", bytes(120_000_000), pika.BasicProperties(delivery_mode=2))
            return True
        return False

    with ThreadPoolExecutor(6) as pool:
        confirmed = [sum(pool.map(send, [broker.connect(user) for user in users])) for _ in range(3)]
    measured("of six messages of 120 MB at once, in three rounds, were confirmed", confirmed)
    assert broker.starts() == before
    assert broker.http("GET", "queues", "/", "large")[1]["messages"] >= sum(confirmed) > 0


@contextmanager
def silenced(pod):
    def change(action):
        rule = ["FORWARD", "-p", "tcp", "-d", pod["status"]["podIP"], "--dport", "15672", "-j", "DROP"]
        run(ROOT / "tests/kubernetes/cluster/in.sh", pod["spec"]["nodeName"], "iptables", action, *rule)

    change("-I")
    try:
        yield
    finally:
        change("-D")


def test_a_silent_broker_does_not_hold_up_the_others(broker, namespace, timed):
    silent = Broker(namespace, "silent").make()
    queues = [declared("Queue", f"q{number}", clusterRef={"name": "silent"}) for number in range(300)]
    with silenced(silent.pod()):
        namespace.kubectl("create", "-f", "-", text_in=json.dumps({"apiVersion": "v1", "kind": "List", "items": queues}))
        until(
            lambda: (namespace.condition("queue.fairlead.dev", "q299", "Ready") or {}).get("reason") == "BrokerUnreachable",
            "the last report",
            pause=0.3,
        )
        seconds = seconds_until(lambda: broker.declare("Queue", "healthy") or True)
    timed("a queue of another broker is ready beside a silent one after", seconds, 5)
    namespace.until_condition("queue.fairlead.dev", "q299", "Ready")
    namespace.delete("brokercluster", "silent")


def writes():
    """The numbers of writes that the API server has received for the kinds that the operator changes."""
    kinds = "brokerclusters|queues|statefulsets|services|configmaps|secrets|persistentvolumeclaims|poddisruptionbudgets"
    pattern = rf'^apiserver_request_total{{(.*resource="(?:{kinds})".*verb="(?:APPLY|PATCH|POST|PUT|DELETE)".*)}} (\S+)$'
    return dict(re.findall(pattern, run("kubectl", "get", "--raw", "/metrics"), re.MULTILINE))


def operator_metrics(installation):
    address = installation.operator.get("pod", installation.leader())["status"]["podIP"]
    with urllib.request.urlopen(f"http://{address}:8080/metrics", timeout=10) as response:
        return {name: float(value) for name, value in re.findall(r"^(fairlead\S+) (\S+)$", response.read().decode(), re.MULTILINE)}


@pytest.mark.timeout(900)
def test_2000_queues_on_four_brokers_with_one_silent(installation, place, timed, measured):
    brokers = [Broker(place, f"broker-{number}").apply() for number in range(4)]
    for broker in brokers:
        broker.until_ready()
    queues = [declared("Queue", f"q{number}", clusterRef={"name": f"broker-{number % 4}"}) for number in range(2000)]
    place.kubectl("create", "--validate=false", "-f", "-", text_in=json.dumps({"apiVersion": "v1", "kind": "List", "items": queues}))
    sampled = ("get", "flq", "-o", "jsonpath={.items[*].status.statistics.replicas}")
    until(lambda: len(place.kubectl(*sampled).split()) == 2000, "the statistics of all queues", 400, pause=10)

    def until_all_are_checked_twice():
        checks = 'fairlead_operator_reconciles_total{kind="Queue"}'
        goal = operator_metrics(installation)[checks] + 4000
        until(lambda: operator_metrics(installation)[checks] >= goal, "two checks of every queue", 120, pause=2)

    before = writes()
    until_all_are_checked_twice()
    assert writes() == before
    memory = working_sets([installation.leader()])[0]
    measured("the memory of an idle operator with 2,000 queues", f"{memory / 1e6:.1f} MB")
    assert memory < 60e6

    # The queues are declared throughout one periodic check, in which the requests to the silent broker time out.
    seconds = []
    with silenced(brokers[0].pod()):
        end = time.monotonic() + 35
        while time.monotonic() < end:
            seconds.append(seconds_until(lambda: brokers[1 + len(seconds) % 3].declare("Queue", f"new{len(seconds)}") or True))
    timed(f"the slowest of {len(seconds)} new queues beside a silent broker is ready after", max(seconds), 3)
    place.kubectl("delete", "brokerclusters", "--all")

    def are_deleted():
        # The API server ends this request after a minute, and `kubectl delete --all` would take longer.
        with suppress(Refused):
            place.kubectl("delete", "--raw", f"/apis/fairlead.dev/v1alpha1/namespaces/{place.name}/queues")
        return not place.kubectl("get", "flq", "-o", "name")

    until(are_deleted, "the deletion of the queues", 300, pause=5)


def test_a_pod_that_differs_from_its_template_is_ready(namespace):
    """Admission could change a new pod in the same way; Kubernetes allows it for an image later too."""
    broker = Broker(namespace, "changed").make()
    image = broker.pod()["spec"]["containers"][0]["image"]
    run(
        ROOT / "tests/kubernetes/cluster/in.sh",
        broker.pod()["spec"]["nodeName"],
        "ctr",
        "-n",
        "k8s.io",
        "images",
        "tag",
        "--force",
        image,
        "localhost/mirror:dev",
    )
    namespace.kubectl("set", "image", "pod/changed-0", "broker=localhost/mirror:dev")
    until(lambda: broker.starts()[1] == [1], "the restart of the container")
    broker.make(config={"limits": {"connections": 77}})
    namespace.delete("brokercluster", "changed")
