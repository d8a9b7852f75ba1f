"""Streams and delayed exchanges in a cluster."""

import contextlib
import itertools
import signal
import threading
import time

import pika
import pytest

from cluster.backups import as_single_broker
from cluster.members import free_address, start, together
from cluster.replicas import are_current, leader_first, leader_of
from storage.durability.schedules import COUNT, SMALL_MEMORY, schedule, waiting
from support.client import Client
from support.delays import HOUR, now, receive
from support.messages import browse, transfer
from support.publishing import declare
from support.steps import Inbox, get_one
from support.streams import (
    NAME,
    Reader,
    append,
    check_skips_at_startup,
    declare_delayed,
    release_into_full_and_deduplicating_queues,
    repeat_with_a_delay_in_one_batch,
    send_delayed,
)
from support.waiting import pump_until, until

PATH = "queues/%2F/q"
HOLDING = "amq.delayed.later"


@pytest.fixture
def nodes(members):
    nodes = members.planned(3)
    for node in nodes:
        node.amqp = free_address()
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    return nodes


def history(node, **fields):
    return [(it["offset"], it["arrived_at"], it["payload"]) for it in browse(Client(node), PATH, **fields)]


class Sender(threading.Thread):
    """Calls `send` with ascending numbers, and records those that were confirmed."""

    def __init__(self, node, send):
        super().__init__(daemon=True)
        self.node, self.send, self.confirmed, self.is_ending = node, send, [], False
        self.start()

    def run(self):
        numbers = itertools.count()
        while not self.is_ending:
            with contextlib.suppress(Exception), self.node.connect() as connection:
                channel = connection.channel()
                channel.confirm_delivery()
                while not self.is_ending:
                    self.send(channel, number := next(numbers))
                    self.confirmed.append(number)

    def await_more(self, connection):
        wanted = len(self.confirmed) + 100
        pump_until(connection, lambda: len(self.confirmed) > wanted, "more confirms")

    def end(self):
        self.is_ending = True
        self.join()
        return self.confirmed


def kill_leaders(nodes, client, queue, rounds, between):
    """Kills the queue's leader each round, or another node while the client's own node leads."""
    for _ in range(rounds):
        between()
        victim = next(node for node in leader_first(nodes, queue) if node is not client)
        victim.kill()
        between()
        start(victim)
        until(lambda: are_current(nodes), pause=0.05)


ROUNDS = [2, pytest.param(40, marks=[pytest.mark.long, pytest.mark.timeout(900)])]


@pytest.mark.parametrize("rounds", ROUNDS)
def test_readers_on_another_node_see_no_gap_and_no_repeat_when_leaders_die(nodes, rounds):
    declare(nodes[0], queue_type="stream")
    client = leader_first(nodes)[1]
    connection = client.connect()
    readers = [Reader(connection, "q", "first", prefetch=10), Reader(connection, "q", "next", {NAME: "audit"})]
    silent = Reader(connection, "q", "next", {"x-stream-filter": "rare"})
    sender = Sender(client, lambda channel, number: append(channel, "q", [number]))
    try:
        kill_leaders(nodes, client, "q", rounds, lambda: sender.await_more(connection))
    finally:
        confirmed = sender.end()
    append(client.channel(), "q", [10**9], headers={"x-stream-filter-value": "rare"})
    stored = [int(payload) for _, _, payload in history(client)]
    assert set(confirmed) <= set(stored) and silent.through(10**9) == [10**9]
    for reader in readers:
        assert (reader.through(10**9), reader.offsets) == (stored, list(range(len(stored))))
    until(lambda: [it["lag"] for it in nodes[0].api.get(f"{PATH}/offsets")["readers"]] == [0, 0, 0], pause=0.1)


@pytest.mark.parametrize(("start_at", "is_activated"), [("next", False), pytest.param("first", True, marks=pytest.mark.long)])
def test_a_standby_consumer_continues_at_the_stored_offset_after_a_failover(nodes, start_at, is_activated):
    channel = declare(nodes[0], queue_type="stream")
    leader, follower, _ = leader_first(nodes)
    append(channel, "q", range(10 if is_activated else 50))
    leader.api.put(f"{PATH}/offsets/billing", offset=10)
    active = Reader(leader.connect(), "q", "next", {NAME: "billing"}, acks=False)
    standby = Reader(follower.connect(), "q", start_at, {NAME: "billing"})
    if is_activated:
        active.channel.close()
    leader.kill()
    until(lambda: leader_of(follower, "q") not in (None, leader.name), pause=0.05)
    append(follower.channel(), "q", range(10 if is_activated else 50, 60))
    assert standby.through(59) == list(range(10, 60))


