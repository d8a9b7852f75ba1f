"""What clients see after a broker is killed."""

import signal
import subprocess

import pytest
from proton import Delivery, Message

from cluster.members import Members
from cluster.replicas import are_current, are_led_as_preferred, leader_of
from protocols.amqp_1_0.peer import Transaction
from protocols.amqp_1_0.programs import JAVA, running
from support.waiting import until


def durable(bodies):
    return [Message(body=body, durable=True) for body in bodies]


def test_accepted_durable_messages_survive_a_kill_under_load(node, connect):
    sender, deliveries = connect(node, trace=False).sender("orders"), []
    while len(deliveries) <= 300 or not deliveries[300].remote_state:
        deliveries.append(sender.transfer(Message(body=len(deliveries), durable=True)))
        sender.peer.pump()
    node.restart(signal.SIGKILL)
    accepted = {number for number, delivery in enumerate(deliveries) if delivery.remote_state == Delivery.ACCEPTED}
    found = [received.message.body for received in connect(node, trace=False).receiver("/queues/orders").drain(2 * len(deliveries))]
    assert found == sorted(set(found))
    assert 300 in accepted and accepted <= set(found)


def test_only_committed_transactions_survive_a_kill(node, connect):
    peer = connect(node)
    peer.publish("orders", *durable(["open", "committed"]))
    for order in peer.receiver("orders").drain():
        transaction = Transaction(peer.coordinator())
        transaction.settle(order)
        peer.sender("invoices").send(order.message, transaction)
    transaction.commit()
    node.restart(signal.SIGKILL)
    assert list(map(connect(node).take, ["orders", "invoices"])) == [["open"], ["committed"]]


def test_durable_subscriptions_survive_a_kill(node, jvm, name):
    jvm.run("JmsSteps.subscribe", node, name)
    node.restart(signal.SIGKILL)
    jvm.run("JmsSteps.checkSubscriptions", node, name)


def test_delivery_delays_survive_a_kill(node, jvm, name):
    jvm.run("JmsSteps.sendDelayed", node, name)
    node.restart(signal.SIGKILL)
    jvm.run("JmsSteps.checkDelayed", node, name)
    until(lambda: node.queue(name)["messages_delayed"] == 1)


@pytest.mark.parametrize("first", [pytest.param(0, id="on the leader", marks=pytest.mark.long), pytest.param(1, id="on a follower")])
def test_a_transacted_jms_client_survives_the_kill_of_a_leader(tmp_path, class_path, connect, first):
    orders = [f"{number:03}" for number in range(100)]
    with Members(tmp_path) as members:
        leader, _, observer = nodes = members.started(3)
        until(lambda: are_current(nodes) and are_led_as_preferred(leader), pause=0.1)
        for queue, owner in {"orders": leader, "invoices": leader, "shipments": observer}.items():
            connect(owner, trace=False).sender(queue)
            assert leader_of(owner, queue) == owner.name
        connect(observer, trace=False).publish("orders", *durable(orders[:80]))
        url = f"failover:({','.join(f'amqp://127.0.0.1:{node.port}' for node in nodes[first:])})"
        with running([*JAVA, "-cp", class_path, "Mover", url], stdout=subprocess.PIPE) as mover:
            committed = [mover.stdout.readline() for _ in range(3)]
            leader.kill()
            until(lambda: leader_of(observer, "orders") not in (None, leader.name), pause=0.1)
            peer = connect(observer, trace=False)
            peer.publish("orders", *durable(orders[80:]))
            receivers = [peer.receiver(queue, credit=len(orders)) for queue in ("invoices", "shipments")]
            for receiver in receivers:
                assert sorted(receiver.receive().message.body for _ in orders) == orders
            assert mover.poll() is None
            until(lambda: observer.queue("orders")["messages"] == 0, pause=0.1)
            assert [receiver.take() for receiver in receivers] == [[], []]
            mover.kill()
            reported = " ".join([*committed, *mover.stdout]).split()
            assert len(reported) == len(set(reported)), "a message was delivered again after a successful commit"
