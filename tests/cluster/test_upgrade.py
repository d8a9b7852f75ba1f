"""A cluster of an earlier release is upgraded node by node under load. Old and new nodes work together at every step."""

import itertools
from contextlib import ExitStack

import pika
import pytest

from cluster.counting import Consumer, Publisher, flows_again
from cluster.members import check_flow, free_address, start, together
from operations.management import company
from support import provided
from support.node import binary
from support.publishing import PERSISTENT
from support.steps import channel_refused, depth, get_bodies, get_one
from support.waiting import until

pytestmark = pytest.mark.long

LOCAL = {"x-quorum-initial-group-size": 1}
BACKLOG = [str(number).encode().ljust(2000) for number in range(200)]


def use_across(home, other, name):
    """Uses a queue that lives on `home` through `other`, with each kind of record that a link carries."""
    check_flow(other, home)
    other.api.add_user(name)
    login = pika.PlainCredentials(name, "secret")
    with home.connect(credentials=login) as owner, other.connect(credentials=login) as client:
        local, remote = owner.channel(), client.channel()
        local.queue_declare(name, durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{name}.dead", **LOCAL})
        remote.queue_declare(f"{name}.dead", durable=True, arguments=LOCAL)
        with channel_refused(406):
            client.channel().queue_declare(name, durable=False)

        remote.tx_select()
        for body in (b"rejected", b"requeued", b"purged"):
            remote.basic_publish("", name, body, PERSISTENT)
        remote.tx_commit()
        until(lambda: other.queue(name)["messages_ready"] == 3, "the statistics of the queue on the other node")

        remote = client.channel()
        remote.basic_reject(get_one(remote, name, auto_ack=False).method.delivery_tag, requeue=False)
        dead = get_one(local, f"{name}.dead")
        assert (dead.body, dead.properties.headers["x-death"][0]["queue"]) == (b"rejected", name)
        remote.basic_reject(get_one(remote, name, auto_ack=False).method.delivery_tag, requeue=True)
        again = get_one(remote, name)
        assert (again.body, again.method.redelivered) == (b"requeued", True)
        other.api.delete(f"queues/%2F/{name}/contents")
        assert depth(remote, name) == 0
        # This consumer has no prefetch limit, unlike those that run during the upgrade.
        remote.basic_cancel(remote.basic_consume(name, print))


def check_format(node, older, before):
    """What an old node cannot read is refused until the last one is upgraded."""
    expected = before if older else 17
    until(lambda: (node.status()["cluster_format"], sorted(node.status()["format_waits_for"])) == (expected, older), "the format")
    assert all(name in node.ctl("status").splitlines()[-1] for name in older)
    requests = {}
    if before <= 15:
        requests |= {"queues/%2F/jobs": {"durable": True, "arguments": {"x-message-deduplication": True, "x-deduplication-scope": "waiting"}}}
    if before <= 9:
        requests |= {
            "queues/%2F/log": {"durable": True, "arguments": {"x-queue-type": "stream"}},
            "exchanges/%2F/later": {"type": "x-delayed-message", "arguments": {"x-delayed-type": "direct"}},
        }
    if before == 1:
        requests |= {
            "exchanges/%2F/shards": {"type": "x-modulus-hash"},
            "users/strong": company.user("strong", "sha512"),
            "policies/%2F/safe": {"pattern": "^safe$", "definition": {"dead-letter-strategy": "at-least-once"}},
            "vhosts/safe": {"protected_from_deletion": True},
        }
    for path, body in requests.items():
        status, answer = node.api.request("PUT", path, body)
        assert "needs a newer cluster format" in answer["reason"] if older else status == 201, path
    if before > 1:
        return
    node.api.put("users/rotated", password="old", tags="")
    status, answer = node.api.request("PUT", "users/rotated", {"password": "new", "previous_password_seconds": 60})
    assert "needs a newer cluster format" in answer["reason"] if older else status == 204


def declare_with_backlog(node, name):
    with node.connect() as connection:
        channel = connection.channel()
        channel.queue_declare(name, durable=True)
        channel.confirm_delivery()
        for body in BACKLOG:
            channel.basic_publish("", name, body, PERSISTENT)


def check_replication(nodes):
    """The queues from before the format was raised are whole and still local. A new one survives its leader."""
    until(lambda: all(node.status()["groups"] for node in nodes), "the cluster has groups")
    older = [queue for queue in nodes[0].api.get("queues") if queue["name"] not in ("jobs", "log", "amq.delayed.later")]
    assert nodes[0].status()["local_durable_queues"] == sum(queue["durable"] for queue in older)
    for home in nodes:
        queue = nodes[0].api.get(f"queues/%2F/{home.name}.backlog")
        assert (queue["node"], "group" in queue) == (f"fairlead@{home.name}", False)
        assert get_bodies(nodes[0].channel(), f"{home.name}.backlog", len(BACKLOG)) == BACKLOG
    declare_with_backlog(nodes[0], "new")
    queue = nodes[0].api.get("queues/%2F/new")
    assert queue["members"] == [f"fairlead@{node.name}" for node in nodes]
    leader, other, _ = sorted(nodes, key=lambda node: f"fairlead@{node.name}" != queue["leader"])
    leader.kill()
    assert get_bodies(other.channel(), "new", len(BACKLOG)) == BACKLOG


@pytest.mark.parametrize("leader_first", [True, False], ids=["leader_first", "leader_last"])
@pytest.mark.parametrize(("release", "before"), [("EARLIER_FAIRLEAD", 1), ("PREVIOUS_FAIRLEAD", 9), ("LATEST_FAIRLEAD", 15), ("RC_1_FAIRLEAD", 16)])
def test_a_rolling_upgrade_loses_nothing(members, leader_first, release, before):
    nodes, names = members.planned(3), (f"q{number}" for number in itertools.count())
    for node in nodes:
        node.binary, node.amqp = provided(release), free_address()
    for node in together(*start(*nodes)):
        node.channel().queue_declare(node.name, durable=True)
        declare_with_backlog(node, f"{node.name}.backlog")
    leader = until(lambda: nodes[0].status()["leader"], "there is a leader")
    with ExitStack() as clients:
        publishers = [Publisher(node, home.name) for node in nodes for home in nodes]
        consumers = {home.name: Consumer(nodes[number - 1], home.name) for number, home in enumerate(nodes)}
        for client in (*publishers, *consumers.values()):
            clients.callback(client.stop)
        flows_again(publishers, consumers, "the start")
        for node in sorted(nodes, key=lambda node: (node.name == leader) != leader_first):
            node.terminate()
            node.binary, node.section["replicate"] = binary(), "durable"
            node.start()
            together(*nodes)
            flows_again(publishers, consumers, f"the upgrade of {node.name}")
            check_format(node, [one.name for one in nodes if one.binary != binary()], before)
            for home, other in itertools.permutations(nodes, 2):
                use_across(home, other, next(names))
            until(lambda: len({node.status()["map"]["hash"] for node in nodes}) == 1, "all nodes have the same metadata")
    if before == 1:
        check_replication(nodes)
    else:
        assert all(get_bodies(nodes[0].channel(), f"{home.name}.backlog", len(BACKLOG)) == BACKLOG for home in nodes)
