"""Between two Fairleads, a bridge over AMQP 1.0 neither loses nor duplicates a message."""

import itertools
import random
import shutil
import signal
from collections import Counter
from contextlib import ExitStack

import pika
import pytest

from cluster.counting import Publisher
from cluster.members import start, together
from cluster.replicas import are_current
from operations.bridges.parts import MANY_FAULTS, ClusterNode, Relay, numbers
from support.waiting import until

WINDOW = 10


class Path:
    """A bridge that `here` runs through a relay, between two queues that have the name of its direction."""

    def __init__(self, stack, here, there, direction, protocol="1.0", prefetch=WINDOW):
        self.here, self.queue, self.numbers, self.sent = here, direction, itertools.count(), []
        self.relay = stack.enter_context(Relay(there.port))
        self.source, self.target = (there, here) if direction == "pull" else (here, there)
        here.declare(direction)
        there.declare(direction)
        ends = [{"remote": there.remote(self.relay.port, protocol=protocol), "queue": direction}, {"queue": direction}]
        here.bridge(direction, *(ends if direction == "pull" else reversed(ends)), prefetch=prefetch)

    def send(self, count):
        """Sends messages, and waits until the target has that many."""
        bodies = [str(next(self.numbers)) for _ in range(count)]
        self.source.send(self.queue, *bodies)
        self.sent += bodies
        until(lambda: self.target.depth(self.queue) >= len(self.sent), f"the messages of {self.queue}")

    def lose_answers(self):
        self.relay.muted = "client" if self.queue == "pull" else "server"

    def leave_in_doubt(self):
        """Afterwards both queues have the last five messages."""
        # After a failure, a bridge takes one window of messages singly. The last round trip ensures that it has credit.
        for count in [WINDOW, 1]:
            self.send(count)
            self.settle()
        self.lose_answers()
        self.send(5)

    def settle(self):
        until(lambda: self.source.queue(self.queue)["messages"] == 0, f"an empty source of {self.queue}", 120)

    def stored(self):
        self.settle()
        return self.target.bodies(self.queue, self.target.depth(self.queue))


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def nodes(members):
    return together(*start(*members.planned(3, kind=ClusterNode)))


def both_paths(stack, here, there, **options):
    return [Path(stack, here, there, direction, **options) for direction in ["pull", "push"]]


def interrupt(paths, fault):
    for path in paths:
        path.leave_in_doubt()
    fault()
    for path in paths:
        path.relay.cut()


def test_lost_answers_cause_duplicates_over_amqp_0_9_1(here, there, stack):
    paths = both_paths(stack, here, there, protocol="0-9-1")
    interrupt(paths, lambda: None)
    assert [len(path.stored()) - len(path.sent) for path in paths] == [5, 5]


def test_messages_in_doubt_are_stored_once_after_a_cut_a_kill_or_a_restart(here, there, stack):
    def kill_both():
        here.kill()
        there.restart(signal.SIGKILL)
        for path in paths:
            path.relay.cut()
        here.start()

    paths = both_paths(stack, here, there)
    for fault in [lambda: None, lambda: there.restart(signal.SIGKILL), kill_both, lambda: there.restart(signal.SIGTERM)]:
        interrupt(paths, fault)
    assert [path.stored() for path in paths] == [path.sent for path in paths]


def test_a_source_that_reuses_its_sequences_loses_no_message(here, there, stack, tmp_path):
    path = Path(stack, here, there, "pull")
    path.send(3)
    path.settle()
    there.terminate()
    shutil.copytree(there.folder / "data", tmp_path / "backup")
    for _ in range(2):
        shutil.rmtree(there.folder / "data")
        shutil.copytree(tmp_path / "backup", there.folder / "data")
        there.start()
        path.send(3)
        there.kill()
    assert here.bodies("pull", here.depth("pull")) == path.sent


