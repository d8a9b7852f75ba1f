"""The charts by helm: checked, upgraded, rolled back and removed, with brokers that go on."""

import shutil

import pytest

from kubernetes.broker import Broker
from kubernetes.installation import CHART, IMAGES, LINES, client, finished
from kubernetes.kube import Refused, run
from support import ROOT
from support.waiting import seconds_until, until


@pytest.mark.parametrize("chart", [CHART, ROOT / "charts/fairlead-crds"], ids=["fairlead", "fairlead-crds"])
def test_a_chart_has_no_fault_that_helm_knows(installation, chart):
    installation.helm("lint", "--strict", chart)


def test_a_value_that_the_chart_does_not_have_is_refused_and_global_is_not(installation):
    template = ("template", "fairlead", CHART, *IMAGES, "--validate", "--set")
    for value, name in (("replica=2", "replica"), ("monitoring.dashbord=false", "dashbord")):
        with pytest.raises(Refused, match=f"(?i)additional propert.*{name}"):
            installation.helm(*template, value)
    installation.helm(*template, "global.region=here")


def test_values_without_the_operator_section_give_the_same_objects(installation):
    """`helm upgrade --reuse-values` passes the values of the earlier chart, which had no such section."""
    template = ("template", "fairlead", CHART, *IMAGES, "--kube-version=1.34.0")
    assert installation.helm(*template, "--set=operator=null") == installation.helm(*template)


def test_values_without_bridges_give_the_same_objects(installation):
    template = ("template", "fairlead", CHART, *IMAGES, "--kube-version=1.34.0", "--set=cluster.enabled=true")
    assert installation.helm(*template, "--set=cluster.bridges=null") == installation.helm(*template)


@pytest.mark.parametrize(
    "value", ["users.reader.permission[0].read=a", "users.reader.permissions[0].raed=a", "queues.q.argument.a=1", "spec.storage.sise=1Gi"]
)
def test_a_typo_in_the_spec_of_an_object_is_refused(installation, value):
    with pytest.raises(Refused, match="(?i)additional propert"):
        installation.helm("template", "fairlead", CHART, *IMAGES, "--set", f"cluster.enabled=true,cluster.{value}")


def test_what_leaves_the_values_is_deleted_and_an_uninstall_leaves_the_rest(installation, tmp_path):
    operator, older = installation.operator, tmp_path / "chart"
    # The chart of commit 2b5480d had no hook for this, and the same objects.
    shutil.copytree(CHART, older)
    (older / "templates/prune.yaml").unlink()

    def upgrade(chart, *users):
        values = [
            "cluster.enabled=true",
            "cluster.name=charted",
            "cluster.spec.storage.size=1Gi",
            *(f"cluster.users.{user}.access=All" for user in users),
        ]
        installation.helm("upgrade", "fairlead", chart, *IMAGES, "--set", ",".join(values), "--timeout=60s")

    upgrade(older, "leaver", "stayer")
    broker = Broker(operator, "charted")
    operator.until_condition("user.fairlead.dev", "leaver", "Ready")
    broker.declare("User", "by-hand", access="None")
    upgrade(CHART, "stayer")
    until(lambda: broker.http("GET", "users", "leaver")[0] == 404, "the end of the login")
    installation.helm("uninstall", "fairlead", "--wait", "--timeout=60s")
    try:
        assert [user["metadata"]["name"] for user in operator.list("users.fairlead.dev")] == ["by-hand", "stayer"]
        operator.kubectl("delete", "brokercluster/charted", "user.fairlead.dev/by-hand", "user.fairlead.dev/stayer")
    finally:
        installation.install()


def test_upgrade_and_rollback_restart_no_broker(installation):
    broker = installation.broker()
    image = installation.quickstart.get("brokercluster", "broker")["status"]["image"]
    before = broker.starts()
    changes = ("--set", "logLevel=debug", "--set", "brokerImage.repository=localhost/newer")
    installation.helm("upgrade", "fairlead", CHART, *IMAGES, *changes, "--wait", "--timeout=60s")
    until_looked_at(installation, "21 s")
    assert broker.starts() == before
    installation.helm("rollback", "fairlead", "--wait", "--timeout=60s")
    until_looked_at(installation, "22 s")
    assert broker.starts() == before
    assert installation.quickstart.get("brokercluster", "broker")["status"]["image"] == image


def until_looked_at(installation, drain):
    """Changes the broker's configuration, and waits until the operator that leads now has dealt with it."""
    quickstart = installation.quickstart
    quickstart.patch("brokercluster", "broker", {"spec": {"config": {"timeouts": {"drain": drain}}}})
    quickstart.until_condition("brokercluster", "broker", "Ready")


def test_uninstall_leaves_brokers_and_data_and_a_namespace_can_be_deleted(installation, timed):
    quickstart, broker = installation.quickstart, installation.broker()
    before = broker.starts()
    installation.helm("uninstall", "fairlead", "--wait", "--timeout=60s")
    try:
        assert broker.starts() == before
        quickstart.apply(client("after", "app-binding", "stocks", "nasdaq.goog", "all-stocks", *LINES))
        until(lambda: finished(quickstart, "after"), "the end of the client")
        assert quickstart.kubectl("logs", "after").splitlines() == LINES
        quickstart.delete("namespace", quickstart.name)
        seconds = seconds_until(lambda: not quickstart.get("namespace", quickstart.name), "its end", 120)
    finally:
        installation.install()
    timed("a namespace is gone after its deletion without an operator", seconds, 60)
    until(lambda: "quickstart/" not in run("kubectl", "get", "persistentvolumes"), "the end of its volumes")
