"""Sessions, events and `scope=cluster` on three nodes."""

import json
import signal
from urllib.parse import quote

import pytest

from support.session import Session, fetch
from support.waiting import until


@pytest.fixture
def nodes(members):
    return members.started(3)


def test_a_session_is_valid_on_every_node_while_its_issuer_runs(nodes):
    c1, c2, c3 = nodes
    ended, interrupted, orphaned = (Session(c3) for _ in range(3))
    assert [ended.status(node) for node in nodes] == [200] * 3
    assert ended.status(c2, "DELETE") == 204
    assert [ended.status(node) for node in nodes] == [401] * 3

    c1.api.add_user("ann")
    ann = Session(c3, "ann", "secret")
    c1.api.put("users/ann", password="new")
    assert ann.status(c2) == 401

    c3.pause()
    assert interrupted.status(c1) == 503
    c3.process.send_signal(signal.SIGCONT)
    until(lambda: interrupted.status(c1) == 200, "the session works again")

    c3.kill()
    until(lambda: orphaned.status(c1) == 401, "a new login is required", pause=0.05)
    assert Session(c1, headers=orphaned.login).status(c2) == 200


def test_lists_cover_all_nodes_and_name_the_missing_ones(nodes):
    c1, c2, c3 = nodes

    def listed(path):
        _, headers, body = fetch(c1, "GET", f"/api/{path}?scope=cluster", c1.api.login)
        items = json.loads(body)
        return {item.get("channel_details", item).get("node") or item["name"] for item in items}, headers["X-Fairlead-Missing-Nodes"]

    for node in nodes:
        channel = node.channel()
        channel.basic_consume(channel.queue_declare("", exclusive=True).method.queue, print)
    names, lists = {f"fairlead@{node.name}" for node in nodes}, ["connections", "channels", "consumers", "events"]
    until(lambda: all(listed(path) == (names, None) for path in lists))
    assert len(c1.api.get("connections")) == 1
    (remote,) = c2.api.get("connections")
    assert listed(f"connections/{quote(remote['name'])}/channels") == ({"fairlead@c2"}, None)
    assert all(node["version"] and node["sockets_used"] and node["disk_free"] for node in c1.api.get("nodes?scope=cluster"))
    assert c1.api.add_user("ann").get("connections?scope=cluster") == []

    c3.kill()
    assert [listed(path) for path in lists] == [(names - {"fairlead@c3"}, "fairlead@c3")] * len(lists)
    assert listed("nodes") == (names, "fairlead@c3")
