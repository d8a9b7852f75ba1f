"""The chart `fairlead-standalone` as a dependency of an application's chart, installed without cluster rights."""

import json
import re
import urllib.request

import pika
import pytest

from kubernetes.installation import LINES, client, finished
from kubernetes.person import Person
from support import ROOT
from support.publishing import publish_confirmed
from support.waiting import TIMEOUT, until

PAGE = (ROOT / "docs/operating/kubernetes-standalone.md").read_text()
IMAGE = "--set=broker.image.repository=localhost/fairlead,broker.image.tag=dev"


@pytest.fixture
def developer(place, tmp_path):
    """Has the chart of the manual's example in `shop`."""
    developer = Person(place, "developer", tmp_path).allow("*", "secrets,services,persistentvolumeclaims,statefulsets,pods")
    dependencies, values = re.findall(r"^```yaml\n(.*?)^```", PAGE, re.M | re.S)[:2]
    chart = tmp_path / "shop"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 1.0.0\n" + dependencies.replace("../fairlead", str(ROOT)))
    (chart / "values.yaml").write_text(values)
    developer.run("helm", "dependency", "update", "--skip-refresh", "shop")
    assert developer.run("kubectl", "auth", "can-i", "list", "customresourcedefinitions", code=1).startswith("no")
    return developer


def deploy(developer, *options):
    developer.run("helm", "upgrade", "--install", "shop", "shop", IMAGE, "--wait", "--timeout=2m", *options)


def connect(place, password):
    def attempt():
        credentials = pika.PlainCredentials("admin", password)
        try:
            return pika.BlockingConnection(pika.ConnectionParameters(place.address("shop-broker"), credentials=credentials))
        except pika.exceptions.AMQPConnectionError:
            return None

    return until(attempt, "a login through the Service", pause=0.5)


def publish_order(place, password):
    with connect(place, password) as connection:
        publish_confirmed(connection, "orders", b"kept", mandatory=True, delivery_mode=2)


def test_an_upgrade_keeps_the_messages_and_the_password(developer, place):
    deploy(developer)
    login, pod = place.secret("shop-broker-admin"), place.get("pod", "shop-broker-0")
    publish_order(place, login["password"])
    deploy(developer)
    assert place.get("pod", "shop-broker-0")["metadata"]["uid"] == pod["metadata"]["uid"], "an upgrade without a change restarted it"

    (developer.folder / "export.json").write_text(json.dumps({"queues": [{"name": "lines", "vhost": "/"}]}))
    deploy(developer, "--set-file=broker.definitions=export.json")
    assert place.secret("shop-broker-admin") == login
    with connect(place, login["password"]) as connection:
        assert connection.channel().basic_get("orders")[2] == b"kept"
    place.apply(client("application", "shop-broker-admin", "", "lines", "lines", *LINES))
    until(lambda: finished(place, "application"), "the end of the application")
    assert "Succeeded" in developer.run("helm", "test", "shop")

    port, path = (pod["metadata"]["annotations"][f"prometheus.io/{key}"] for key in ("port", "path"))
    with urllib.request.urlopen(f"http://{place.address('shop-broker')}:{port}{path}", timeout=TIMEOUT) as response:
        assert b'queue="orders"' in response.read()
    assert "orders" in developer.allow("create", "pods/portforward").plugin("queues", "list")
    developer.allow("get,list", "events,pods/log").plugin("report")


def test_messages_outlast_a_bad_upgrade_and_a_new_installation_with_an_own_secret(developer, place):
    deploy(developer)
    publish_order(place, place.secret("shop-broker-admin")["password"])
    deploy(developer, "--set=broker.config.limits.queus=1", "--wait=false")
    until(lambda: "queus" in json.dumps(place.get("pod", "shop-broker-0")), "the error in the pod's status", 60, pause=1)
    developer.run("helm", "rollback", "shop", "--wait", "--timeout=2m")
    developer.run("helm", "uninstall", "shop", "--wait", "--cascade=foreground")

    password = 'p@ss/w:rd "?#$1'
    place.kubectl("create", "secret", "generic", "own", f"--from-literal=password={password}")
    deploy(developer, "--set=broker.auth.existingSecret=own")
    with connect(place, password) as connection:
        assert connection.channel().basic_get("orders")[2] == b"kept"
    developer.run("helm", "test", "shop")
    for value, expected in (("replicas=3", "replicas"), ("config.cluster.name=a", "operator"), ("auth.username=guest", "guest")):
        assert expected in developer.run("helm", "template", "shop", IMAGE, f"--set=broker.{value}", code=1)
