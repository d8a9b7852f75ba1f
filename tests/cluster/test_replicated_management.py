"""What operators see of replicated queues and do with them, through the leader's node and through another."""

import json
import subprocess
from pathlib import Path

import pika
import pytest

from cluster.members import Members, start, together
from support import qpid_clients
from support.node import binary
from support.steps import depth, get_bodies
from support.waiting import TIMEOUT, until

ALL = ["fairlead@c1", "fairlead@c2", "fairlead@c3"]
CRITICAL = "health/checks/node-is-quorum-critical"


def settled(*nodes):
    """Waits until these nodes see a leader and three current replicas in each group."""

    def is_settled(node):
        groups = node.status()["groups"]
        return groups and all(group["leader"] and sum(it["current"] for it in group["replicas"]) == 3 for group in groups)

    until(lambda: all(map(is_settled, nodes)), "all replicas are current", pause=0.05)
    return nodes


def run(*arguments, code=0):
    ended = subprocess.run([binary(), *map(str, arguments)], capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode == code, ended.stdout + ended.stderr
    return ended.stdout + ended.stderr


def fill_letters(node, queue, bodies="abc", **arguments):
    """Declares a durable queue with confirmed messages, and returns its path."""
    with node.connect() as connection:
        channel = connection.channel()
        channel.queue_declare(queue, durable=True, arguments=arguments)
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2, headers={"letter": body[:1]}))
    return f"queues/%2F/{queue}"


def payloads(messages):
    return "".join(message["payload"] for message in messages)


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("trio")) as members:
        yield settled(*members.started(3, replicate="durable"))


@pytest.fixture
def name(request):
    return request.node.name.replace("[", ".").replace("]", "")


@pytest.fixture
def filled(trio, name):
    """The path of a replicated queue with three messages."""
    return fill_letters(trio[0], name)


@pytest.fixture
def leader(trio, filled):
    return trio[ALL.index(trio[0].api.get(filled)["leader"])]


@pytest.fixture(params=["leader", "follower"])
def node(request, trio, leader):
    """The node that gets the operator's requests."""
    return leader if request.param == "leader" else next(one for one in trio if one is not leader)


