"""Credit, outcomes and transactions through a node that does not hold the queue, and across the loss of that queue's node."""

import itertools
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from proton import Delivery, Message, Terminus, symbol

from cluster.members import Members, start, together
from cluster.replicas import are_current, are_led_as_preferred, leader_of
from protocols.amqp_1_0.peer import Closed, Transaction
from support.waiting import until

REPLICATED = {"x-queue-type": "quorum"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("cluster")) as members:
        yield members.started(3, replicate="quorum")


@pytest.fixture
def nodes(cluster):
    """Three running nodes, whose classic queues are local."""
    return heal(cluster)


@pytest.fixture(params=[{}, REPLICATED], ids=["local", "replicated"])
def kind(request):
    return request.param


def heal(nodes):
    start(*(node for node in nodes if node.process is None))
    together(*nodes)
    until(lambda: are_current(nodes), "all replicas are current", pause=0.05)
    return nodes


def place(nodes, name, arguments):
    """Declares a queue, and returns the node that serves it and another one."""
    with nodes[0].connect() as connection:
        connection.channel().queue_declare(name, durable=True, arguments=arguments)
    owner = until(lambda: leader_of(nodes[0], name), "a leader") if "x-queue-type" in arguments else nodes[0].name
    return sorted(nodes, key=lambda node: node.name != owner)[:2]


def durable(*values):
    return [Message(body=value, durable=True) for value in values]


def bodies(deliveries):
    return [received.message.body for received in deliveries]


def receive(receiver, count):
    """Waits for deliveries without granting credit."""
    receiver.wait(lambda: len(receiver.arrived()) >= count, f"{count} deliveries")
    return [receiver.receive() for _ in range(count)]


def modify(received, failed=False, undeliverable=False, **annotations):
    annotations = {symbol(f"x-opt-{key}"): value for key, value in annotations.items()}
    received.settle(Delivery.MODIFIED, failed=failed, undeliverable=undeliverable, annotations=annotations)


def notes(received):
    return {key: value for key in "ab" if (value := received.message.annotations.get(f"x-opt-{key}"))}


def test_credit_drains_and_browsing(nodes, connect, name, kind):
    peer = connect(place(nodes, name, kind)[1])
    peer.publish(name, *durable(*range(6)))
    receiver = peer.receiver(name, credit=2)
    held = receive(receiver, 2)
    assert bodies(peer.receiver(name, distribution_mode=Terminus.DIST_MODE_COPY).drain()) == [2, 3, 4, 5]
    assert bodies(receiver.drain(1)) == [2]
    held[0].settle(Delivery.RELEASED)
    assert bodies(receiver.drain()) == [0, 3, 4, 5]
    peer.publish(name, 6)
    assert peer.take(name) == [6], "a drained link has no credit"
    peer.sender(name).transfer(7)
    assert receiver.take() == [7], "a drain follows the connection's earlier transfers"


def test_a_closed_session_window_leaves_the_backlog_in_its_queue(nodes, connect, name, kind):
    peer = connect(place(nodes, name, kind)[1], transport={"max_frame_size": 16384}, trace=False)
    peer.publish(name, *(str(number).ljust(30_000) for number in range(100)))
    stalled = peer.receiver(name, session=peer.begin(incoming_capacity=65536), credit=100)
    stalled.wait(lambda: stalled.link.current, "the first transfer")
    others = peer.take(name)
    assert len(others) > 60
    assert sorted(map(int, others + bodies(receive(stalled, 100 - len(others))))) == list(range(100))


def test_refusals_affect_only_their_own_message_or_link(nodes, connect, name, kind):
    _, other = place(nodes, name, {**kind, "x-max-length": 2, "x-overflow": "reject-publish"})
    peer, dropped = connect(other), "fairlead_messages_unroutable_dropped_total"
    before, relay, queue = other.metrics()[dropped], peer.sender(), f"/queues/{name}"
    messages = [
        (Message(address=queue, body=0), Delivery.ACCEPTED),
        (Message(address=queue, body=1, user_id=b"another"), Delivery.REJECTED),
        (Message(address="/exchanges/amq.direct/nowhere", body=2), Delivery.RELEASED),
        (Message(address=queue, body=3), Delivery.ACCEPTED),
        (Message(address=queue, body=4), Delivery.REJECTED),
    ]
    sent = [relay.transfer(message) for message, _ in messages]
    assert [relay.outcome(delivery).remote_state for delivery in sent] == [outcome for _, outcome in messages]
    until(lambda: other.metrics()[dropped] == before + 1, "the unroutable message is counted")
    channel = other.channel()
    channel.basic_consume(name, print, exclusive=True)
    with pytest.raises(Closed, match="link"):
        peer.receiver(queue)
    channel.close()
    assert peer.take(queue) == [0, 3]


