"""Sessions, wills and retained messages after the loss of a node."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from cluster.members import Members, together
from cluster.replicas import are_current, leader_of
from protocols.mqtt.brokers import ClusterNode
from protocols.mqtt.interruptions import SCENARIOS, Interrupted
from protocols.mqtt.steps import Clients, unique
from protocols.mqtt.traffic import Traffic
from support.mqtt import PUBACK, SUBACK, Closed
from support.waiting import until


def await_failover(victim, survivors):
    """Waits until the survivors have elected new leaders."""

    def has_leaders(node):
        return all(group["leader"] not in (None, victim.name) for group in node.status()["groups"])

    until(lambda: all(it.is_ready() and has_leaders(it) for it in survivors), "the failover", pause=0.05)


@pytest.fixture(scope="module")
def finish(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("cluster")) as members:
        victim, *survivors = nodes = members.started(3, kind=ClusterNode)
        with Clients(victim) as connect:
            interrupted = Interrupted(connect)
            until(lambda: are_current(nodes), "three replicas of each group", pause=0.05)
            crashed_at = time.monotonic()
            victim.kill()
            await_failover(victim, survivors)
            connect.server = survivors[0]
            yield lambda scenario: interrupted.finish(scenario, crashed_at)


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_another_node_has(finish, scenario):
    finish(scenario)


def test_subscribers_end_with_the_newest_value_when_the_leader_of_the_retained_messages_dies(members):
    nodes = members.started(3, kind=ClusterNode)
    with Clients(nodes[0]) as connect:
        connect().publish("value", "0", retain=True)
        until(lambda: are_current(nodes), "three replicas of each group", pause=0.05)
        leader = leader_of(nodes[0], "amq.mqtt.retained")
        victim, *survivors = sorted(nodes, key=lambda it: it.name != leader)
        publisher, subscribers = connect(to=victim), [connect(to=node) for node in survivors * 3]
        for id, subscriber in enumerate(subscribers, 1):
            if id == len(subscribers) - 1:
                victim.kill()
            publisher.send(publisher.encode.publish("value", str(id), retain=True, id=id))
            subscriber.send(subscriber.encode.subscribe("value"))
        await_failover(victim, survivors)
        # Like any client, the publisher repeats a message that was not acknowledged.
        assert connect(to=survivors[0]).publish("value", "newest", retain=True, dup=True) < 0x80
        granted = []
        for subscriber in subscribers:
            # A subscription that the broker refuses or ends promises no value.
            with suppress(Closed):
                if subscriber.expect(SUBACK).reasons == [1]:
                    granted.append(subscriber.payloads()[-1])
        assert granted and set(granted) == {b"newest"}
        assert [connect.subscriber("value", to=node).payloads() for node in survivors] == [[b"newest"]] * 2


def test_a_temporary_session_on_a_lost_node_causes_no_refusal(members):
    nodes = members.started(3, kind=ClusterNode)
    with Clients(nodes[0]) as connect:
        publisher, present, _ = connect(), connect.subscriber("a"), connect.subscriber("a", to=nodes[2])
        nodes[2].kill()
        for payload in (b"at once", b"later"):
            assert publisher.publish("a", payload) == 0
            assert present.receive().payload == payload
            await_failover(nodes[2], nodes[:2])


@pytest.mark.long
def test_publishes_that_are_routed_while_a_link_ends_are_not_refused(members):
    """The link has to end within a batch of publishes, so this takes several attempts."""
    first, _, victim = nodes = members.started(3, kind=ClusterNode)

    def publish_until(publisher, end):
        ids, reasons = range(1, 11), set()
        packets = [publisher.encode.publish("a", id=id) for id in ids]
        # Publishes with QoS 0 keep the node busy, because they wait for no answer of the victim.
        padding = publisher.encode.publish("a", qos=0) * 300
        while not end.is_set():
            publisher.send(*(padding + packet for packet in packets))
            reasons |= {publisher.expect(PUBACK, id=id).reason for id in ids}
        return reasons

    for _ in range(60):
        with Clients(first) as connect, ThreadPoolExecutor(4) as pool:
            subscriber, end = connect.subscriber("a", to=victim), threading.Event()
            results = [pool.submit(publish_until, connect(), end) for _ in range(4)]
            try:
                subscriber.receive()
                victim.kill()
                until(lambda: first.states()[victim.name] == "down", "the end of the node", pause=0.05)
            finally:
                end.set()
            assert max(reason for result in results for reason in result.result()) < 0x80
        victim.start()
        together(*nodes)


@pytest.mark.long
def test_without_a_majority_a_subscribe_is_refused(members):
    survivor, *others = members.started(3, kind=ClusterNode)
    with Clients(survivor) as connect:
        client = connect()
        for node in others:
            node.kill()
        assert client.subscribe(unique()) == [0x80]


@pytest.mark.long
def test_killed_nodes_lose_no_acknowledged_message_and_repeat_none_with_qos_2(members):
    nodes = members.started(3, kind=ClusterNode)
    with Clients(nodes[0]) as connect, Traffic(connect, nodes) as traffic:
        end, victims = time.monotonic() + 40, itertools.cycle(nodes)
        while time.monotonic() < end:
            traffic.advance(300)
            until(lambda: are_current(nodes), "three replicas of each group", pause=0.05)
            (victim := next(victims)).kill()
            traffic.advance(600)
            victim.start()
            together(*nodes)
        traffic.check()