def test_the_status_shows_groups_and_counts_local_queues(trio, filled, leader, name):
    before = trio[1].status()["local_durable_queues"]
    local = fill_letters(trio[1], f"{name}.local", **{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
    assert (trio[1].api.get(local)["members"], "group" in trio[1].api.get(local)) == (["fairlead@c2"], False)
    number = leader.api.get(filled)["group"]
    for node in trio:
        until(lambda node=node: [it["behind_bytes"] for it in node.status()["groups"][number]["replicas"]] == [0, 0, 0], "no replica is behind")
        status = node.status()
        assert (len(status["groups"]), status["groups"][number]["leader"], status["local_durable_queues"]) == (12, leader.name, before + 1)
    text = trio[2].ctl("status")
    assert [str(number), leader.name, str(status["groups"][number]["queues"]), "c1,c2,c3", "0"] in map(str.split, text.splitlines())
    assert f"Durable queues that are not replicated: {before + 1}" in text


def test_a_queue_shows_its_leader_members_and_counts(node, leader, filled, name):
    queue = node.api.get(filled)
    assert (queue["node"], queue["leader"], queue["state"]) == (f"fairlead@{leader.name}", f"fairlead@{leader.name}", "running")
    assert (queue["members"], queue["online"]) == (ALL, ALL)
    assert (queue["messages_ready"], queue["message_bytes"], queue["message_bytes_persistent"], queue["message_stats"]["publish"]) == (3, 3, 3, 3)
    assert [it["messages"] for it in node.api.get("queues") if it["name"] == name] == [3]
    head, row = run("ctl", "--url", node.http, "--user", "guest:guest", "queues", "show", name).splitlines()
    shown = dict(zip(head.split(), row.split(), strict=True))
    assert (shown["LEADER"], json.loads(shown["MEMBERS"]), json.loads(shown["ONLINE"])) == (queue["leader"], ALL, ALL)


def test_only_the_leader_exports_a_queue(trio, filled, leader, name):
    for path in ("/metrics", "/metrics/per-object"):
        assert [node for node in trio if f'queue="{name}"' in node.fetch(path)[1]] == [leader]
    queues, metrics = leader.api.get("queues"), [node.metrics() for node in trio]
    ready = sum(queue["messages_ready"] for queue in queues)
    assert [sum(it[key] for it in metrics) for key in ("fairlead_messages_ready", "fairlead_queues")] == [ready, len(queues)]
    for node in trio:
        overview = node.api.get("overview")
        assert (overview["queue_totals"]["messages_ready"], overview["object_totals"]["queues"]) == (ready, len(queues))
    group = leader.api.get(filled)["group"]
    assert [it[f'fairlead_group_leader{{group="{group}"}}'] for it in metrics] == [node is leader for node in trio]
    assert [f'fairlead_group_behind_bytes{{group="{group}",replica="c2"}}' in it for it in metrics] == [node is leader for node in trio]
    assert leader.metrics()["fairlead_group_commit_seconds_count"] >= 3
    assert [it["fairlead_groups_without_leader"] for it in metrics] == [0, 0, 0]


def test_consumers_are_listed_and_prevent_a_conditional_deletion(trio, node, filled, name):
    with node.connect() as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=2)
        channel.basic_consume(name, lambda *_: None, consumer_tag="worker")
        for other in trio:
            until(lambda other=other: other.api.get(filled)["messages_unacknowledged"] == 2, "two deliveries")
            assert other.api.get(filled)["consumers"] == 1
            assert "1 consumer" in other.api.refused(400, "DELETE", f"{filled}?if-unused=true")
        details = until(lambda: node.api.get(filled)["consumer_details"], "the consumer is listed")
        assert [(it["consumer_tag"], it["active"]) for it in details] == [("worker", True)]


def test_publish_get_browse_and_search(node, leader, filled, name):
    message = {"routing_key": name, "properties": {}, "payload": "d", "payload_encoding": "string"}
    assert node.api.post("exchanges/%2F/amq.default/publish", **message)["routed"]
    assert payloads(node.api.post(f"{filled}/browse", count=9)) == "abcd"
    assert payloads(node.api.post(f"{filled}/browse", count=9, selector="letter = 'b'")) == "b"
    page = leader.api.post(f"{filled}/browse", count=2, paged=True)
    assert payloads(page["items"] + leader.api.post(f"{filled}/browse", count=9, paged=True, after=page["next"])["items"]) == "abcd"
    assert payloads(node.api.post(f"{filled}/get", count=2, ackmode="ack_requeue_true")) == "ab"
    got = node.api.post(f"{filled}/get", count=9, ackmode="ack_requeue_false")
    assert (payloads(got), [it["redelivered"] for it in got]) == ("abcd", [True, True, False, False])
    assert depth(node.channel(), name) == 0


def test_purge_and_delete(trio, node, filled, name):
    assert "not empty" in node.api.refused(400, "DELETE", f"{filled}?if-empty=true")
    assert node.api.delete(f"{filled}/contents") == {"messages": 3}
    node.api.delete(f"{filled}?if-empty=true&if-unused=true")
    for other in trio:
        other.api.refused(404, "GET", filled)
        until(lambda other=other: f'queue="{name}"' not in other.fetch("/metrics")[1], "the queue has no metrics")


@pytest.mark.parametrize("replicas", [1, 3])
def test_move_and_move_back(trio, node, filled, name, replicas):
    target = fill_letters(trio[2], f"{name}.target", "", **{"x-max-length": 2, "x-queue-type": "quorum", "x-quorum-initial-group-size": replicas})
    assert node.api.post(f"{filled}/move", destination=f"{name}.target", selector="letter = 'b'")["moved"] == 1
    report = node.api.post(f"{filled}/move", destination=f"{name}.target")
    assert (report["moved"], "is full" in report["stopped"]) == (1, True)
    assert node.api.post(f"{target}/move", destination=name) == {"moved": 2, "skipped": 0, "stopped": None}
    assert get_bodies(node.channel(), name, 3) == [b"c", b"b", b"a"]


def test_a_policy_dead_letters_and_a_retry_returns_the_messages(trio, node, filled, name):
    dead = fill_letters(trio[1], f"{name}.dead", "")
    definition = {"dead-letter-exchange": "", "dead-letter-routing-key": f"{name}.dead", "max-length": 1}
    node.api.put(f"policies/%2F/{name}", pattern=f"^{name}$", definition=definition)
    until(lambda: node.api.get(dead)["messages"] == 2, "two dead letters")
    assert node.api.get(filled)["policy"] == name
    node.api.delete(f"policies/%2F/{name}")
    assert node.api.post(f"{dead}/retry")["moved"] == 2
    assert get_bodies(node.channel(), name, 3) == [b"c", b"a", b"b"]


def test_a_deleted_virtual_host_is_imported_again_with_empty_replicated_queues(trio, node, name):
    node.api.put(f"vhosts/{name}")
    node.api.put(f"permissions/{name}/guest", configure=".*", write=".*", read=".*")
    message = {"properties": {}, "payload": "x", "payload_encoding": "string"}
    for other in trio:
        other.api.put(f"queues/{name}/{other.name}", durable=True, arguments={"x-max-length": 5, "x-queue-node": other.name})
        assert node.api.post(f"exchanges/{name}/amq.default/publish", routing_key=other.name, **message)["routed"]
    definitions = node.api.get("definitions")
    node.api.delete(f"vhosts/{name}")
    until(lambda: all(f'vhost="{name}"' not in other.fetch("/metrics")[1] for other in trio), "the queues have no metrics")
    until(lambda: sum(other.metrics()["fairlead_queues"] for other in trio) == len(node.api.get("queues")), "the leaders have deleted the queues")
    node.api.post("definitions", **definitions)
    queues = node.api.get(f"queues/{name}")
    assert [(it["name"], it["messages"], it["members"]) for it in queues] == [(other.name, 0, ALL) for other in trio]
    assert node.api.post(f"exchanges/{name}/amq.default/publish", routing_key="c2", **message)["routed"]
    assert payloads(node.api.post(f"queues/{name}/c2/get", count=9, ackmode="ack_requeue_false")) == "x"


@pytest.mark.extended
def test_a_qmf_console_moves_reroutes_and_purges(trio, node, filled, name):
    fill_letters(node, name, "d")
    fill_letters(trio[2], f"{name}.target", "")
    node.api.post(f"bindings/%2F/e/amq.fanout/q/{name}.target")
    assert qpid_clients.run(node.port, Path(__file__).with_name("console.py"), name, f"{name}.target") == ["1 2"]
    assert get_bodies(node.channel(), f"{name}.target", 2) + get_bodies(node.channel(), name, 1) == [b"a", b"b", b"d"]


def test_the_amqp_0_10_tools_show_and_delete_a_queue(node, filled, name):
    broker = f"guest/guest@127.0.0.1:{node.port}"
    assert [name, "Y", "3", "3", "0"] in [line.split()[:5] for line in run("stat", "-q", "-b", broker).splitlines()]
    assert "not empty" in run("config", "-b", broker, "del", "queue", name, code=1)
    run("config", "-b", broker, "del", "queue", name, "--force")
    node.api.refused(404, "GET", filled)


def test_a_backup_is_refused_with_the_reason(trio, tmp_path):
    trio[0].api.post("journal/snapshot", folder=str(tmp_path / "copy"))
    until(lambda: trio[0].api.get("journal/snapshot")["state"] == "failed", "the snapshot is refused")
    assert "cluster" in trio[0].api.get("journal/snapshot")["reason"]


def test_lost_replicas_show_in_the_status_and_the_health_check(members):
    c1, c2, c3 = settled(*members.started(3, replicate="durable"))
    path = fill_letters(c1, "q")
    c1.api.get(CRITICAL)
    c3.kill()
    fill_letters(c1, "q", ["x" * 10_000])
    number = c1.api.get(path)["group"]
    until(lambda: (c2.status()["groups"][number]["replicas"][2]["behind_bytes"] or 0) > 10_000, "a follower learns the lag")
    assert (c2.api.get(path)["online"], c2.api.get(path)["state"]) == (ALL[:2], "running")
    assert "c1,c2,c3(offline)" in c2.ctl("status")
    c1.api.refused(503, "GET", CRITICAL)
    c1.kill()
    until(lambda: c2.metrics()["fairlead_groups_without_leader"] == 12, "no group has a leader")
    queue = c2.api.get(path)
    assert (queue["state"], queue["leader"], queue["members"], queue["online"]) == ("down", None, ALL, ["fairlead@c2"])
    settled(*together(c2, *start(c1, c3)))
    c1.api.get(CRITICAL)
    assert c3.api.get(path)["messages"] == 4


def test_the_journal_tools_read_the_records_of_groups(members):
    nodes = settled(*members.started(3, replicate="durable"))
    number = nodes[0].api.get(fill_letters(nodes[0], "q", ["a", "x" * (3 << 20)]))["group"]
    until(lambda: len({node.status()["groups"][number]["applied"] for node in nodes}) == 1, "all replicas have the messages")
    # A node that kept running would have the time to replace its first records by a checkpoint.
    for node in nodes:
        node.terminate()
    for node in nodes:
        assert "no damage" in run("journal", "verify", "--data-dir", node.folder / "data")
        records = [json.loads(line) for line in run("journal", "dump", "--json", "--data-dir", node.folder / "data").splitlines()]
        assert [record for record in records if record["kind"] == "unknown"] == []
        kinds = {record["kind"] for record in records if record.get("group") == number}
        assert kinds >= {"replica created", "vote", "log entry", "log applied", "replicated message", "part of a body"}
        streams = json.loads(run("journal", "stats", "--json", "--data-dir", node.folder / "data"))["streams"]
        assert [it["group"] for it in streams if it["payload_bytes"] > 3 << 20] == [number]
