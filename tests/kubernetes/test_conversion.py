"""The manifests of RabbitMQ's operators, converted and applied."""

import json
import re
import subprocess

import pika
import pytest

from kubernetes.broker import Broker
from kubernetes.third_party import installed_crds
from support import ROOT
from support.node import binary
from support.waiting import until

SAMPLES = ROOT / "tests/operations/drop_in/manifests"


def convert(text, code=0):
    command = [binary(), "convert-manifests", "--cluster-suffix=new", "-"]
    result = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert result.returncode == code, result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def broker(namespace):
    """The samples pass through the API server, so that the converter reads what `kubectl get` prints."""
    text = (SAMPLES / "supported.yaml").read_text()
    with installed_crds("rabbitmq.com/v1beta1", *set(re.findall("^kind: (.*)", text, re.M)) - {"Secret"}):
        namespace.apply(text)
        from_yaml, from_json = (convert(namespace.kubectl("get", "-f", "-", "-o", form, text_in=text)) for form in ("yaml", "json"))
    # kubectl's cache would otherwise resolve `queue` to the deleted CRD.
    namespace.kubectl("api-resources")
    assert from_yaml == from_json
    assert from_yaml.replace(f"  namespace: {namespace.name}\n", "") == convert(text)
    namespace.apply(from_yaml)
    namespace.kubectl("wait", "fairlead", "--all", "--for=condition=Ready", "--timeout=180s")
    return Broker(namespace, "post-new")


def test_the_old_login_publishes_through_the_old_topology(broker):
    def received(channel, queue):
        return until(lambda: channel.basic_get(queue, auto_ack=True)[2], f"a message in {queue}")

    for name in ("archiver", "depot"):
        assert broker.namespace.get("flbr", name)["spec"]["paused"]
        broker.namespace.patch("flbr", name, {"spec": {"paused": False}})
    bindings = ("exchanges", "parcels", "scans", "bindings", "source")
    until(lambda: any(it["routing_key"] == "#" for it in broker.http("GET", *bindings)[1]), "the archiver's binding", 60, pause=1)

    with broker.connect("scanner", username="handheld", password="beep-beep") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("scans", "ch.import", b"skis", pika.BasicProperties(headers={"country": "no", "postcode": "0150"}))
        assert received(channel, "Sorting.Zürich") == received(channel, "inspections") == b"skis"
        with broker.connect("scanner", **{"virtual-host": "archive"}) as archive:
            assert received(archive.channel(), "delivered") == b"skis"

        with broker.connect("post-default-user", username="postmaster", password="first-class") as depot:
            depot.channel().queue_declare("outbound", durable=True)
            depot.channel().basic_publish("", "outbound", b"cheese")
        assert received(channel, "Sorting.Zürich") == b"cheese"

        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
            channel.basic_publish("scans", "fr.import", b"wine")


def test_the_settings_keep_their_meaning(broker):
    queues = {queue["name"]: queue for queue in broker.http("GET", "queues")[1]}
    assert [queues[name]["type"] for name in ("Sorting.Zürich", "history", "delivered")] == ["quorum", "stream", "quorum"]
    assert queues["Sorting.Zürich"]["arguments"]["x-max-length-bytes"] == 5_000_000_000
    assert (queues["inspections"]["durable"], queues["inspections"]["policy"]) == (False, "short-lived")
    assert broker.http("GET", "vhost-limits", "parcels")[1][0]["value"] == {"max-connections": 40}
    assert broker.http("GET", "user-limits", "handheld")[1][0]["value"] == {"max-connections": 10, "max-channels": 20}
    assert broker.namespace.get("flu", "auditor")["status"]["access"] == "None"
    spec, pod = broker.resource()["spec"], broker.pod()
    assert (spec["allowedNamespaces"], spec["protocols"]) == (["billing", "returns"], ["mqtt"])
    assert spec["config"]["limits"] == {"channels_per_connection": 300}
    (term,) = pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    (expression,) = term["labelSelector"]["matchExpressions"]
    assert pod["metadata"]["labels"][expression["key"]] in expression["values"]


def test_what_remains_beside_the_refusals_becomes_ready(broker, namespace):
    namespace.apply(convert((SAMPLES / "unsupported.yaml").read_text(), code=3))
    namespace.kubectl("wait", "flq/misspelt", "flp/limits", "flv/traced", "flu/courier", "--for=condition=Ready", "--timeout=60s")


def test_kubectl_reads_every_string_of_the_output_as_it_was(namespace):
    words = ["on", "N", "~", "null", "010", "0o7", "0x1F", "0b1", "1_000", "1e3", "+.5", ".inf", "1:30", "2020-01-01", "<<", "=", "a: b"]
    words += ["#", "*", " a ", "a\n", "\n b\n\n", "a\tb", "a\u2028b", "a\x85b", "long  text " * 30, "1__0", "0X1f", "1_", "---"]
    arguments = {word: word for word in words}
    spec = {"name": "strings", "arguments": arguments, "rabbitmqClusterReference": {"name": "post"}}
    output = convert(json.dumps({"apiVersion": "rabbitmq.com/v1beta1", "kind": "Queue", "metadata": {"name": "strings"}, "spec": spec}))
    read = namespace.kubectl("create", "--dry-run=client", "-f", "-", "-o", "json", text_in=output)
    assert json.loads(read)["spec"]["arguments"] == arguments
