"""Apache Qpid's own qpid-route, between two Fairleads."""

import signal
from pathlib import Path

import pytest

from operations.bridges.parts import MARKER
from operations.bridges.qpid_route import at, route
from support import qpid_clients
from support.waiting import until

pytestmark = pytest.mark.extended


def wait_for_routes(node, count):
    until(lambda: [it["state"] for it in node.api.get("bridges")] == ["running"] * count, f"{count} running routes")


def test_each_kind_of_route_is_added_listed_mapped_and_deleted(here, there):
    both, near, far = (at(here), at(there)), f"127.0.0.1:{here.port}", f"127.0.0.1:{there.port}"
    there.declare("work")
    for queue, exchange in [("static", "amq.direct"), ("dynamic", "amq.topic"), ("queue", "amq.fanout")]:
        here.declare(queue, exchange, "k")
    routes = [("route", "amq.direct", "k"), ("dynamic", "amq.topic"), ("queue", "amq.fanout", "work")]
    for kind, *ends in routes:
        route(kind, "add", *both, *ends)
    wait_for_routes(here, 3)
    until(lambda: there.keys("amq.topic") == ["k"], "the propagated binding")
    for body, exchange, key in [("static", "amq.direct", "k"), ("dynamic", "amq.topic", "k"), ("queue", "", "work")]:
        there.send(key, body, exchange=exchange)
        assert here.bodies(body, 1) == [body]
    assert route("link", "list", at(here)).splitlines()[-1].split() == ["127.0.0.1", str(there.port), "tcp", "N", "Operational"]
    listed = [line.split("@")[-1].split() for line in route("route", "list", at(here)).splitlines()]
    assert sorted(listed) == [[near, far, "amq.direct", "k"], [near, far, "amq.fanout"], [near, far, "amq.topic", "<dynamic>"]]
    mapped = route("route", "map", at(here)).replace("guest/guest@", "").replace("guest@", "")
    for line in [f"{far}  => {near}", f"{near}(ex=amq.direct) <= {far}(ex=amq.direct) key=k", f"{near}(ex=amq.fanout) <= {far}(queue=work)"]:
        assert line in mapped
    assert "Duplicate Route" in route("route", "add", *both, "amq.direct", "k", fails=True)
    for kind, *ends in routes:
        route("--del-empty-link", kind, "del", *both, *ends)
    assert "No Links Found" in route("link", "list", at(here))
    until(lambda: [it["name"] for it in there.api.get("queues")] == ["work"], "the deletion of the buffers")


def test_a_durable_push_route_survives_a_restart_and_a_transient_one_does_not(here, there):
    there.declare("q", "amq.direct", "k")
    for options, key in [(["--durable"], "k"), ([], "transient")]:
        route(*options, "--src-local", "route", "add", at(there), at(here), "amq.direct", key)
    wait_for_routes(here, 2)
    here.restart(signal.SIGKILL)
    wait_for_routes(here, 1)
    here.send("k", "pushed", exchange="amq.direct")
    assert there.bodies("q", 1) == ["pushed"]
    route("route", "flush", at(here))
    route("link", "del", at(here), at(there))
    assert here.api.get("bridges") == []


def test_a_wrong_password_and_a_missing_tag_are_reported(here, there):
    here.api.add_user("maker", "policymaker")
    assert "administrator" in route("link", "add", at(here, "maker/secret"), at(there), fails=True)
    assert "refused the login" in route("link", "add", at(here), at(there, f"guest/{MARKER}"), fails=True)
    assert MARKER not in route("link", "list", at(here)) + here.log() + str(here.api.get("definitions"))


@pytest.mark.parametrize(("peers", "keys"), [(["127.0.0.0/8"], ["b"]), ([], ["a", "b", "c"])])
def test_only_a_listed_qpidd_propagates_bindings(broker, peers, keys):
    node = broker(bridges={"qpid_peers": peers})
    node.declare("q")
    qpid_clients.run(node.port, Path(__file__).with_name("qpidd_peer.py"), "B:a", "B:b", "U:a", "R:c")
    assert sorted(set(node.keys("amq.topic"))) == keys
