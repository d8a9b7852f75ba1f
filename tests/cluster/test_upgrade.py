"""A cluster of 1.0.0-rc.1 is upgraded node by node under load. The nodes of an older build restart together, and keep their data."""

import itertools
import signal
import subprocess
from contextlib import ExitStack

import pika
import pytest

from cluster.adopting import check_furnished, definitions, furnish
from cluster.counting import Consumer, Publisher, flows_again
from cluster.members import check_flow, free_address, start, together
from cluster.replicas import are_current
from cluster.upgrading import restart_together, started_with, stop_for_upgrade
from support import provided
from support.node import HTTP_ADDRESS, binary
from support.publishing import PERSISTENT, publish_confirmed
from support.steps import channel_refused, depth, get_bodies, get_one, is_empty
from support.waiting import until

pytestmark = pytest.mark.long

LOCAL = {"x-quorum-initial-group-size": 1}
REPLICATED = {"x-queue-type": "quorum"}
# The cluster formats of 1.0.0-rc.1 and of the current build.
OLDEST_FORMAT, FORMAT = 16, 17
# The builds that have no rolling upgrade. The first one has no replicated queues.
OLDER_BUILDS = ["EARLIER_FAIRLEAD", "PREVIOUS_FAIRLEAD", "LATEST_FAIRLEAD"]
ADVICE = "restart all nodes together with the new version, or first upgrade them all to 1.0.0-rc.1"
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


def check_format(node, older):
    """The cluster keeps the format of 1.0.0-rc.1 while it waits for the nodes with the names `older`."""
    expected = OLDEST_FORMAT if older else FORMAT
    until(lambda: (node.status()["cluster_format"], sorted(node.status()["format_waits_for"])) == (expected, older), "the format")
    assert all(name in node.ctl("status").splitlines()[-1] for name in older)


def declare_with_backlog(node, name, arguments=None):
    with node.connect() as connection:
        connection.channel().queue_declare(name, durable=True, arguments=arguments)
        publish_confirmed(connection, name, *BACKLOG, delivery_mode=2)


def check_backlog(node, name):
    channel = node.channel()
    assert get_bodies(channel, name, len(BACKLOG)) == BACKLOG
    assert is_empty(channel, name)


def check_a_new_queue_survives_its_leader(nodes):
    declare_with_backlog(nodes[0], "new")
    queue = nodes[0].api.get("queues/%2F/new")
    assert queue["members"] == [f"fairlead@{node.name}" for node in nodes]
    leader, other, _ = sorted(nodes, key=lambda node: f"fairlead@{node.name}" != queue["leader"])
    leader.kill()
    assert get_bodies(other.channel(), "new", len(BACKLOG)) == BACKLOG


