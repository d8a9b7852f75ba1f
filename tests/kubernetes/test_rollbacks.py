"""A queue that was removed from a release's values by mistake comes back and stays, with Helm 3 and 4."""

import contextlib
import json
from pathlib import Path

import pytest

from kubernetes.broker import Broker
from kubernetes.installation import CHART, IMAGES
from kubernetes.kube import Namespace, Refused, run
from kubernetes.replicas import eventually
from support import provided

pytestmark = pytest.mark.timeout(400)
QUEUE = {"bindings": [{"source": "amq.direct", "routingKey": "b"}]}


class Release(Broker):
    """The release `shop` with its broker."""

    def __init__(self, major):
        super().__init__(Namespace(f"helm-{major}").make(), "shop")
        self.program = Path(provided("GITOPS")) / "environment/bin/helm" if major == 4 else "helm"
        assert self.helm("version", "--short").startswith(f"v{major}.")

    def helm(self, *words, text_in=None):
        return run(self.program, "--namespace", self.namespace.name, *words, text_in=text_in)

    def upgrade(self, *options, **queues):
        cluster = {"enabled": True, "spec": {"storage": {"size": "1Gi"}}, "users": {"app": {"access": "All"}}, "queues": queues}
        values = json.dumps({"operator": {"enabled": False}, "cluster": cluster})
        self.helm("upgrade", "--install", "shop", CHART, *IMAGES, "--values=-", *options, text_in=values)

    def publish(self, count):
        with self.connect("app") as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for _ in range(count):
                channel.basic_publish("amq.direct", "b", b"", mandatory=True)

    def drain(self):
        return self.http("DELETE", "queues", "/", "b", "contents")[1]["messages"]

    def queues(self):
        """The names of the Queues, and whether each is being deleted."""
        return {it["metadata"]["name"]: "deletionTimestamp" in it["metadata"] for it in self.namespace.list("flq")}

    def check_the_queue_stays(self):
        # The operator would not restore this binding if it deleted the queue and declared it again.
        self.http("POST", "bindings", "/", "e", "amq.topic", "q", "b", body={"routing_key": "by hand"})
        assert self.drain() == 20
        eventually(lambda: self.queues() == {"b": False}, "the end of every deletion")
        self.namespace.until_condition("flq", "b", "Ready")
        assert {it["source"] for it in self.http("GET", "queues", "/", "b", "bindings")[1]} >= {"amq.direct", "amq.topic"}


@pytest.fixture(scope="module", params=[3, 4], ids="helm {}".format)
def installed(installation, request):
    release = Release(request.param)
    yield release
    print(release.namespace.report())
    release.namespace.delete("namespace", release.namespace.name)


@pytest.fixture
def release(installed):
    """The release with 20 messages in the queue `b`."""
    installed.upgrade("--wait", b=QUEUE)
    installed.namespace.kubectl("wait", "--for=condition=Ready", "--timeout=90s", "flq/b", "flu/app")
    installed.publish(20)
    return installed


def test_a_rollback_puts_a_removed_queue_back(release):
    release.upgrade("--wait")
    assert list(release.queues().values()) == [True]
    release.helm("rollback", "shop", "--wait")
    release.check_the_queue_stays()


def test_an_upgrade_with_the_old_values_puts_a_removed_queue_back(release):
    release.upgrade()
    release.upgrade("--wait", b=QUEUE)
    release.check_the_queue_stays()


def test_an_upgrade_cancels_the_deletion_of_a_queue_in_the_values(release):
    release.namespace.delete("flq", "b")
    release.namespace.until_reason("flq", "b", "NotEmpty")
    release.upgrade(b=QUEUE)
    release.check_the_queue_stays()
    # Helm still owns the fields of the resource.
    release.upgrade(b={"bindings": []})
    assert release.namespace.get("flq", "b")["spec"]["bindings"] == []


def test_a_repeated_rollback_undoes_an_upgrade_that_ended_before_its_hook(release):
    revision = json.loads(release.helm("status", "shop", "--output=json"))["version"]
    release.upgrade("--no-hooks")
    with contextlib.suppress(Refused):
        release.helm("rollback", "shop", revision)
    release.helm("rollback", "shop", revision)
    release.check_the_queue_stays()


def test_a_queue_that_stays_removed_is_deleted_when_it_is_empty(release):
    release.upgrade()
    [stand_in] = release.queues()
    assert "20 messages" in release.namespace.until_degraded("flq", stand_in, "NotEmpty")
    assert release.drain() == 20
    eventually(lambda: not release.queues(), "the deletion")
    assert release.http("GET", "queues", "/", "b")[0] == 404
