"""Deduplication, fair queues, timeout actions and changes in place in a cluster."""

import contextlib
import itertools
import random
import socket
import threading
from collections import Counter

import pika
import pytest

from cluster.backups import as_single_broker
from cluster.members import start, together
from cluster.replicas import are_current, fail_over, leader_first, leader_of
from support.delays import send
from support.jobs import SETTLEMENTS, acknowledge_late, count_attempts, replace_job_by_successor, submit, take_all
from support.messages import transfer
from support.publishing import arguments, declare
from support.steps import Inbox, depth, get_one, wait_depth
from support.waiting import pump_until, until

HOUR = 3_600_000
PATH = "queues/%2F/q"


@pytest.fixture
def nodes(members):
    """Three nodes whose classic queues are local."""
    nodes = members.planned(3, replicate="quorum")
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    return nodes


@pytest.mark.parametrize("queue_type", ["classic", "quorum"])
def test_a_settled_job_does_not_suppress_its_successor_on_any_node(nodes, queue_type):
    declare(nodes[0], queue_type=queue_type)
    nodes[1].api.accepted("PATCH", PATH, {"arguments": arguments(message_deduplication=True)})
    for node, settlement in itertools.product(nodes, SETTLEMENTS):
        assert replace_job_by_successor(node, settlement) == "successor", (node.name, settlement)


def test_every_node_says_that_it_has_published_a_duplicate(nodes):
    for queue in ("classic", "quorum"):
        channel = declare(nodes[0], queue, queue_type=queue, deduplication_window=HOUR)
        for node, job in zip(nodes, "abc", strict=True):
            message = {"routing_key": queue, "payload": job, "properties": {"message_id": job, "delivery_mode": 2}}
            answers = [node.api.post("exchanges/%2F/amq.default/publish", **message) for _ in range(2)]
            assert answers == [{"routed": True}, {"routed": True, "duplicate": True}], (queue, node.name)
        assert take_all(channel, queue) == "a b c"


def test_ids_keys_and_changed_arguments_survive_a_move_a_backup_and_the_leader(members, nodes):
    channel = declare(nodes[0], fair_key="tenant", max_length=2)
    nodes[1].api.accepted("PATCH", PATH, {"arguments": arguments(max_length=9, deduplication_window=HOUR)})
    submit(channel, "a0")
    assert take_all(channel) == "a0"
    submit(nodes[2].channel(), "a0 a1 a2 a3 a1 b1")
    nodes[0].ctl("replicate", "q")
    submit(channel, "a0 a1 c1 d1")
    assert nodes[2].api.accepted("DELETE", f"{PATH}/keys?key=d")["messages"] == 1
    nodes[0].ctl("backup", members.folder / "backup")
    survivor = fail_over(nodes)[0]
    assert [it["key"] for it in survivor.api.get(f"{PATH}/keys")["keys"]] == ["a", "b", "c"]
    for node in (survivor, as_single_broker(members, members.folder / "backup")):
        channel = declare(node, fair_key="tenant", max_length=2)
        submit(channel, "a0 a1 c1 d1")
        assert take_all(channel) == "a1 b1 c1 a2 a3"


@pytest.mark.long
def test_replicas_have_the_quorum_defaults_of_the_node_that_created_the_queue(members):
    nodes = members.planned(3)
    nodes[0].settings["declarations"] = {"rabbitmq_4_quorum_defaults": True}
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    channel = declare(nodes[0], queue_type="quorum")
    submit(channel, "a b")
    submit(channel, "C D E", priority=9)
    nodes[0].kill()
    until(lambda: leader_of(nodes[1], "q") not in (None, nodes[0].name), pause=0.05)
    channel = declare(nodes[1], queue_type="quorum")
    assert (take_all(channel), count_attempts(channel)) == ("C D a E b", 21)


def test_a_queue_is_changed_while_its_owner_is_down(nodes):
    owner, other, _ = nodes
    submit(declare(owner, max_length=1), "a")
    owner.kill()
    other.api.accepted("PATCH", PATH, {"arguments": arguments(max_length=2)})
    start(owner)
    together(*nodes)
    submit(owner.channel(), "b")
    assert take_all(owner.channel()) == "a b"


@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_dead_letters_and_moves_from_another_node_are_not_duplicates(nodes, kind):
    channel = declare(nodes[0], queue_type=kind, deduplication_window=HOUR, dead_letter_exchange="", dead_letter_routing_key="wait")
    declare(nodes[1], "wait", message_ttl=0, dead_letter_exchange="", dead_letter_routing_key="q")
    declare(nodes[1], "parked")
    submit(channel, "job")
    channel.basic_reject(get_one(channel, "q", auto_ack=False)[0].delivery_tag, requeue=False)
    wait_depth(channel, "q", 1)
    assert transfer(nodes[2].api, f"{PATH}/move", destination="parked") == 1
    assert transfer(nodes[2].api, "queues/%2F/parked/move", destination="q") == 1
    assert take_all(channel) == "job"