@pytest.mark.parametrize("leader_first", [True, False], ids=["leader_first", "leader_last"])
def test_a_rolling_upgrade_loses_nothing(members, leader_first):
    nodes, names = members.planned(3), (f"q{number}" for number in itertools.count())
    for node in nodes:
        node.binary, node.amqp = provided("RC_1_FAIRLEAD"), free_address()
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
            node.binary = binary()
            node.start()
            together(*nodes)
            flows_again(publishers, consumers, f"the upgrade of {node.name}")
            check_format(node, [one.name for one in nodes if one.binary != binary()])
            for home, other in itertools.permutations(nodes, 2):
                use_across(home, other, next(names))
            until(lambda: len({node.status()["map"]["hash"] for node in nodes}) == 1, "all nodes have the same metadata")
    for home in nodes:
        check_backlog(nodes[0], f"{home.name}.backlog")


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed_and_one_is_late"])
@pytest.mark.parametrize("release", OLDER_BUILDS)
def test_a_cluster_of_an_older_build_restarts_together_and_keeps_everything(members, release, how):
    nodes, has_groups = started_with(members, release), release != "EARLIER_FAIRLEAD"
    if has_groups:
        until(lambda: are_current(nodes), "the groups are founded", pause=0.1)
    furnish(nodes[0])
    for node in nodes:
        # Without groups, every queue is local, and must stay so when the cluster gets groups.
        declare_with_backlog(node, f"{node.name}.local", LOCAL if has_groups else None)
        if has_groups:
            declare_with_backlog(node, f"{node.name}.replicated", REPLICATED)

    if how == signal.SIGTERM:
        restart_together(nodes)
    else:
        stop_for_upgrade(nodes, how)
        *early, late = nodes
        for node in together(*start(*early)):
            check_format(node, [late.name])
        together(*early, late.start())
    for node in nodes:
        check_format(node, [])
    until(lambda: are_current(nodes), "all replicas are current", pause=0.1)
    until(lambda: len({node.status()["map"]["hash"] for node in nodes}) == 1, "all nodes have the same metadata")

    assert sorted(host["name"] for host in nodes[1].api.get("vhosts")) == ["/", "empty", "shop"]
    # The exports of two builds differ in their fields, so this compares two nodes, and then uses each definition.
    check_furnished(nodes[1], definitions(nodes[2]))
    for home, other in zip(nodes, nodes[1:] + nodes[:1], strict=True):
        queue = home.api.get(f"queues/%2F/{home.name}.local")
        assert (queue["node"], "group" in queue) == (f"fairlead@{home.name}", False)
        check_backlog(other, f"{home.name}.local")
        if has_groups:
            assert len(home.api.get(f"queues/%2F/{home.name}.replicated")["members"]) == 3
            check_backlog(other, f"{home.name}.replicated")
    check_a_new_queue_survives_its_leader(nodes)


@pytest.mark.parametrize("release", OLDER_BUILDS)
def test_a_peer_of_an_older_build_is_refused_with_advice_that_works(members, release):
    new, *old = nodes = started_with(members, release)
    declare_with_backlog(new, "kept", LOCAL)
    stop_for_upgrade([new])
    # The node cannot become ready, so the test waits only for its log.
    new.spawn()
    for node in old:
        new.logs(f"{node.name} runs an incompatible version", ADVICE)
    check_flow(*together(*old))

    restart_together(nodes, signal.SIGKILL)
    check_format(new, [])
    check_backlog(old[0], "kept")


def test_an_old_node_keeps_serving_beside_a_leader_of_the_previous_release(members):
    new, between, old = started_with(members, "LATEST_FAIRLEAD")
    stop_for_upgrade([new])
    between.end(signal.SIGTERM)
    between.binary = provided("RC_1_FAIRLEAD")
    start(between)

    def is_led_by_the_previous_release():
        if together(between, old)[0].status()["leader"] == between.name:
            return True
        old.restart(signal.SIGTERM)
        return False

    until(is_led_by_the_previous_release, "a leader that can talk to both other nodes")
    new.spawn()
    new.logs(f"{old.name} runs an incompatible version", ADVICE)
    new.http = f"http://{HTTP_ADDRESS.search(new.log())[1]}"
    until(lambda: new.status()["leader"] == between.name, "the new node to follow")
    check_flow(between, old)
    assert old.status()["cluster_format"] == 15

    old.end(signal.SIGTERM)
    old.binary = provided("RC_1_FAIRLEAD")
    start(old)
    new.await_ready()
    check_format(new, sorted([between.name, old.name]))
    check_flow(*together(new, old))


@pytest.mark.parametrize("option", [["--dry-run"], ["--confirm", "wrong"]], ids=["dry_run", "confirm"])
def test_the_command_line_sends_no_preview_to_an_unsupported_broker(members, option):
    node = started_with(members, "EARLIER_FAIRLEAD")[0]
    declare_with_backlog(node, "kept")
    command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", "queues", "purge", "kept", *option]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 3 and "version 0.1.0 is not supported" in ended.stderr
    check_backlog(node, "kept")