def test_an_undeliverable_message_stays_for_other_links(nodes, connect, name, kind):
    peer = connect(place(nodes, name, kind)[1])
    peer.publish(name, *durable(0, 1))
    receiver = peer.receiver(name)
    modify(receiver.receive(), undeliverable=True, a="declined")
    assert receiver.take() == [1]
    again = peer.receiver(name).receive()
    assert (again.message.body, again.message.delivery_count, notes(again)) == (0, 0, {"a": "declined"})
    again.settle(Delivery.RELEASED)
    assert receiver.take() == []
    assert peer.take(name) == [0]


def test_transactions_span_sessions_and_continue_after_a_refused_commit(nodes, connect, name, kind):
    peer = connect(place(nodes, name, {**kind, "x-max-length": 3, "x-overflow": "reject-publish"})[1])
    peer.publish(name, *durable(0, 1))
    coordinator, sender, session = peer.coordinator(), peer.sender(name), peer.begin()
    receivers = [peer.receiver(name), peer.receiver(name, session=session)]

    def work(*published):
        transaction, received = Transaction(coordinator), [receiver.receive() for receiver in receivers]
        assert sorted(bodies(received)) == [0, 1]
        for delivery in received:
            transaction.settle(delivery)
        for message in durable(*published):
            sender.send(message, transaction)
        return transaction

    work("rolled back").rollback()
    assert work(*"too many").discharge(False) == "amqp:transaction:rollback"
    transaction = work("committed")
    receivers[0].close()
    peer.end(session)
    transaction.commit()
    peer.close()
    assert connect(nodes[2]).take(name) == ["committed"]


def test_annotations_move_with_their_queue(nodes, connect, name):
    _, other = place(nodes, name, {})
    peer = connect(other)
    peer.publish(name, *durable(0, 1))
    receiver = peer.receiver(name)
    modify(receiver.receive(), a=1)
    receiver.close()
    other.ctl("replicate", name)
    until(lambda: "group" in other.queue(name), "the queue has moved", pause=0.05)
    assert [notes(received) for received in peer.receiver(name).drain()] == [{"a": 1}, {}]


