"""What is administered on one node holds on the other, and what operators see of a cluster."""

import json

import pika
import pytest

from cluster.members import check_flow, start, together
from support.client import Client
from support.steps import channel_refused, depth, get_bodies
from support.waiting import until


def test_users_permissions_and_virtual_hosts_hold_at_once(pair):
    c1, c2 = pair
    c1.api.put("vhosts/shop")
    c2.api.put("users/ann", password="secret", tags="")
    c1.api.put("permissions/shop/ann", configure="^ann", write=".*", read=".*")
    login = {"virtual_host": "shop", "credentials": pika.PlainCredentials("ann", "secret")}
    channel = c2.connect(**login).channel()
    channel.queue_declare("anns")
    with channel_refused(403):
        channel.queue_declare("bobs")
    assert [queue["name"] for queue in c1.api.get("queues/shop")] == ["anns"]
    c2.api.delete("users/ann")
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        c1.connect(**login)
    c1.api.delete("vhosts/shop")
    c2.api.refused(404, "GET", "vhosts/shop")


def test_a_replaced_password_holds_on_every_node_until_its_overlap_ends(pair):
    c1, c2 = pair
    c1.api.put("users/rita", password="old", tags="")
    c1.api.put("permissions/%2F/rita", configure="", write="", read="")
    c1.api.put("users/rita", password="new", previous_password_seconds=600)
    for password in ("old", "new"):
        c2.connect(credentials=pika.PlainCredentials("rita", password)).close()
    assert c2.api.get("users/rita")["previous_password_expires_at"] > 0
    c2.api.put("users/rita", previous_password_seconds=0)
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        c1.connect(credentials=pika.PlainCredentials("rita", "old"))


def test_a_policy_reaches_a_queue_of_the_other_node(pair, name):
    channel = pair[0].channel()
    channel.queue_declare(name)
    pair[1].api.put("policies/%2F/short", pattern=name, definition={"max-length": 2})
    for body in "abc":
        channel.basic_publish("", name, body)
    assert get_bodies(channel, name, 2) == [b"b", b"c"]


@pytest.fixture
def filled(pair, name):
    """The path of a queue on c1 with three messages."""
    pair[0].api.put(f"queues/%2F/{name}", durable=True)
    channel = pair[0].channel()
    for body in "abc":
        channel.basic_publish("", name, body)
    return f"queues/%2F/{name}"


def test_figures_of_a_queue_of_the_other_node(pair, filled):
    assert pair[1].api.get(filled)["messages_ready"] == 3
    assert [node.api.get(filled)["node"] for node in pair] == ["fairlead@c1"] * 2


def test_metrics_count_a_queue_on_its_own_node_only(pair, filled, name):
    ready = pair[1].api.get("overview")["queue_totals"]["messages_ready"]
    assert [name in node.fetch("/metrics")[1] for node in pair] == [True, False]
    assert sum(node.metrics()["fairlead_messages_ready"] for node in pair) == ready >= 3
    assert sum(node.metrics("/metrics/rabbitmq")["rabbitmq_queue_messages_ready"] for node in pair) == ready


def test_a_move_drops_nothing_in_a_short_queue_of_the_other_node(pair, filled, name):
    channel = pair[0].channel()
    channel.queue_declare(f"{name}.short", arguments={"x-max-length": 2})
    channel.basic_publish("", f"{name}.short", "first")
    assert pair[1].api.post(f"{filled}/move", destination=f"{name}.short")["moved"] == 1
    assert get_bodies(channel, f"{name}.short", 2) == [b"first", b"a"]


def test_a_queue_whose_node_is_away(members):
    c1, c2 = members.started(2)
    c2.api.put("queues/%2F/far", durable=True, arguments={"x-queue-type": "quorum"})
    c1.api.put("queues/%2F/near")
    c1.channel().basic_publish("", "near", "stays")
    c1.api.get("healthchecks/node/fairlead@c2")
    c2.kill()
    until(lambda: c1.api.get("queues/%2F/far")["state"] == "down", "the queue is down")
    queue = c1.api.get("queues/%2F/far")
    assert (queue["leader"], queue["members"], queue["online"]) == ("fairlead@c2", ["fairlead@c2"], [])
    c1.api.refused(503, "GET", "healthchecks/node/fairlead@c2")
    assert "c2" in c1.api.refused(503, "DELETE", "queues/%2F/far/contents")
    assert "c2" in c1.api.refused(503, "POST", "queues/%2F/far/get", count=1, ackmode="ack_requeue_true", encoding="auto")
    message = {"routing_key": "far", "properties": {}, "payload": "", "payload_encoding": "string"}
    assert "c2" in c1.api.refused(503, "POST", "exchanges/%2F/amq.default/publish", **message)
    assert "its node is unavailable" in c1.api.post("queues/%2F/near/move", destination="far")["stopped"]
    assert get_bodies(c1.channel(), "near", 1) == [b"stays"]
    c1.kill()
    assert "joined" in c1.start().api.refused(503, "POST", "queues/%2F/near/move", destination="far")


