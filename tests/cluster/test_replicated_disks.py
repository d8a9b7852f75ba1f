"""One replica has a bad disk or falls behind. Nothing is lost, the other replicas continue, and the log names the cause."""

import itertools
import shutil
import signal
import time
from pathlib import Path

import pika
import pytest

from cluster.backups import merge
from cluster.members import start, together
from cluster.replicas import are_current, leader_of
from support.disks import damage, fill_disk, hanging_disk, journal_files
from support.node import Node
from support.processes import peak_memory
from support.publishing import PERSISTENT, publish_numbers
from support.steps import Inbox, get_bodies, get_one
from support.waiting import pump_until, until

pytestmark = pytest.mark.long

MIB = 1 << 20
ROLES = pytest.mark.parametrize("role", ["leader", "follower"])


def body(number, size):
    return f"<message {number}>".encode().ljust(size, b".")


def publish_labelled(channel, numbers, size=1000):
    for number in numbers:
        channel.basic_publish("", "q", body(number, size), PERSISTENT)


def consume(channel, numbers, size=1000):
    """The queue begins with these messages."""
    for number in numbers:
        got = get_one(channel, "q").body
        is_expected = got == body(number, size)
        assert is_expected, f"message {number} is {got[:30]}"


def pass_through(channel, mebibytes):
    for number in range(mebibytes):
        publish_labelled(channel, [number], MIB)
        consume(channel, [number], MIB)


def with_queue(nodes, leader=0):
    """Starts the nodes, and declares the queue "q" on one of them, which then leads it."""
    together(*start(*nodes))
    until(lambda: are_current(nodes), "the groups are founded")
    with nodes[leader].connect() as connection:
        connection.channel().queue_declare("q", durable=True)
    until(lambda: leader_of(nodes[leader], "q") == nodes[leader].name, "the queue has its leader")
    return nodes


def check_replica(node, others, numbers, size=1000):
    """The replica on `node` has exactly these messages. It gets the longest log, so that it must become the leader."""
    first, second = others
    together(node, *others)
    until(lambda: are_current([node, *others]), "all replicas are current", pause=0.05)
    first.kill()
    node.channel().basic_publish("", "q", b"end", PERSISTENT)
    second.kill()
    channel = together(node, first.start())[0].channel()
    assert until(lambda: leader_of(node, "q"), "the queue has a leader") == node.name
    consume(channel, numbers, size)
    assert get_one(channel, "q").body == b"end"


@pytest.fixture
def nodes(members):
    """Three nodes that are not started. They page their queues early, and keep little spare space."""
    planned = members.planned(3, replicate="durable")
    for node in planned:
        node.settings["memory"] = {"queue": "64 KiB"}
        node.settings["journal"]["spare_segments"] = 1
    return planned


def give_small_disk(node):
    """Makes the data directory a file system of 256 MiB that only the node sees, and returns its path."""
    data = node.folder / "data"
    data.mkdir()
    node.wrapper = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=256m none "$0" && exec "$@"', str(data)]
    return data