def test_a_message_that_returns_to_its_queue_is_not_a_duplicate(here, there):
    here.declare("q", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
    here.bridge("b", {"remote": there.remote(protocol="1.0"), "queue": "q", "declare": True}, {"queue": "q"})
    there.send("q", "again")
    with here.open() as connection:
        channel = connection.channel()
        channel.basic_reject(until(lambda: channel.basic_get("q")[0], "the message").delivery_tag, requeue=False)
    assert here.bodies("q", 1) == ["again"]


def test_retries_for_a_full_queue_do_not_repeat_messages_in_the_other_queues(here, there):
    there.declare("small", "amq.fanout", arguments={"x-max-length": 2, "x-overflow": "reject-publish"})
    there.declare("large", "amq.fanout")
    here.bridge("b", {"queue": "q", "declare": True}, {"remote": there.remote(protocol="1.0"), "exchange": "amq.fanout"})
    here.send("q", *numbers(8), properties=pika.BasicProperties())
    here.wait("b", error="refuses messages")
    assert sorted(there.bodies("small", 8)) == numbers(8)
    here.wait("b", unconfirmed=0)
    assert there.bodies("large", there.depth("large")) == numbers(8)


@pytest.mark.timeout(1000)
@pytest.mark.parametrize(
    ("runner", "count"),
    [("cluster", 1), pytest.param("cluster", 10, marks=pytest.mark.long), pytest.param("single", 10, marks=pytest.mark.long)],
)
def test_messages_in_doubt_are_stored_once_after_a_failover(nodes, there, stack, runner, count):
    paths = both_paths(stack, *((nodes[0], there) if runner == "cluster" else (there, nodes[0])))
    for number in range(count):
        leader = nodes[0].queue(paths[number % 2].queue)["leader"]
        victim = next(node for node in nodes if leader == f"fairlead@{node.name}")
        interrupt(paths, victim.kill)
        victim.start()
        for path in paths:
            # A node gets a new port at each start.
            path.relay.destination = (there if runner == "cluster" else nodes[0]).port
        together(*nodes)
    for path in paths:
        path.send(1)
        # After a failover, two nodes may run a bridge for a moment, and share its messages.
        assert (sorted(path.stored(), key=int) if runner == "cluster" else path.stored()) == path.sent


@pytest.mark.long
def test_a_queue_keeps_its_ids_when_it_becomes_replicated(members, there, stack):
    nodes = together(*start(*members.planned(3, kind=ClusterNode, replicate="quorum")))
    until(lambda: are_current(nodes), pause=0.05)
    # The bridges reach these local queues through another node.
    for queue in ["pull", "push"]:
        nodes[1].declare(queue)
    paths = both_paths(stack, there, nodes[0])
    interrupt(paths, lambda: None)
    interrupt(paths, lambda: [nodes[0].ctl("replicate", path.queue) for path in paths])
    for path in paths:
        path.send(1)
        assert path.stored() == path.sent


@pytest.mark.long
def test_ids_reach_a_replica_by_a_snapshot(nodes, there, stack):
    first, second, third = nodes
    until(lambda: are_current(nodes), pause=0.05)
    path = Path(stack, there, first, "push")
    third.kill()
    path.leave_in_doubt()
    path.relay.silent = True
    first.send("push", *["x" * 200_000] * 100)
    start(third)
    third.logs("caught up from a snapshot")
    # Only the new replica can lead afterwards, because the other survivor lacks this message.
    second.kill()
    first.send("push", "x")
    first.kill()
    third.kill()
    together(*start(second, third))
    path.target, path.relay.destination = third, third.port
    path.relay.cut()
    assert [body for body in path.stored() if "x" not in body] == path.sent


@pytest.mark.long
@pytest.mark.timeout(3000)
def test_many_kills_under_load(here, there, stack):
    paths = both_paths(stack, here, there, prefetch=None)
    publishers = [Publisher(path.source, path.queue) for path in paths]
    for publisher in publishers:
        stack.callback(publisher.stop)
    for number in range(MANY_FAULTS):
        for path, publisher in zip(paths, publishers):
            goal = len(publisher.confirmed) + 10
            until(lambda it=path, goal=goal: it.target.depth(it.queue) >= goal, f"progress before fault {number}", 120)
        for path in random.sample(paths, random.randrange(3)):
            before = path.relay.discarded
            path.lose_answers()
            until(lambda it=path, before=before: it.relay.discarded > before, "discarded answers")
        victims = [[here], [there], [here, there], []][number % 4]
        for step in [*(it.kill for it in victims), *(it.relay.cut for it in paths), *(it.start for it in victims)]:
            step()
    for path, publisher in zip(paths, publishers):
        publisher.stop()
        stored = Counter(path.stored())
        lost, duplicates = len(set(publisher.confirmed) - set(stored)), stored.total() - len(stored)
        print(f"{path.queue}: {MANY_FAULTS} faults, {len(publisher.confirmed)} confirmed, {lost} lost, {duplicates} duplicates")
        assert (lost, duplicates) == (0, 0)