def test_a_timeout_requeues_and_cancels_through_another_node(nodes):
    declare(nodes[0], queue_type="quorum", consumer_timeout=300, consumer_timeout_action="requeue")
    channel = leader_first(nodes)[1].channel()
    submit(channel, "late next")
    channel.basic_qos(prefetch_count=1)
    inbox = Inbox(channel, "q")
    pump_until(channel.connection, lambda: inbox.bodies and depth(channel, "q") == 2)
    assert inbox.settled() == [b"late"]
    nodes[0].api.accepted("PATCH", PATH, {"arguments": arguments(consumer_timeout_action="cancel")})
    channel.basic_ack(1)
    pump_until(channel.connection, lambda: inbox.cancelled)
    wait_depth(channel, "q", 1)
    assert (inbox.bodies, take_all(channel)) == ([b"late", b"next"], "next")


def test_late_acknowledgements_count_through_another_node(nodes):
    channel = declare(nodes[0], queue_type="quorum", consumer_timeout_action="requeue")
    leader, other, _ = leader_first(nodes)
    acknowledge_late(other, leader)
    channel.queue_delete("q")
    # A transient queue is not replicated.
    channel.queue_declare("q", arguments=arguments(consumer_timeout_action="requeue"))
    acknowledge_late(nodes[1], nodes[0])


@pytest.mark.long
def test_a_late_acknowledgement_counts_after_a_failover(nodes):
    declare(nodes[0], queue_type="quorum", consumer_timeout=100, consumer_timeout_action="requeue")
    leader, other, _ = leader_first(nodes)
    channel = other.channel()
    submit(channel, "job")
    tag = get_one(channel, "q", auto_ack=False)[0].delivery_tag
    wait_depth(channel, "q", 1)
    leader.kill()
    submit(channel, "next")
    channel.basic_ack(tag)
    assert take_all(channel) == "next"


@pytest.mark.long
def test_a_replica_gets_the_ids_and_keys_with_a_snapshot(nodes):
    channel = declare(nodes[0], queue_type="quorum", fair_key="tenant", deduplication_window=HOUR)
    leader, absent, other = leader_first(nodes)
    absent.kill()
    channel = leader.channel()
    for number in range(400):
        send(channel, "q", "x" * (1 << 20), message_id=f"z{number}")
        channel.queue_purge("q")
    submit(channel, "a1 a2 b1")
    start(absent)
    absent.logs("caught up from a snapshot")
    # Only the restored replica has the last entry, so it becomes the leader.
    other.kill()
    submit(channel, "c1")
    leader.kill()
    start(other)
    until(lambda: leader_of(absent, "q") == absent.name, pause=0.05)
    channel = absent.channel()
    submit(channel, "z0 z399 a1 c1")
    assert take_all(channel) == "a1 b1 c1 a2"


class Repeater(threading.Thread):
    """Keeps 50 publishes in flight, and repeats the unconfirmed ones on a new connection."""

    def __init__(self, name, nodes):
        super().__init__(daemon=True)
        self.nodes, self.ids = nodes, (f"{name}-{number}" for number in itertools.count())
        self.unconfirmed, self.confirmed, self.repeated = {}, [], 0
        self.is_ending = self.must_drop = False

    def run(self):
        while self.unconfirmed or not self.is_ending:
            parameters = pika.ConnectionParameters("127.0.0.1", random.choice(self.nodes).port, socket_timeout=2, stack_timeout=3)
            connection = pika.SelectConnection(
                parameters, lambda it: it.channel(on_open_callback=self.begin), lambda it, _: it.ioloop.stop(), lambda it, _: it.ioloop.stop()
            )
            with contextlib.suppress(pika.exceptions.AMQPError, OSError):
                connection.ioloop.start()
            connection.ioloop.close()

    def begin(self, channel):
        self.channel, self.tags = channel, itertools.count(1)
        channel.add_on_close_callback(lambda *_: self.drop())
        channel.confirm_delivery(self.on_confirm, lambda _: self.repeat())

    def drop(self):
        """Ends the TCP connection without a word to the broker."""
        if self.channel.connection.is_open:
            self.channel.connection._transport._sock.shutdown(socket.SHUT_RDWR)

    def repeat(self):
        pending, self.unconfirmed = list(self.unconfirmed.values()), {}
        self.repeated += len(pending)
        self.publish(pending)

    def publish(self, pending):
        fresh = itertools.islice(self.ids, 0 if self.is_ending else max(0, 50 - len(self.unconfirmed) - len(pending)))
        for job in [*pending, *fresh]:
            self.unconfirmed[next(self.tags)] = job
            send(self.channel, "q", job, message_id=job)
        if self.must_drop or not self.unconfirmed:
            self.channel.connection.ioloop.call_later(0.001, self.drop)
            self.must_drop = False

    def on_confirm(self, frame):
        tag = frame.method.delivery_tag
        jobs = [self.unconfirmed.pop(it) for it in list(self.unconfirmed) if it == tag or (frame.method.multiple and it < tag)]
        is_nack = isinstance(frame.method, pika.spec.Basic.Nack)
        self.confirmed += [] if is_nack else jobs
        self.publish(jobs if is_nack else [])