@ROLES
def test_one_full_disk_does_not_keep_dead_letters_from_a_waiting_consumer(nodes, role):
    victim, *others = nodes
    data = give_small_disk(victim)
    with_queue(nodes, leader=role == "follower")
    channel, worker = others[1].channel(), others[1].channel()
    channel.queue_declare("source", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
    bodies = publish_numbers(channel, "source", range(300), 20_000)
    Inbox(worker, "source").wait(len(bodies))
    inbox = Inbox(others[0].channel(), "q", auto_ack=True)
    fill_disk(Path(f"/proc/{victim.process.pid}/root{data}/ballast"))
    victim.logs("the disk is full")

    worker.basic_nack(len(bodies), multiple=True, requeue=False)

    assert inbox.wait(len(bodies)) == bodies


@ROLES
def test_a_full_disk_blocks_publishers_and_lets_consumers_continue(nodes, role):
    victim, *others = nodes
    data = give_small_disk(victim)
    with_queue(nodes, leader=role == "follower")
    publisher, consumer, notices = others[0].channel(), others[1].channel(), []
    publisher.connection.add_on_connection_blocked_callback(lambda _, frame: notices.append(frame.method.reason))
    publisher.connection.add_on_connection_unblocked_callback(lambda *_: notices.append("unblocked"))
    publish_labelled(publisher, range(100))
    ballast = Path(f"/proc/{victim.process.pid}/root{data}/ballast")
    fill_disk(ballast)
    victim.logs("disk", "publishers are blocked")

    # Without confirms, a blocked publish does not block the test.
    unconfirmed = publisher.connection.channel()
    unconfirmed.queue_declare("other", durable=True)
    pump_until(publisher.connection, lambda: unconfirmed.basic_publish("", "other", bytes(100_000)) or notices, "connection.blocked")
    assert "disk" in notices[0]
    consume(consumer, range(50))

    ballast.unlink()
    pump_until(publisher.connection, lambda: "unblocked" in notices, "connection.unblocked")
    publish_labelled(publisher, range(100, 150))
    check_replica(victim, others, range(50, 150))


@ROLES
def test_a_hanging_disk_does_not_stop_the_other_replicas(nodes, role):
    victim, *others = with_queue(nodes, leader=role == "follower")
    channel = others[0].channel()
    with hanging_disk(victim):
        pass_through(channel, 800)
        victim.logs("sync", "journal", "takes longer than")
        until(lambda: leader_of(others[0], "q") not in (None, victim.name), "a node with a working disk leads")
        publish_labelled(channel, range(100))
        # A leader retains 256 MiB of entries while it sends a snapshot.
        assert max(map(peak_memory, nodes)) < 450 * MIB
    check_replica(victim, others, range(100))


@pytest.mark.parametrize("leads_metadata", [True, False])
def test_every_node_names_the_disk_that_hangs(nodes, leads_metadata):
    leader = with_queue(nodes)[0].status()["leader"]
    victim = next(node for node in nodes if (node.name == leader) == leads_metadata)
    channel = next(node for node in nodes if node is not victim).channel()

    def findings(node):
        return {(it["code"], it["object"]["name"]) for it in node.api.get("findings") if it["code"] in ("disk_stalled", "no_majority")}

    with hanging_disk(victim):
        started = time.monotonic()
        publish_labelled(channel, [0])
        until(lambda: all(findings(node) == {("disk_stalled", f"fairlead@{victim.name}")} for node in nodes), "all nodes name the disk")
        print(f"all nodes named the disk after {time.monotonic() - started:.1f} s")
        assert all(("disk_stalled" if node is victim else "peer_disk_stalled") in node.reasons() for node in nodes)
        publish_labelled(channel, [1])
    until(lambda: not any(findings(node) or node.reasons() for node in nodes), "the reports end")
    consume(channel, [0, 1])


def test_a_follower_that_cannot_read_a_message_does_not_drop_it_when_it_leads(nodes):
    victim, first, second = with_queue(nodes, leader=1)
    publish_labelled(first.channel(), range(200), 100_000)
    until(lambda: are_current(nodes), "all replicas are current")
    # Only the victim can win the next election.
    second.kill()
    publish_labelled(first.channel(), [200], 100_000)
    damage(victim, b"<message 50>")
    first.kill()
    consume(together(victim, second.start())[1].channel(), range(201), 100_000)
    victim.logs("damaged messages are repaired")


def test_a_node_whose_journal_is_damaged_at_startup_is_replaced(nodes):
    victim, *others = with_queue(nodes)
    channel = others[0].channel()
    victim.channel().queue_declare("<declaration>", durable=True, arguments={"x-quorum-initial-group-size": 1})
    publish_labelled(channel, range(100))
    victim.kill()
    # A replica can get a message from the others, but not a declaration.
    damage(victim, b"<declaration>")
    victim.spawn()
    assert victim.ended() != 0
    victim.logs("journal", "damaged")
    publish_labelled(channel, range(100, 200))

    shutil.rmtree(victim.folder / "data")
    until(lambda: others[0].states()[victim.name] == "down", "the node is declared down")
    others[0].ctl("forget", victim.name, "--redeclare")
    check_replica(victim.start(), others, range(200))


def test_a_node_on_an_old_copy_does_not_vote(nodes):
    victim, first, second = with_queue(nodes, leader=1)
    data, copy, newest = (victim.folder / name for name in ("data", "copy", "newest"))
    victim.pause()
    shutil.copytree(data, copy, ignore=shutil.ignore_patterns("fairlead.sock"))
    victim.process.send_signal(signal.SIGCONT)
    together(*nodes)
    # Only the victim and the leader get these messages.
    second.kill()
    publish_labelled(first.channel(), range(100))
    victim.kill()
    data.rename(newest)
    copy.rename(data)
    victim.spawn()
    victim.logs("old copy")
    victim.kill()
    # The refusal is a fatal error, which the fixture would report.
    victim.log_path.unlink()
    publish_labelled(together(first, second.start())[1].channel(), range(100, 200))

    shutil.rmtree(data)
    newest.rename(data)
    check_replica(victim.start(), [first, second], range(200))


def test_a_follower_that_stops_reading_costs_the_leader_little_memory(nodes):
    victim, *others = with_queue(nodes, leader=1)
    channel = others[0].channel()
    victim.pause()
    pass_through(channel, 600)
    publish_labelled(channel, range(100))
    assert max(map(peak_memory, others)) < 300 * MIB
    others[0].logs("WARN", victim.name)
    victim.process.send_signal(signal.SIGCONT)
    victim.logs("caught up from a snapshot")
    check_replica(victim, others, range(100))


@pytest.mark.memory_limit(None, reason="a node of the default size need not accept a message of 128 MiB")
def test_a_very_large_message_needs_no_election_and_reaches_every_replica(nodes):
    size = 128 * MIB
    leader, publishing, absent = with_queue(nodes)
    absent.kill()
    until(lambda: leader.states()[absent.name] == "down", "the node is declared down")
    channel = publishing.channel()
    publish_labelled(channel, [0], size)
    together(*nodes[:2], absent.start())
    publish_labelled(channel, [1], size)
    assert "no longer leads" not in leader.log()
    check_replica(absent, [leader, publishing], range(2), size)


@pytest.mark.memory_limit(None, reason="a message of 1 GiB needs a limit of at least 4 GiB")
def test_a_message_of_1_gib_is_nacked_and_disturbs_nobody(nodes):
    for node in nodes:
        node.settings["limits"] = {"message_size": "1 GiB", "incomplete_message_bytes": "2 GiB"}
    leader, publishing, other = with_queue(nodes)
    channel = publishing.channel()
    with pytest.raises(pika.exceptions.NackError):
        publish_labelled(channel, [7], 1024 * MIB)
    publishing.logs("too large for replicated queues")
    assert not any("no longer leads" in node.log() for node in nodes)
    publish_labelled(channel, [0], 256 * MIB)
    # The three replicas share one disk. If it needs over 2 s for their 768 MiB, the leader hands over by design.
    assert all("a sync of this node's journal takes longer" in node.log() for node in nodes if "no longer leads" in node.log())
    check_replica(other, [leader, publishing], [0], 256 * MIB)


@pytest.mark.memory_limit(None, reason="a message of 257 MiB needs a limit of more than 1 GiB")
def test_a_dead_letter_that_is_too_large_for_a_replicated_queue_is_refused_like_a_publish(nodes):
    for node in nodes:
        node.settings["limits"] = {"message_size": "1 GiB", "incomplete_message_bytes": "2 GiB"}
    leader, publishing, other = with_queue(nodes)
    channel = publishing.channel()
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q", "x-message-ttl": 0}
    channel.queue_declare("local", arguments=arguments)
    channel.basic_publish("", "local", bytes(257 * MIB))
    channel.basic_publish("", "local", body(0, 1000))
    publishing.logs("too large for replicated queues")
    until(lambda: channel.queue_declare("q", passive=True).method.message_count == 1, "the small dead letter arrives")
    check_replica(other, [leader, publishing], [0])


def test_one_unacknowledged_message_pins_neither_disk_nor_memory(nodes):
    leader, holding, busy = with_queue(nodes)
    holder, channel = holding.channel(), busy.channel()
    publish_labelled(channel, [0])
    assert get_one(holder, "q", auto_ack=False).body == body(0, 1000)
    for _ in range(10):
        pass_through(channel, 100)
        assert max(sum(path.stat().st_size for path in journal_files(node)) for node in nodes) < 300 * MIB
    assert max(map(peak_memory, nodes)) < 300 * MIB
    holder.close()
    check_replica(busy, [leader, holding], [0])


def test_a_node_names_the_full_disk_that_stops_its_raft_log(nodes):
    victim, other, _ = nodes
    data = give_small_disk(victim)
    with_queue(nodes, leader=1)
    ballast = Path(f"/proc/{victim.process.pid}/root{data}/ballast")
    fill_disk(ballast)
    channel, numbers = other.channel(), itertools.count()

    def is_reported():
        channel.exchange_declare(f"large-{next(numbers)}", arguments={"padding": "x" * 50_000})
        return victim.status()["nodes"][0]["problem_code"] == "disk_full"

    until(is_reported, "the status names the disk")
    victim.logs("no space for the Raft log")
    ballast.unlink()
    until(lambda: victim.status()["nodes"][0]["problem"] is None, "the problem is gone")
    together(*nodes)


def test_a_replica_catches_up_although_its_old_and_new_backlog_do_not_fit_together(nodes):
    victim, *others = nodes
    give_small_disk(victim)
    with_queue(nodes, leader=1)
    channel = others[0].channel()
    publish_labelled(channel, range(130), MIB)
    until(lambda: all(it["behind_bytes"] == 0 for group in victim.status()["groups"] for it in group["replicas"]), pause=0.1)
    # The small disk would end with the process.
    victim.pause()
    until(lambda: others[0].states()[victim.name] == "down", pause=0.1)
    channel.queue_purge("q")
    publish_labelled(channel, range(130, 260), MIB)
    victim.process.send_signal(signal.SIGCONT)
    victim.logs("could not store a snapshot", "disk is full")
    victim.logs("no room for a snapshot beside")
    check_replica(victim, others, range(130, 260), MIB)


def test_a_rebuilt_replica_and_a_restored_backup_share_bodies_between_queues(members, nodes):
    first, second, victim = with_queue(nodes)
    channel, queues = first.channel(), [f"subscriber{number}" for number in range(20)]
    for queue in queues:
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "amq.fanout")
    # These two differ by the polynomial of CRC-32C, so they have the same checksum.
    twins = [start.ljust(size, b"\0") for size in (5000, 2 * MIB) for start in (b"", bytes.fromhex("f176ec0501"))]
    for queue, twin in zip(queues[::4], twins, strict=False):
        channel.basic_publish("", queue, twin, PERSISTENT)
    bodies = [body(number % 40, 100_000) for number in range(70)] + [body(0, 3 * MIB)]
    for each in bodies:
        channel.basic_publish("amq.fanout", "", each, PERSISTENT)

    def used(node):
        return sum(path.stat().st_blocks * 512 for path in journal_files(node)) // MIB

    def check(node):
        channel = node.channel()
        for queue, twin in zip(queues[::4], twins, strict=False):
            assert get_one(channel, queue).body == twin, queue
        assert all(get_bodies(channel, queue, len(bodies)) == bodies for queue in queues)

    victim.kill()
    shutil.rmtree(victim.folder / "data")
    until(lambda: first.states()[victim.name] == "down", pause=0.1)
    first.ctl("forget", victim.name)
    together(victim.start(), first, second)
    until(lambda: are_current(nodes), "every group has three replicas again", pause=0.1)
    print("MiB on each node:", [used(node) for node in nodes])
    assert used(victim) <= 1.2 * min(used(first), used(second))
    first.ctl("backup", members.folder / "backup")
    restored = members.make(kind=Node)
    merge(members.folder / "backup", restored.folder / "data")
    # A running broker adds an empty segment.
    assert sum(path.stat().st_size for path in restored.folder.glob("data/journal/*.segment")) <= used(first) * MIB
    check(restored.start())

    victim.kill()
    together(victim.start(), first, second)
    until(lambda: are_current(nodes), pause=0.1)
    for node in (first, second):
        node.ctl("drain", node.name)
    until(lambda: all(leader_of(victim, queue) == victim.name for queue in queues), "the new replica leads", pause=0.1)
    check(victim)