def test_purge_and_delete_from_the_other_node(pair, filled, name):
    c1, c2 = pair
    c2.api.refused(400, "DELETE", f"{filled}?if-empty=true")
    c2.api.delete(f"{filled}/contents")
    assert depth(c1.channel(), name) == 0
    c2.api.delete(filled)
    c1.api.refused(404, "GET", filled)


def test_publish_and_get_from_the_other_node(pair, filled, name):
    api = pair[1].api
    assert api.post("exchanges/%2F/amq.default/publish", routing_key=name, properties={}, payload="d", payload_encoding="string")["routed"]
    got = api.post(f"{filled}/get", count=5, ackmode="ack_requeue_false", encoding="auto")
    assert [message["payload"] for message in got] == list("abcd")
    assert depth(pair[0].channel(), name) == 0


def test_status_nodes_and_metrics(pair):
    c1, c2 = pair
    check_flow(c1, c2)
    until(lambda: c1.status()["map"] == c2.status()["map"], "both have the same map")
    assert json.loads(c1.ctl("status", "--json"))["cluster"] == c2.status()["cluster"]
    _, states, shares = ([line.split() for line in table.splitlines()] for table in c2.ctl("status").split("\n\n"))
    assert [row[:2] for row in states] == [["NAME", "STATE"], ["c1", "up"], ["c2", "up"]]
    assert [(row[0], row[2], row[-1]) for row in shares] == [("NAME", "DUTY", "CAN_STOP"), ("c1", "serving", "false"), ("c2", "serving", "false")]
    assert [(node["name"], node["running"]) for node in c2.api.get("nodes")] == [("fairlead@c2", True), ("fairlead@c1", True)]
    assert c2.api.get("nodes/fairlead@c1")["running"]
    metrics = c1.metrics()
    assert (metrics['fairlead_cluster_nodes{state="up"}'], metrics["fairlead_cluster_cut_off"]) == (2, 0)
    assert metrics['fairlead_link_bytes_total{direction="sent",peer="c2"}'] > 0
    assert c2.metrics()["fairlead_cluster_commit_seconds_count"] > 0


def test_only_administrators_change_the_members(pair):
    api = pair[0].api
    watcher = api.add_user("watcher", "monitoring")
    assert watcher.get("cluster")["name"] == "c1"
    api.add_user("tenant").refused(403, "GET", "cluster")
    for path in ("cluster/forget", "cluster/found"):
        watcher.refused(403, "POST", path, name="c2", without=["c2"])
        Client(pair[0], None).refused(401, "POST", path, name="c2", without=["c2"])
        assert "expected" in api.refused(400, "POST", path)
    assert "c9" in api.refused(404, "POST", "cluster/forget", name="c9")
    assert "c2" in api.refused(409, "POST", "cluster/forget", name="c2", lost=True)
    api.refused(409, "POST", "cluster/found", without=["c2"])


def test_all_nodes_may_have_the_same_definitions_and_topology(members, tmp_path):
    definitions = {
        "users": [{"name": "guest", "password": "guest", "tags": "administrator"}],
        "permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
        "queues": [{"name": "imported", "vhost": "/", "durable": True}],
    }
    (tmp_path / "definitions.json").write_text(json.dumps(definitions))
    c1, c2 = members.planned(2)
    for node in (c1, c2):
        node.settings.update(definitions=tmp_path / "definitions.json", topology={"queues": [{"name": "declared"}]})
    together(*start(c1, c2))
    for queue in ("imported", "declared"):
        c1.channel().basic_publish("", queue, "one", mandatory=True)
        assert get_bodies(c2.channel(), queue, 1) == [b"one"]


def test_a_single_broker_says_that_it_has_no_cluster(members):
    (single,) = members.planned(1)
    single.section = None
    assert "clustering is not enabled" in single.start().ctl("status", code=1)
    assert not [metric for metric in single.metrics() if metric.startswith("fairlead_cluster")]