def test_offsets_and_times_survive_a_move_a_backup_and_the_leader(members, nodes):
    channel = declare(nodes[0], queue_type="stream", initial_cluster_size=1, max_length_bytes=760, stream_max_segment_size_bytes=1)
    append(channel, "q", range(10))
    nodes[1].api.put(f"{PATH}/offsets/audit", offset=7)
    assert "group" not in nodes[1].queue("q") and Reader(nodes[2].connect(), "q", 8).through(9) == [8, 9]
    before = history(nodes[1])
    assert [offset for offset, _, _ in before] == list(range(2, 10))
    nodes[0].ctl("replicate", "q")
    nodes[0].ctl("backup", members.folder / "backup")
    leader, survivor, _ = leader_first(nodes)
    leader.kill()
    until(lambda: leader_of(survivor, "q") not in (None, leader.name), pause=0.05)
    for node in (survivor, as_single_broker(members, members.folder / "backup")):
        assert history(node) == before
        append(node.channel(), "q", [10])
        reader = Reader(node.connect(), "q", "first", {NAME: "audit"})
        assert reader.through(10) == reader.offsets == [7, 8, 9, 10]


@pytest.mark.long
def test_a_replica_gets_the_stream_with_a_snapshot(nodes):
    declare(nodes[0], queue_type="stream")
    leader, absent, other = leader_first(nodes)
    absent.kill()
    channel = leader.channel()
    append(channel, "q", (f"{number:<40000}" for number in range(9000)))
    leader.api.put(f"{PATH}/offsets/audit", offset=8998)
    before = history(leader, truncate=4)
    start(absent)
    absent.logs("caught up from a snapshot")
    # Only the restored replica has the last entry, so it becomes the leader.
    other.kill()
    append(channel, "q", [9000])
    leader.kill()
    start(other)
    until(lambda: leader_of(absent, "q") == absent.name, pause=0.05)
    assert history(absent, truncate=4)[:-1] == before
    assert Reader(absent.connect(), "q", "first", {NAME: "audit"}).through(9000) == [8998, 8999, 9000]


@pytest.mark.parametrize("rounds", ROUNDS)
def test_no_delayed_message_is_lost_or_early_when_leaders_die(nodes, rounds):
    channel = declare(nodes[0])
    declare_delayed(channel, "later")
    channel.queue_bind("q", "later", "k")
    client = leader_first(nodes, HOLDING)[1]
    connection, earliest, arrived = client.connect(), {}, {}
    send_delayed(client.channel(), "later", "k", "cancelled", HOUR)
    assert transfer(client.api, f"queues/%2F/{HOLDING}/discard", state="delayed") == 1

    def receive(channel, method, _, body):
        arrived.setdefault(int(body), time.time())
        channel.basic_ack(method.delivery_tag)

    connection.channel().basic_consume("q", receive)

    def send(channel, number):
        delay = 1 + number * 37 % 1500
        earliest[number] = time.time() + delay / 1000
        send_delayed(channel, "later", "k", number, delay)

    sender = Sender(client, send)
    try:
        kill_leaders(nodes, client, HOLDING, rounds, lambda: sender.await_more(connection))
    finally:
        confirmed = sender.end()
    pump_until(connection, lambda: arrived.keys() >= set(confirmed), "every confirmed message")
    assert not [number for number, at in arrived.items() if at < earliest[number] - 0.001]
    until(lambda: not browse(client.api, f"queues/%2F/{HOLDING}", state="delayed"))


