"""`cluster.adopt`: the data directory of a single broker becomes the first node of a cluster."""

import json
import shutil
import time

import pika
import pytest

from cluster.adopting import ANN, check_furnished, furnish, hand_over
from cluster.members import free_address, start, together
from support import provided
from support.client import Client
from support.node import Node
from support.publishing import PERSISTENT
from support.steps import get_one
from support.waiting import until


def stopped_broker(members):
    """The data directory of a single broker that was killed, and its definitions."""
    single = members.make(kind=Node)
    definitions = furnish(single.start())
    single.kill()
    return single.folder / "data", definitions


def refused(node, words):
    node.spawn()
    assert node.ended() != 0
    assert words in node.log()


def test_a_single_broker_becomes_three_nodes(members):
    # The node whose name sorts first would otherwise bootstrap the cluster.
    *empty, adopter = nodes = members.planned(3, adopt=True)
    data, definitions = stopped_broker(members)
    start(*empty)
    until(lambda: all("c3" in node.status()["waiting_for"] for node in empty), "the empty nodes wait")
    start(hand_over(data, adopter))
    together(*nodes)
    empty[0].channel().queue_declare("new", durable=True)
    assert len(adopter.queue("new")["members"]) == 3
    empty[0].api.delete("queues/%2F/new")
    adopter.restart(None)
    check_furnished(together(*nodes)[0], definitions)


@pytest.mark.extended
@pytest.mark.parametrize("is_changed", [False, True])
def test_an_adopted_broker_keeps_the_history_of_its_definitions_file(members, tmp_path, is_changed):
    def write(**tags):
        users = [{"name": name, "password": "guest", "tags": tag} for name, tag in {"guest": "administrator", **tags}.items()]
        (tmp_path / "definitions.json").write_text(json.dumps({"users": users}))

    settings, single = {"definitions": str(tmp_path / "definitions.json"), "skip_unchanged_definitions": True}, members.make(kind=Node)
    write(ann="administrator", bob="administrator")
    single.configure(json.dumps(settings))
    Client(single.start()).delete("users/bob")
    single.kill()
    if is_changed:
        write(ann="management")
    nodes = members.planned(3, adopt=True)
    for node in nodes:
        node.settings |= settings
    hand_over(single.folder / "data", nodes[0])
    users = Client(together(*start(*nodes))[0]).get("users")
    assert {it["name"]: it["tags"] for it in users} == {"guest": ["administrator"], "ann": ["management" if is_changed else "administrator"]}


@pytest.mark.extended
def test_the_refusal_of_a_single_brokers_directory_names_the_key(members):
    node = hand_over(stopped_broker(members)[0], members.one("s", {"s": free_address()}))
    refused(node, "set `cluster.adopt: true`")
    assert not (node.folder / "data/cluster").exists()


@pytest.mark.long
def test_two_directories_with_data_wait_until_one_is_emptied(members):
    first, second, _ = nodes = members.planned(3, adopt=True)
    for node in (first, second):
        data, definitions = stopped_broker(members)
        hand_over(data, node)
    start(*nodes)
    for node in (first, second):
        until(lambda node=node: "can adopt only one" in node.status()["waiting_for"], "the reason")
    assert [node.status()["cluster"] for node in nodes] == [None] * 3

    first.terminate()
    single = members.make(kind=Node)
    shutil.rmtree(first.folder / "data/cluster")
    hand_over(first.folder / "data", single).start()
    with single.connect(credentials=ANN, virtual_host="shop") as connection:
        assert get_one(connection.channel(), "orders").body.strip() == b"0"
    start(first)
    check_furnished(together(*nodes)[0], definitions)


@pytest.mark.long
def test_an_existing_cluster_adopts_nothing(members):
    member = members.started(1)[0]
    node = members.one("late", {**member.section["peers"], "late": free_address()}, adopt=True)
    hand_over(stopped_broker(members)[0], node).start()
    until(lambda: "only a new cluster can adopt" in node.status()["waiting_for"], "the reason")
    assert list(member.states()) == ["c1"]


@pytest.mark.long
def test_a_member_refuses_a_single_brokers_journal_and_a_new_node_that_of_a_member(members):
    member = members.started(1, adopt=True)[0]
    member.channel().queue_declare("own", durable=True)
    member.terminate()
    other = members.one("other", {"other": free_address()}, adopt=True)
    (other.folder / "data").mkdir()
    (member.folder / "data/journal").rename(other.folder / "data/journal")
    refused(other, "has belonged to a cluster node")

    data, definitions = stopped_broker(members)
    (data / "journal").rename(member.folder / "data/journal")
    refused(member, "a cluster that has not adopted it")
    member.log_path.unlink()
    shutil.rmtree(member.folder / "data/cluster")
    check_furnished(together(member.start())[0], definitions)


@pytest.mark.long
def test_a_directory_of_the_earlier_release_is_adopted(members):
    adopter, *empty = members.planned(3, adopt=True)
    single = members.make(kind=Node)
    single.binary = provided("EARLIER_FAIRLEAD")
    Client(single.start()).add_user("ann")
    single.channel().queue_declare("old", durable=True)
    single.channel().basic_publish("", "old", b"kept", PERSISTENT)
    single.terminate()
    together(*start(*empty, hand_over(single.folder / "data", adopter)))
    with empty[0].connect(credentials=ANN) as connection:
        assert get_one(connection.channel(), "old").body == b"kept"


@pytest.mark.long
def test_a_prepared_branch_is_committed_through_another_node(members, qpid):
    adopter, *empty = members.planned(3, adopt=True)
    single = members.make(kind=Node).start()
    single.channel().queue_declare("work", durable=True)
    single.channel().basic_publish("", "work", b"old", PERSISTENT)
    worker = qpid(single)
    assert worker.start("worker", "branch") == 0
    assert worker.take("worker", "work", 1) == ["old"]
    worker.put("worker", "work", "new")
    assert (worker.end("worker", "branch"), worker.prepare("worker", "branch")) == (0, 0)
    single.kill()
    together(*start(*empty, hand_over(single.folder / "data", adopter)))
    manager, channel = qpid(empty[0]), empty[1].channel()
    assert (manager.recover("manager"), channel.basic_get("work")[2]) == (["branch"], None)
    assert manager.commit("manager", "branch") == 0
    assert (get_one(channel, "work").body, channel.basic_get("work")[2]) == (b"new", None)


PHASES = ["journal read", "Listening for other nodes", "belongs to cluster", "importing the definitions", "has adopted", "node c2 has joined"]


@pytest.mark.long
@pytest.mark.parametrize("first", range(len(PHASES)), ids=PHASES)
def test_kills_in_every_phase_only_repeat_the_import(members, first):
    adopter, *empty = members.planned(3, adopt=True)
    single = members.make(kind=Node).start()
    definitions = furnish(single)
    # A repeated start must not bring the built-in guest back.
    Client(single, "ann:secret").delete("users/guest")
    for kind, key in [("users", "name"), ("permissions", "user")]:
        definitions[kind] = [it for it in definitions[kind] if it[key] != "guest"]
    single.kill()
    hand_over(single.folder / "data", adopter)
    start(*empty)
    for phase in PHASES[first:]:
        adopter.spawn()
        # A start that follows a kill may be past some phases, so it gets only a moment to log them.
        limit = time.monotonic() + (30 if phase == PHASES[first] else 1)
        until(lambda phase=phase, limit=limit: phase in adopter.log() or time.monotonic() > limit, phase, pause=0.0005)
        adopter.kill()
    together(adopter.start(), *empty)
    check_furnished(empty[0], definitions)
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        adopter.connect()