def test_links_and_an_open_transaction_survive_the_leader(nodes, connect, name):
    leader, other = place(nodes, name, {**REPLICATED, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{name}.dead"})
    place(nodes, f"{name}.dead", REPLICATED)
    peer = connect(other)
    peer.publish(name, *durable(0, 1))
    browser = peer.receiver(name, distribution_mode=Terminus.DIST_MODE_COPY)
    assert bodies(browser.drain()) == [0, 1]
    receiver, idle = peer.receiver(name, credit=5), peer.receiver(name)
    first, second = receive(receiver, 2)
    modify(second, failed=True, a=1)
    (second,) = receive(receiver, 1)
    transaction = Transaction(peer.coordinator())
    transaction.settle(first)
    peer.sender(name).send(*durable(2), transaction)

    leader.kill()
    assert idle.drain() == []
    transaction.commit()
    peer.publish(name, *durable(3, 4, 5))
    assert bodies(receive(receiver, 2)) == [2, 3]
    assert bodies(browser.drain()) == [4, 5]
    assert idle.take() == [4, 5]
    modify(second, undeliverable=True, b=2)
    dead = peer.receiver(f"{name}.dead").receive()
    assert (dead.message.body, notes(dead)) == (1, {"a": 1, "b": 2})
    receiver.close()
    assert idle.take() == [2, 3]


def test_a_link_keeps_its_credit_while_the_node_of_its_queue_restarts(nodes, connect, name):
    owner, other = place(nodes, name, {})
    peer = connect(other)
    peer.publish(name, *durable(0, 1))
    receiver, idle = peer.receiver(name, credit=5), peer.receiver(name)
    receive(receiver, 2)
    owner.kill()
    assert idle.drain() == []
    heal(nodes)
    peer.publish(name, *durable(2, 3, 4))
    assert bodies(receive(receiver, 3)) == [0, 1, 2]
    assert peer.receiver(name).receive().message.body == 3
    assert receiver.take() == [4]


@pytest.mark.long
def test_annotations_and_order_survive_the_restart_of_all_nodes(nodes, connect, name):
    queues, contents = {name: {}, f"{name}.replicated": REPLICATED}, ["small", "large".ljust(1_500_000), "untouched"]
    peer = connect(nodes[1], trace=False)
    for queue, arguments in queues.items():
        place(nodes, queue, arguments)
        peer.publish(queue, *durable(*contents[:2]))
        receiver = peer.receiver(queue)
        for annotations in ({"a": 1, "b": 1}, {"a": 2}):
            for received in receiver.drain():
                modify(received, failed=True, **annotations)
        receiver.close()
        # The outcome shows that the earlier settlements are on disk.
        peer.publish(queue, *durable(contents[2]))
    for how in (signal.SIGKILL, signal.SIGTERM):
        peer.close()
        for node in nodes:
            node.process.send_signal(how)
        for node in nodes:
            node.ended()
        peer = connect(heal(nodes)[1], trace=False)
        for queue in queues:
            found = peer.receiver(queue, distribution_mode=Terminus.DIST_MODE_COPY).drain()
            assert [(notes(it), it.message.delivery_count) for it in found] == [({"a": 2, "b": 1}, 2)] * 2 + [({}, 0)]
            assert bodies(found) == contents


def test_another_nodes_alarm_stops_publishers_but_not_consumers(members, connect):
    near, far = members.planned(2)
    far.settings["memory"] = {"page_out_above": "24 MiB", "stop_publishers_above": "40 MiB", "spill_transient": False}
    far.settings["limits"] = {"message_size": "4 MiB", "incomplete_message_bytes": "8 MiB"}
    together(*start(near, far))
    far.channel().queue_declare("big")
    peer = connect(near, trace=False)
    sender, sent = peer.sender("big"), 0
    while sender.link.credit > 0 or sent == 0:
        assert sender.send("x" * 200_000).remote_state == Delivery.ACCEPTED
        sent += 1
        assert sent < 1000
    assert len(peer.take("big")) == sent
    assert sender.send("after the alarm").remote_state == Delivery.ACCEPTED


@pytest.mark.long
def test_transactions_move_each_message_once_while_nodes_fail(nodes, connect, name):
    """Each transaction replaces a number by its successor and logs it, so a lost or doubled commit shows in the log."""
    until(lambda: are_led_as_preferred(nodes[0]), "each node leads groups", pause=0.1)
    queues = [f"{name}.{number}" for number in range(4)]
    peer = connect(nodes[0], trace=False)
    for queue in (name, *queues):
        place(nodes, queue, REPLICATED)
    peer.publish(queues[0], *durable(0))
    links = [(peer.receiver(queue), peer.sender(queue)) for queue in queues]
    coordinator, log = peer.coordinator(), peer.sender(name)

    def fail():
        for how, node in itertools.product((signal.SIGKILL, signal.SIGTERM, signal.SIGKILL), nodes[1:]):
            node.end(how)
            heal(nodes)
            until(lambda: are_led_as_preferred(nodes[0]), "the node leads again", pause=0.1)

    with ThreadPoolExecutor() as pool:
        failures, number = pool.submit(fail), 0
        while not failures.done():
            transaction, received = Transaction(coordinator), links[number % 4][0].drain()
            assert bodies(received) == [number]
            transaction.settle(received[0])
            log.transfer(*durable(number), transaction)
            links[(number + 1) % 4][1].transfer(*durable(number + 1), transaction)
            number += transaction.discharge(False) is None
        failures.result()
    print(f"{number} commits across 6 failures")
    assert bodies(peer.receiver(name).drain(number + 1)) == list(range(number))


@pytest.mark.long
def test_the_cost_of_a_link_does_not_grow_with_their_number(nodes, connect, name, kind):
    owner, other = place(nodes, name, kind)

    def cpu_seconds():
        statistics = (Path(f"/proc/{node.process.pid}/stat").read_text().rsplit(")", 1)[1].split() for node in (owner, other))
        return sum(int(fields[11]) + int(fields[12]) for fields in statistics) / os.sysconf("SC_CLK_TCK")

    def cpu_per_link(count):
        peer, before = connect(other, trace=False), cpu_seconds()
        peer.publish(name, *range(count))
        receivers = [peer.receiver(name, session=session) for _ in range(count // 100) for session in [peer.begin()] * 100]
        for receiver in receivers:
            receiver.drain(1)[0].accept()
        for receiver in receivers:
            receiver.close()
        return (cpu_seconds() - before) / count

    few, many = cpu_per_link(1000), cpu_per_link(10_000)
    print(f"CPU time per link: {few * 1e6:.0f} us with 1,000 links, {many * 1e6:.0f} us with 10,000")
    assert many < 3 * few


def test_requeued_messages_keep_their_time_and_count_when_their_node_crashes(nodes, connect, name, kind):
    owner, other = place(nodes, name, kind | {"x-delayed-retry-min": 3_600_000})
    peer, queue = connect(other), f"/queues/{name}"
    peer.publish(queue, *durable("late", "soon"))
    receiver = peer.receiver(queue)
    late, soon = receiver.drain()
    late.settle(Delivery.RELEASED)
    soon.settle(Delivery.MODIFIED, annotations={symbol("x-opt-delivery-delay"): 500})
    receiver.close()
    # This confirm shows that the settlements are on disk.
    peer.publish(queue, *durable("last"))
    owner.kill()
    heal(nodes)
    receiver = connect(other).receiver(queue)
    messages = [receiver.receive().accept().message for _ in range(2)]
    assert {message.body: message.delivery_count for message in messages} == {"last": 0, "soon": 0}
    assert receiver.take() == []
