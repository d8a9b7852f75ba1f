"""Listing and closing the clients of all nodes."""

import signal
from urllib.parse import quote

import pika
import pytest

from cluster.members import start, together
from support.waiting import until


@pytest.fixture
def nodes(members):
    nodes = members.planned(2)
    nodes[0].section["lists"] = "all"
    return together(*start(*nodes))


def as_ann(node):
    return node.connect(credentials=pika.PlainCredentials("ann", "secret"))


def check_closed(connection):
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="320"):
        until(lambda: connection.process_data_events(0.05), "the connection is closed")


def test_lists_include_other_nodes_if_that_is_configured(nodes):
    c1, c2 = nodes
    for node in nodes:
        channel = node.channel()
        channel.queue_declare("q")
        channel.basic_consume("q", lambda *_: None, consumer_tag=node.name)
    both = ["fairlead@c1", "fairlead@c2"]
    until(lambda: [it["channel_details"]["node"] for it in c1.api.get("consumers")] == both, "both consumers are listed")
    for path in ("connections", "channels"):
        listed = c1.api.get(path)
        assert [it["node"] for it in listed] == both
        assert c1.api.get(f"{path}/{quote(listed[1]['name'])}")["node"] == "fairlead@c2"
        assert [it["node"] for it in c2.api.get(path)] == ["fairlead@c2"]
    assert [it["consumer_tag"] for it in c1.queue("q")["consumer_details"]] == ["c1", "c2"]
    c2.pause()
    assert [it["node"] for it in c1.api.get("connections")] == ["fairlead@c1"]
    c2.process.send_signal(signal.SIGCONT)


def test_a_user_sees_and_closes_only_their_own_connections_on_other_nodes(nodes):
    c1, c2 = nodes
    ann = c1.api.add_user("ann")
    own, other = as_ann(c2), c2.connect()
    listed = until(lambda: (listed := c1.api.get("connections")) and len(listed) == 2 and listed, "both are listed")
    names = {it["user"]: quote(it["name"]) for it in listed}
    assert [it["user"] for it in ann.get("connections")] == ["ann"]
    assert ann.request("DELETE", f"connections/{names['guest']}")[0] == 403
    ann.delete(f"connections/{names['ann']}")
    check_closed(own)
    assert other.channel().is_open


def test_the_connections_of_a_user_are_closed_on_all_nodes(nodes):
    c1, c2 = nodes
    c1.api.add_user("ann")
    connections = [as_ann(node) for node in nodes]
    until(lambda: len(c1.api.get("connections")) == 2, "both are listed")
    c2.api.delete("connections/username/ann")
    for connection in connections:
        check_closed(connection)


@pytest.mark.extended
def test_closing_a_users_connections_fails_if_a_node_does_not_answer(nodes):
    c1, c2 = nodes
    c2.pause()
    assert "'c2'" in c1.api.refused(503, "DELETE", "connections/username/guest")
