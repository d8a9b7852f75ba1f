"""Pods and Services can be adapted to a platform, and one failing step does not block the others."""

import contextlib
import http.client
import json

import pika
import pytest

from kubernetes.broker import Broker, declared
from kubernetes.kube import Refused
from kubernetes.nodes import IMAGE
from kubernetes.replicas import eventually

RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
# A second broker on other ports, because the image has no other program that keeps running.
SIDECAR = ["--amqp", "127.0.0.1:5673", "--http", "127.0.0.1:15673", "--data-dir", "/var/lib/fairlead"]


def test_an_overlay_adapts_the_pod(place):
    broker = Broker(place).make()
    own = {"name": "broker", "env": [{"name": "TZ", "value": "UTC"}], "volumeMounts": [{"name": "more", "mountPath": "/more"}]}
    spec = {
        "priorityClassName": "system-cluster-critical",
        "terminationGracePeriodSeconds": 120,
        "containers": [own, {"name": "side", "image": IMAGE, "args": SIDECAR, "securityContext": RESTRICTED}],
        "initContainers": [{"name": "first", "image": IMAGE, "args": ["--version"], "securityContext": RESTRICTED}],
        "volumes": [{"name": "more", "emptyDir": {}}],
    }
    broker.make(podOverlay={"metadata": {"labels": {"team": "shop"}}, "spec": spec}, monitoring={"annotations": False})
    broker.until_healthy()
    pod = broker.pod()
    assert pod["metadata"]["labels"]["team"] == "shop" and "prometheus.io/scrape" not in pod["metadata"].get("annotations", {})
    assert (pod["spec"]["priorityClassName"], pod["spec"]["terminationGracePeriodSeconds"]) == ("system-cluster-critical", 120)
    assert pod["spec"]["containers"][0]["env"] == own["env"]


def test_the_platform_can_choose_the_user(place):
    # The overlay stands in for the admission controller of OpenShift.
    assigned = {"runAsUser": 1000680000, "fsGroup": 1000680000}
    broker = Broker(place).make()
    broker.apply(runAsPlatformUser=True, podOverlay={"spec": {"securityContext": assigned}}).until_healthy()
    context = broker.pod()["spec"]["securityContext"]
    assert assigned.items() <= context.items() and "runAsGroup" not in context
    broker.declare("Queue", "durable")


def container(name="broker", **fields):
    return {"containers": [{"name": name, **fields}]}


MOUNT = container(volumeMounts=[{"name": "none", "mountPath": "/a"}])
HARMFUL = {
    "args": (container(args=["--help"]), "InvalidSpec", "containers[broker].args"),
    "typo": ({"priorityClassname": "high"}, "InvalidSpec", "priorityClassname"),
    "class": ({"priorityClassName": "no-such-class"}, "KubernetesRefuses", "no-such-class"),
    "privileged": (container(securityContext={"privileged": True}), "KubernetesRefuses", "privileged"),
    "user": (container(securityContext={"runAsUser": 1234}), "InvalidSpec", "fsGroup"),
    "mount": (MOUNT, "KubernetesRefuses", "none"),
    "secret": ({**MOUNT, "volumes": [{"name": "none", "secret": {"secretName": "absent"}}]}, "FailedMount", "absent"),
    "image": (container("proxy", image="localhost/none:1", imagePullPolicy="Never", securityContext=RESTRICTED), "ErrImageNeverPull", "none:1"),
    "crash": (container("proxy", image=IMAGE, args=["--typo"], securityContext=RESTRICTED), "CrashLoopBackOff", "container 'proxy'"),
}


@pytest.mark.parametrize(("spec", "reason", "words"), HARMFUL.values(), ids=HARMFUL)
def test_an_overlay_that_would_break_the_broker_is_named_and_not_applied(broker, spec, reason, words):
    before = broker.starts()
    broker.apply(podOverlay={"spec": spec})
    assert words in broker.until_degraded(reason)
    broker.connect("app").close()
    broker.apply().until_healthy()
    assert broker.starts() == before


def test_an_external_service_has_only_amqp_and_reports_its_address(broker, namespace):
    overlay = {"spec": {"loadBalancerSourceRanges": ["10.0.0.0/8"], "ports": [{"name": "amqp", "nodePort": 30672}]}}
    broker.apply(externalService={"loadBalancerClass": "example.org/a", "overlay": overlay})
    assert "broker-external" in broker.until_degraded("LoadBalancerPending")
    spec = namespace.get("service", "broker-external")["spec"]
    assert [(port["port"], port["nodePort"]) for port in spec["ports"]] == [(5672, 30672)]
    assert spec["loadBalancerSourceRanges"] == ["10.0.0.0/8"]
    with pytest.raises(Refused, match="loadBalancerClass cannot be changed"):
        broker.change(externalService={"loadBalancerClass": "example.org/b"})
    address = {"status": {"loadBalancer": {"ingress": [{"hostname": "mq.example"}]}}}
    namespace.kubectl("patch", "service", "broker-external", "--subresource=status", "--patch", json.dumps(address))
    broker.until_healthy()
    assert broker.resource()["status"]["endpoints"]["external"] == "mq.example:5672"
    broker.apply().until_healthy()
    assert namespace.get("service", "broker-external") is None