@pytest.mark.parametrize("kills", [6, pytest.param(200, marks=[pytest.mark.long, pytest.mark.timeout(1800)])])
def test_repeated_publishes_are_stored_exactly_once(nodes, kills):
    declare(nodes[0], queue_type="quorum", deduplication_window=HOUR, max_deduplication_ids=10_000_000)
    publishers = [Repeater(name, nodes) for name in "ab"]
    for publisher in publishers:
        publisher.start()
    for kill in range(kills):
        before = [len(it.confirmed) for it in publishers]
        until(lambda before=before: all(len(it.confirmed) > count + 100 for it, count in zip(publishers, before, strict=True)), pause=0.01)
        victims = [leader_first(nodes)[:1], [], nodes, [random.choice(nodes)], []][kill % 5]
        for publisher in publishers:
            publisher.must_drop = not victims
        for node in victims:
            node.kill()
        start(*victims)
        # Until it has joined, a node may not know the newest queues.
        until(nodes[0].is_ready, pause=0.01)
    for publisher in publishers:
        publisher.is_ending = True
    until(lambda: not any(it.is_alive() for it in publishers), pause=0.05)
    confirmed, channel = Counter(job.encode() for it in publishers for job in it.confirmed), nodes[0].channel()
    assert depth(channel, "q") == len(confirmed)
    stored = Counter(body for _, _, body in itertools.islice(channel.consume("q", auto_ack=True), len(confirmed)))
    repeated = sum(it.repeated for it in publishers)
    print(f"{kills} kills: {len(confirmed)} messages stored once, {repeated} repeated")
    assert stored == confirmed and repeated > 0


def test_a_waiting_consumer_gets_transacted_messages_with_a_time_to_live_of_zero(nodes):
    for name in ("q", "other"):
        declare(nodes[0], name, queue_type="quorum", message_ttl=0)
    worker, channel = Inbox(nodes[1].channel(), "q"), nodes[2].channel(confirms=False)
    channel.tx_select()
    for queues in (["q"], ["q", "other"]):
        for queue in queues:
            submit(channel, "job", queue)
        channel.tx_commit()
    assert worker.wait(2) == [b"job", b"job"]


def test_the_first_of_many_consumers_of_a_connection_continues_under_a_new_leader(nodes):
    """The new leader restores it last, because only the others hold messages."""
    declare(nodes[0], queue_type="quorum")
    leader, other, _ = leader_first(nodes)
    channel = other.channel()
    first = Inbox(channel, "q", auto_ack=True, arguments={"x-priority": -1})
    channel.basic_qos(prefetch_count=1)
    busy = [Inbox(channel, "q") for _ in range(60)]
    submit(channel, "job " * 60)
    assert all(worker.wait(1) for worker in busy)
    leader.terminate()
    for _ in range(20):
        send(channel, "q", "x" * 20_000)
    assert len(first.wait(20)) == 20


def test_a_prefetch_stays_exact_when_the_leader_dies_with_uncommitted_acknowledgements(nodes):
    declare(nodes[0], queue_type="quorum")
    leader, other, _ = leader_first(nodes)
    channel, tags = other.channel(), []
    submit(channel, "job " * 50)

    def work(_channel, method, *_):
        tags.append(method.delivery_tag)
        if len(tags) < 20:
            channel.basic_ack(method.delivery_tag)

    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("q", work)
    pump_until(channel.connection, lambda: len(tags) == 20)
    leader.kill()
    # The new leader answers this after it has got the acknowledgements again.
    assert depth(channel, "q") == 30
    channel.basic_ack(tags[-1])
    assert depth(channel, "q") == 29
