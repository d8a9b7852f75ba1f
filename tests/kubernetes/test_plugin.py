"""`kubectl fairlead` against a cluster with TLS, as users who have only the rights that its page lists."""

import base64
import json
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pika
import pytest

from kubernetes.authority import Authority
from kubernetes.broker import Broker
from kubernetes.person import Person
from support import provided
from support.waiting import TIMEOUT, until


@pytest.fixture(scope="module")
def broker(namespace, tmp_path_factory):
    """Its certificate is not valid for localhost, and its spec has secrets wherever they fit."""
    namespace.apply(Authority(tmp_path_factory.mktemp("authority")).secret(f"broker.{namespace.name}.svc"))
    overlay = {
        "metadata": {"annotations": {"example.org/agent": "planted-annotation"}},
        "spec": {"containers": [{"name": "broker", "env": [{"name": "LICENCE", "value": "planted-variable"}]}]},
    }
    config = {"users": [{"name": "ann", "password": "planted-config", "permissions": []}], "limits": {"queues": 4321}}
    broker = Broker(namespace).apply(replicas=3, tls={"secretName": "pair"}, podOverlay=overlay, config=config)
    namespace.until_condition("brokercluster", "broker", "AllReplicasReady", deadline=180)
    broker.declare("Queue", "orders", messageAgeWarningSeconds=1)
    return broker


@pytest.fixture(scope="module")
def ann(broker, namespace, tmp_path_factory):
    ann = Person(namespace, "ann", tmp_path_factory.mktemp("ann"))
    ann.allow("get,list", "pods").allow("create", "pods/portforward").allow("get", "secrets", "--resource-name=broker-admin")
    ann.plugin("ctl", "queues", "publish", "orders", "planted-body")
    return ann


@pytest.fixture(scope="module")
def supporter(ann):
    kinds = ["brokerclusters", "vhosts", "exchanges", "queues", "policies", "users", "bridges", "backups"]
    ann.allow("list", ",".join(f"{kind}.fairlead.dev" for kind in kinds))
    return ann.allow("list", "statefulsets,services,persistentvolumeclaims,events").allow("get", "pods/log")


def unpacked(path):
    with tarfile.open(path) as archive:
        return {it.name.removeprefix("fairlead-report/"): archive.extractfile(it).read().decode() for it in archive if it.isfile()}


def test_one_command_shows_the_findings(ann):
    until(lambda: "queue 'orders'" in ann.plugin("doctor", code=None), "the finding", 120, pause=2)
    assert "problems found" in ann.plugin("doctor", code=3)
    assert "broker-2" in ann.plugin("status", "--pod", "broker-2")
    assert [queue["name"] for queue in json.loads(ann.plugin("queues", "list", "--json"))] == ["orders"]


def test_one_command_opens_the_console_for_one_browser(ann):
    sys.path.append(provided("PLAYWRIGHT"))
    from playwright.sync_api import sync_playwright

    opener, opened = ann.folder / "xdg-open", ann.folder / "opened"
    opener.write_text(f'#!/bin/sh\necho "$1" > {opened}\n')
    opener.chmod(0o700)
    with sync_playwright() as playwright, subprocess.Popen(["kubectl", "fairlead", "console"], env=ann.environment) as console:
        try:
            link = until(lambda: opened.exists() and opened.read_text().strip(), "the start of the browser")
            children = Path(f"/proc/{console.pid}/task/{console.pid}/children").read_text().split()
            flags = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
            browser = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=flags)
            first, second = browser.new_page(), browser.new_page()
            first.goto(link, wait_until="commit")
            first.get_by_role("link", name="Queues").first.click()
            first.get_by_role("link", name="orders").first.wait_for()
            first.close()
            second.goto(link)
            second.get_by_text("Log in to Fairlead").wait_for()
        finally:
            console.terminate()
        assert console.wait(TIMEOUT) == 0
    assert not Path(f"/proc/{children[0]}").exists(), "the port forward is still running"


def test_each_missing_right_is_named(broker, namespace, tmp_path):
    bob = Person(namespace, "bob", tmp_path)
    assert "cannot list pods" in bob.plugin("status", code=1)
    bob.allow("get,list", "pods")
    for command in ("doctor", "console"):
        refusal = bob.plugin(command, code=1)
        assert "cannot read the broker's login from Secret 'broker-admin'" in refusal
        assert "forbidden" in refusal
    bob.allow("get", "secrets")
    assert "pods/portforward" in bob.plugin("status", code=1)


def test_the_report_has_no_planted_secret(supporter, broker, namespace):
    metadata = {"name": "app-binding", "labels": {"fairlead.dev/cluster": "broker"}}
    namespace.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"password": "planted-user"}})
    broker.declare("User", "app", access="All")
    parameters = broker.parameters("app")
    parameters.client_properties = {"connection_name": "amqp://app:planted-user@broker", "api_key": "planted-property"}
    with pika.BlockingConnection(parameters):
        supporter.plugin("report", "--output", "whole.tar.gz")
    files = unpacked(supporter.folder / "whole.tar.gz")
    password = namespace.secret("broker-admin")["password"]
    digest = broker.resource()["status"]["configuration"]["sha256"]
    for secret in ("planted", "cGxhbnRl", "PRIVATE KEY", digest, password, base64.b64encode(password.encode()).decode()):
        assert [name for name, text in files.items() if secret in text] == [], secret
    parsed = {name: json.loads(text) for name, text in files.items() if name.endswith(".json")}
    assert [queue["name"] for queue in parsed["broker/queues.json"]] == ["orders"]
    assert "4321" in files["kubernetes/resources.json"]
    assert any("amqp://(removed)@broker" in text for text in files.values())
    assert all(files[f"pods/broker-{index}/{name}"] for index in range(3) for name in ("current.log", "metrics.txt", "cluster.json"))
    assert "exists" in supporter.plugin("report", "--pod=broker-0", "--output=whole.tar.gz", code=1)


def test_a_broker_that_cannot_start_still_gets_a_report(supporter, namespace):
    Broker(namespace, "broken").apply(config={"users": [{"name": "ann", "pasword": "planted-typo"}]})
    try:
        namespace.until_condition("brokercluster", "broken", "Degraded")
        assert "has broken, broker; select one with --broker" in supporter.plugin("status", code=1)
        supporter.plugin("report", "--broker=broken", "--output=partial.tar.gz", code=3)
    finally:
        namespace.delete("brokercluster", "broken")
    files = unpacked(supporter.folder / "partial.tar.gz")
    assert "broken-admin" in files["missing.txt"]
    assert "pasword" in files["kubernetes/resources.json"]
    assert [name for name, text in files.items() if "planted" in text] == []
