"""Where new queues are placed."""

from collections import Counter

import pytest
from pika.exceptions import ChannelClosedByBroker

from cluster.members import Members, start, together
from cluster.replicas import are_current, are_led_as_preferred, leader_of
from support.publishing import PERSISTENT
from support.steps import get_one
from support.waiting import until

LOCAL = {"x-quorum-initial-group-size": 1}


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("three")) as members:
        nodes = members.started(3)
        until(lambda: are_current(nodes), "the groups are founded")
        yield nodes


def test_queues_that_name_one_node_can_share_a_transaction_without_groups(pair, name):
    queues = [f"{name}.{node.name}" for node in pair]
    for node, queue in zip(pair, queues, strict=True):
        node.channel().queue_declare(queue, durable=True, arguments={"x-queue-node": "c2"})
    assert [pair[0].queue(queue)["node"] for queue in queues] == ["fairlead@c2"] * 2
    channel = pair[0].channel(confirms=False)
    channel.tx_select()
    for queue in queues:
        channel.basic_publish("", queue, b"both", PERSISTENT)
    channel.tx_commit()
    assert [get_one(channel, queue).body for queue in queues] == [b"both"] * 2


@pytest.mark.parametrize("value", ["c9", "", 2])
def test_a_declaration_that_names_no_member_is_refused(pair, value):
    with pytest.raises(ChannelClosedByBroker, match='406.*x-queue-node is .*, expected one of {"c1", "c2"}'):
        pair[0].channel().queue_declare("nowhere", arguments={"x-queue-node": value})


def test_a_configured_queue_is_declared_by_the_node_that_it_names(members):
    nodes = members.planned(2)
    queues = [{"name": f"on-{name}", "arguments": {"x-queue-node": name}} for name in ("c1", "c2", "c9")]
    bindings = [{"source": "amq.fanout", "destination": queue["name"]} for queue in queues]
    for node in nodes:
        node.settings["topology"] = {"queues": queues, "bindings": bindings}
    c1, _ = together(*start(*nodes))
    c1.channel().basic_publish("amq.fanout", "", b"each")
    found = {queue["name"]: (queue["node"], queue["messages"]) for queue in c1.api.get("queues")}
    assert found == {"on-c1": ("fairlead@c1", 1), "on-c2": ("fairlead@c2", 1)}
    c1.logs("on-c9", "a configured queue is not declared")


def test_a_replicated_queue_is_led_by_the_node_that_it_names(three):
    three[0].channel().queue_declare("led", durable=True, arguments={"x-queue-node": "fairlead@c3"})
    assert until(lambda: leader_of(three[0], "led"), "the queue has a leader") == "c3"
    assert len(three[0].queue("led")["members"]) == 3


def leaders(node, queues):
    """How many of these queues each node leads."""
    until(lambda: are_led_as_preferred(node), "the groups have their usual leaders")
    return Counter(leader_of(node, queue) for queue in queues)


def test_a_client_gets_its_queues_on_its_own_node(three, name):
    queues, channel = [f"{name}.{number}" for number in range(3)], three[1].channel()
    for queue in queues:
        channel.queue_declare(queue, durable=True)
    assert leaders(three[0], queues) == {"c2": 3}


@pytest.mark.long
@pytest.mark.parametrize("way", ["singly", "import"])
def test_no_node_leads_most_of_the_queues_that_are_declared_over_http(three, name, way):
    queues = [f"{name}.{number}" for number in range(30)]
    if way == "import":
        three[0].api.post("definitions", queues=[{"vhost": "/", "name": queue} for queue in queues])
    else:
        for queue in queues:
            three[0].api.put(f"queues/%2F/{queue}", durable=True)
    found = leaders(three[0], queues)
    assert found.keys() == {"c1", "c2", "c3"} and max(found.values()) <= 15, found


@pytest.mark.long
def test_configured_queues_are_spread_over_the_nodes(members):
    nodes, queues = members.planned(3), [f"configured-{number}" for number in range(30)]
    for node in nodes:
        node.settings["topology"] = {"queues": [{"name": queue, "durable": True} for queue in queues]}
    together(*start(*nodes))
    found = leaders(nodes[0], queues)
    assert found.keys() == {"c1", "c2", "c3"} and max(found.values()) <= 15, found


def test_an_import_spreads_its_queues_over_the_groups_and_keeps_the_named_nodes(three):
    names = [f"imported-{number}" for number in range(200)]
    queues = [{"vhost": "/", "name": name} for name in names]
    queues.append({"vhost": "/", "name": "named", "arguments": {**LOCAL, "x-queue-node": "c2"}})
    bindings = [{"vhost": "/", "source": "amq.topic", "destination": name, "destination_type": "queue", "routing_key": "k"} for name in names]
    three[0].api.accepted("POST", "definitions", {"queues": queues, "bindings": bindings})
    three[1].channel().basic_publish("amq.topic", "k", b"each")
    found = {queue["name"]: queue for queue in three[2].api.get("queues")}
    assert found["named"]["node"] == "fairlead@c2" and {found[name]["messages"] for name in names} == {1}
    # Twelve groups have a share of 17 each. Concurrent declarations are counted only approximately.
    assert max(Counter(found[name]["group"] for name in names).values()) <= 25


def test_an_import_leaves_out_the_node_of_another_cluster(pair, name):
    queues = [{"vhost": "/", "name": name, "arguments": {"x-queue-node": "c9"}}]
    for path in ("definitions?dry_run=true", "definitions"):
        (line,) = pair[0].api.accepted("POST", path, {"queues": queues})["left_out"]
        assert name in line and "x-queue-node" in line and "no such node" in line
    assert pair[1].queue(name)["arguments"] == {}