def test_a_delayed_exchange_reaches_every_kind_of_queue_and_takes_its_holding_queue_along(nodes):
    declare_delayed(nodes[0].channel(), "later", "fanout")
    inboxes = []
    for node in nodes:
        channel = node.channel()
        queue = channel.queue_declare("", exclusive=True).method.queue
        channel.queue_bind(queue, "later")
        inboxes.append(Inbox(channel, queue))
    declare(nodes[1]).queue_bind("q", "later")
    for number, node in enumerate(nodes):
        send_delayed(node.channel(), "later", "", number, 50)
    assert [sorted(inbox.wait(3)) for inbox in inboxes] == [[b"0", b"1", b"2"]] * 3
    assert get_one(nodes[2].channel(), "q").properties.headers == {"x-delay": -50}
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
        nodes[2].channel().queue_delete(HOLDING)
    send_delayed(nodes[0].channel(), "later", "", "dropped", HOUR)
    nodes[2].channel().exchange_delete("later")
    until(lambda: all(node.api.request("GET", f"queues/%2F/{HOLDING}")[0] == 404 for node in nodes))
    declare_delayed(nodes[1].channel(), "later", "fanout")
    assert browse(nodes[0].api, f"queues/%2F/{HOLDING}", state="delayed") == []


def test_delayed_messages_on_disk_survive_a_move_a_backup_and_the_leader(members):
    nodes = members.planned(3, replicate="quorum")
    nodes[0].settings |= SMALL_MEMORY
    nodes[1].settings |= SMALL_MEMORY | {"memory": {"queue": "200 KiB"}}
    together(*start(*nodes))
    until(lambda: are_current(nodes), pause=0.05)
    declare(nodes[0])
    due = schedule(nodes[0], now() + HOUR, HOUR)
    nodes[0].ctl("replicate", "q")
    assert transfer(nodes[2].api, f"{PATH}/discard", state="delayed", selector="seventh = 0") == COUNT // 7 + 1
    nodes[0].ctl("backup", members.folder / "backup")
    schedule(nodes[0], now() + 1500, 1000)
    leader, survivor, _ = leader_first(nodes)
    leader.kill()
    until(lambda: leader_of(survivor, "q") not in (None, leader.name), pause=0.05)
    assert sorted(int(body) for body, _ in receive(survivor.channel(), "q", COUNT)) == list(range(COUNT))
    for node in (survivor, as_single_broker(members, members.folder / "backup")):
        assert waiting(node) == {number: time for number, time in due.items() if number % 7}


def test_replicated_queues_check_delayed_messages_and_take_them_when_full(nodes):
    release_into_full_and_deduplicating_queues(nodes[0], nodes[1])
    repeat_with_a_delay_in_one_batch(nodes[2])


@pytest.mark.long
def test_a_restarted_cluster_reports_the_stored_offsets_that_retention_has_passed(nodes):
    check_skips_at_startup(nodes, lambda: together(*start(*nodes)))


@pytest.mark.long
@pytest.mark.parametrize("cause", ["standby", "operator"])
def test_a_returning_consumer_continues_at_the_stored_offset(nodes, cause):
    channel = declare(nodes[0], queue_type="stream")
    leader, follower, _ = leader_first(nodes)
    append(channel, "q", range(10))
    first = Reader(leader.connect(), "q", "first", {NAME: "billing"}, prefetch=10, acks=False)
    first.through(9)
    if cause == "standby":
        first.channel.basic_nack(6)
        standby = Reader(follower.connect(), "q", "first", {NAME: "billing"}, acks=False)
    first.channel.basic_ack(8, multiple=True)
    until(lambda: [row["offset"] for row in follower.api.get(f"{PATH}/offsets")["readers"]] == [5 if cause == "standby" else 8], "the stored offset")
    leader.pause()
    until(lambda: leader_of(follower, "q") not in (None, leader.name), "a new leader")
    if cause == "standby":
        assert standby.through(9) == [5, 6, 7, 8, 9]
        standby.channel.close()
    else:
        # A delivery shows that the new leader no longer waits for the paused node.
        Reader(follower.connect(), "q", "first").through(9)
        follower.api.put(f"{PATH}/offsets/billing", offset=5)
    leader.process.send_signal(signal.SIGCONT)
    assert first.numbers(15)[10:] == [5, 6, 7, 8, 9]
    # Two messages were delivered twice, and must not cost the consumer any of its prefetch.
    first.channel.basic_ack(15, multiple=True)
    append(follower.channel(), "q", range(10, 20))
    assert first.numbers(25)[15:] == list(range(10, 20))
