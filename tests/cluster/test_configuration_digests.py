"""Nodes report differences between the users and policies in their configuration files."""

import json

from cluster.members import start, together
from support.waiting import until

GUEST = {"name": "guest", "password": "guest", "tags": ["administrator"]}
POLICIES = [{"name": name, "pattern": name, "definition": {"max-length": 5}} for name in ("a", "b")]


def differences(node):
    """The sections that differ by node, and the metric's counts for users and policies."""
    metrics = node.metrics()
    counts = [metrics[f'fairlead_cluster_configuration_differs{{section="{section}"}}'] for section in ("users", "policies")]
    return {it["name"]: it["configuration_differs"] for it in node.status()["nodes"] if it["configuration_differs"]}, counts


def reload(node, **settings):
    node.settings.update(settings)
    node.configure(json.dumps({**node.settings, "cluster": node.section}, default=str))


def test_differences_are_reported_until_a_reload_removes_them(members):
    c1, c2 = members.planned(2)
    c1.settings.update(users=[GUEST, {"name": "ann", "password": "one"}], policies=POLICIES)
    c2.settings.update(users=[GUEST], policies=POLICIES[:1])
    together(*start(c1, c2))
    until(lambda: differences(c1) == ({"c2": ["users", "policies"]}, [1, 1]), "both differences")
    c2.logs("WARN", "node c1 has other configured users and policies")
    assert "Node c2 has other configured users and policies" in c1.ctl("status")

    # Neither passwords nor the order count.
    reload(c2, users=[{"name": "ann", "password": "two"}, GUEST])
    until(lambda: differences(c1) == ({"c2": ["policies"]}, [0, 1]), "the same users")
    reload(c2, policies=POLICIES[::-1])
    until(lambda: differences(c1) == differences(c2) == ({}, [0, 0]), "the same policies")
    c1.logs("node c2 has the same configured users and policies")


def test_a_node_warns_if_another_one_stores_a_user_of_its_configuration(members):
    c1, c2 = members.planned(2)
    c1.settings["users"] = [{"name": "bob", "password": "from-the-file"}]
    # The built-in guest may not exist in a cluster in which one node configures users.
    c2.settings["users"] = [GUEST]
    together(*start(c1, c2))
    c2.api.put("users/bob", password="over-http", tags="")
    c1.logs("bob", "has stored a user that this node's configuration defines")
