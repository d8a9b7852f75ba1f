"""A pre-settled message that a broker refuses for a shortage or an outage ends its link, because it has no outcome."""

import signal

import pytest
from proton import Delivery, Link, Message, symbol

from cluster.members import start, together
from protocols.amqp_1_0.peer import Peer
from support.delays import DELAY, HOUR
from support.waiting import until


@pytest.mark.parametrize("count", [1, 3], ids=["single", "cluster"])
def test_a_delayed_message_without_memory(members, count):
    nodes = members.planned(count)
    for node in nodes:
        node.settings["memory"] = {"page_out_above": "16 MiB", "stop_publishers_above": "32 MiB", "spill_transient": False}
    together(*start(*nodes))
    nodes[0].channel().queue_declare("mail")
    message = Message(body=bytes(2**20), annotations={symbol(DELAY): HOUR})
    with Peer(nodes[-1].port, trace=False) as peer:
        sender = peer.sender("mail")
        assert any(sender.send(message).remote_state == Delivery.REJECTED for _ in range(20))
        presettled = peer.sender("mail", link={"snd_settle_mode": Link.SND_SETTLED})
        presettled.transfer(message)
        assert presettled.error() == "amqp:resource-limit-exceeded"
        assert "memory for delayed messages" in presettled.link.remote_condition.description
        assert sender.send("not delayed").remote_state == Delivery.ACCEPTED


def test_a_message_whose_only_queue_is_down(members):
    nodes = members.started(3, replicate="none")
    nodes[2].channel().queue_declare("far", durable=True)
    with Peer(nodes[0].port) as peer:
        presettled, sender = peer.sender("far", link={"snd_settle_mode": Link.SND_SETTLED}), peer.sender("far")
        nodes[2].end(signal.SIGKILL)
        until(lambda: nodes[0].states()["c3"] == "down", "c3 is declared down")
        presettled.transfer(Message(body="lost"))
        assert presettled.error() == "amqp:resource-limit-exceeded"
        assert "'c3' is down" in presettled.link.remote_condition.description
        assert sender.send("refused").remote_state == Delivery.REJECTED