def test_a_refused_service_does_not_block_the_configuration(broker):
    broker.apply(service={"overlay": {"spec": {"loadBalancerSourceRanges": ["nonsense"]}}}, config={"limits": {"connections": 55}})
    assert "nonsense" in broker.until_degraded("KubernetesRefuses")
    generation = broker.resource()["metadata"]["generation"]
    eventually(lambda: broker.resource()["status"]["configuration"]["generation"] == generation, "the new configuration")
    broker.apply().until_healthy()


def test_a_wrong_target_port_is_refused_and_clients_still_connect(broker):
    broker.apply(service={"overlay": {"spec": {"ports": [{"name": "amqp", "targetPort": 5673}]}}})
    assert "ports[amqp].targetPort is 5673" in broker.until_degraded("InvalidSpec")
    broker.connect("app").close()
    broker.apply().until_healthy()


def test_evictions_can_be_blocked(broker, namespace):
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "broker-0"}})
    path = f"/api/v1/namespaces/{namespace.name}/pods/broker-0/eviction?dryRun=All"
    broker.apply(blockEvictions=True).until_healthy()
    with pytest.raises(Refused, match="disruption budget"):
        namespace.kubectl("create", "--raw", path, "-f", "-", text_in=eviction)
    broker.apply().until_healthy()
    namespace.kubectl("create", "--raw", path, "-f", "-", text_in=eviction)


def test_a_failing_binding_or_declaration_does_not_block_other_bindings(broker, namespace):
    def keys():
        return {it["routing_key"] for it in broker.http("GET", "queues", "/", "bound", "bindings")[1] if it["source"]}

    bindings = [{"source": "nope"}, {"source": "stocks", "routingKey": "a"}, {"source": "nor"}]
    namespace.apply(declared("Queue", "bound", clusterRef={"name": "broker"}, bindings=bindings))
    message = namespace.until_reason("flq", "bound", "Missing")["Ready"]["message"]
    assert "nope" in message and "nor" in message and keys() == {"a"}
    change = {"arguments": {"x-max-length": 1}, "bindings": [{"source": "stocks", "routingKey": "b"}]}
    namespace.patch("flq", "bound", {"spec": change})
    namespace.until_degraded("flq", "bound", "Differs")
    eventually(lambda: keys() == {"b"}, "the deferred removal of the old binding", 60)


def test_a_configuration_of_300_kilobytes_can_be_changed(place):
    policies = [{"name": f"p{number}", "pattern": "x" * 1000, "definition": {"max-length": 1}} for number in range(300)]
    spec = declared("BrokerCluster", "broker", storage={"size": "1Gi"}, config={"policies": policies})
    place.kubectl("create", "-f", "-", text_in=json.dumps(spec))
    broker = Broker(place)
    broker.until_healthy()
    broker.change(config={"limits": {"connections": 55}})
    broker.until_healthy()
    broker.change(config={"limits": {"connections": 56}}, resources={"limits": {"memory": "400Mi"}})
    broker.until_healthy()


def test_the_previous_password_stays_valid_for_the_overlap(broker, namespace):
    def accepts(password):
        try:
            broker.connect("rotated", password=password).close()
        except pika.exceptions.AMQPConnectionError:
            return False
        return True

    def is_in_force():
        version = namespace.get("secret", "rotated-binding")["metadata"]["resourceVersion"]
        return namespace.get("flu", "rotated")["status"]["binding"]["resourceVersion"] == version

    before = broker.starts()
    broker.declare("User", "rotated", access="All", passwordOverlapSeconds=600)
    old = namespace.secret("rotated-binding")["password"]
    namespace.patch("secret", "rotated-binding", {"stringData": {"password": "second"}})
    eventually(is_in_force, "the second password")
    assert accepts(old) and accepts("second")
    broker.declare("User", "rotated", access="All", passwordOverlapSeconds=5)
    namespace.patch("secret", "rotated-binding", {"stringData": {"password": "third"}})
    eventually(is_in_force, "the third password")
    eventually(lambda: not accepts("second"), "the end of the overlap", 20)
    assert accepts("third") and not accepts(old) and broker.starts() == before


def test_websockets_can_be_enabled(place):
    Broker(place).make(config={"listeners": {"websocket": "all"}})
    headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
    headers |= {"Sec-WebSocket-Key": "A" * 22 + "==", "Sec-WebSocket-Protocol": "amqp"}
    eventually(lambda: Broker(place).http("GET", "overview")[0] == 200, "a route to the Service")
    with contextlib.closing(http.client.HTTPConnection(place.address("broker"), 15672, timeout=10)) as connection:
        connection.request("GET", "/ws", headers=headers)
        assert connection.getresponse().status == 101
