"""Replicated queues on three nodes in network namespaces, under load, with one random fault after another.

FAIRLEAD_FAULTS is the number of faults. FAIRLEAD_FAULT_SEED chooses their kinds, victims and durations.
"""

import json
import math
import os
import random
import shutil
import signal
import time
from collections import Counter
from contextlib import contextmanager

import pytest

from cluster.auditing import Consumer, Publisher
from cluster.members import start, together
from cluster.network import Network
from cluster.replicas import are_current, leader_of
from support.waiting import until

FAULTS = int(os.environ.get("FAIRLEAD_FAULTS", "20"))
SEED = int(os.environ.get("FAIRLEAD_FAULT_SEED", "1"))
# The consumer of the backlog settles nothing during this many faults, so that snapshots and restarts have to carry it.
BACKLOG_FAULTS = 10
# The goals for the time from the loss of a leader to the next confirm, in seconds.
GOALS = {"kill -9": 1.5, "cut network": 5}


def wait(condition, what):
    return until(condition, what, pause=0.05)


class Trial:
    """A cluster under load. Each fault returns the nodes whose clients must stay connected."""

    def __init__(self, network, hosts):
        self.hosts, self.random, self.failovers = hosts, random.Random(SEED), {cause: [] for cause in GOALS}
        c1, c2, c3 = hosts
        dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
        # A queue's first leader is the node that declares it.
        for host, queue in ((c1, "near"), (c2, "far"), (c3, "backlog"), (c1, "dead"), (c2, "rejected")):
            with host.connect() as connection:
                connection.channel().queue_declare(queue, durable=True, arguments=dead_letters if queue == "rejected" else None)
        publishers = {queue: [Publisher(host, queue) for host in hosts] for queue in ("near", "far", "backlog", "rejected")}
        self.publishers = [publisher for of_queue in publishers.values() for publisher in of_queue]
        self.backlog = Consumer(c2, "backlog", publishers["backlog"])
        self.consumers = [
            Consumer(c1, "near", publishers["near"]),
            Consumer(c3, "far", publishers["far"]),
            Consumer(c2, "rejected", publishers["rejected"], rejects=True),
            Consumer(c3, "dead", publishers["rejected"]),
            self.backlog,
        ]
        self.clients = self.publishers + self.consumers
        for client in self.clients:
            network.callback(client.stop)

    def await_confirms(self, publishers, since):
        """Waits until each publisher has a confirm for a new message. Returns how long the slowest one took."""
        return max(wait(lambda it=it: it.first_confirm_after(since), f"a confirm for {it}") - since for it in publishers)

    @contextmanager
    def failover(self, victim, others, cause=None):
        """The body takes the victim away. Afterwards, this waits until the other nodes confirm again."""
        led = {queue for queue in {it.queue for it in self.publishers} if leader_of(others[0], queue) == victim.name}
        publishers, began = [it for it in self.publishers if it.host in others], time.monotonic()
        yield
        since = time.monotonic()
        self.await_confirms(publishers, since)
        if cause and led:
            self.failovers[cause].append(since - began + self.await_confirms([it for it in publishers if it.queue in led], since))

    def linger(self, victim, others):
        """Lets some faults last until the victim is declared down."""
        if self.random.random() < 0.2:
            wait(lambda: others[0].states()[victim.name] == "down", f"{victim.name} is declared down")

    def last_a_moment(self):
        """The duration of a fault that ends before, during or just after an election."""
        time.sleep(self.random.uniform(0, 2.5))

    def kill(self, victim, others):
        with self.failover(victim, others, "kill -9"):
            victim.kill()
        victim.start()
        return others

    def kill_and_start_at_once(self, victim, others):
        victim.restart(signal.SIGKILL)
        return others

    def kill_and_delete_disk(self, victim, others):
        wait(lambda: are_current(self.hosts), "every group has three current replicas")
        with self.failover(victim, others, "kill -9"):
            victim.kill()
        shutil.rmtree(victim.folder / "data")
        wait(lambda: others[0].states()[victim.name] == "down", f"{victim.name} is declared down")
        others[0].ctl("forget", victim.name)
        victim.start()
        # Until then, a group has two voters and survives no further fault.
        wait(lambda: are_current(self.hosts), "the new replicas vote")
        return others

    def stop(self, victim, others):
        with self.failover(victim, others):
            victim.terminate()
        victim.start()
        return others

    def pause(self, victim, others):
        with self.failover(victim, others):
            victim.pause()
        self.linger(victim, others)
        victim.process.send_signal(signal.SIGCONT)
        return others

    def pause_briefly(self, victim, others):
        victim.pause()
        self.last_a_moment()
        victim.process.send_signal(signal.SIGCONT)
        return others

    def isolate(self, victim, others):
        with self.failover(victim, others, "cut network"):
            for other in others:
                other.cut(victim)
            victim.cut(*others)
        self.linger(victim, others)
        return others

    def cut_one_way(self, victim, others):
        with self.failover(victim, others):
            if self.random.random() < 0.5:
                victim.cut(*others)
            else:
                for other in others:
                    other.cut(victim)
        self.linger(victim, others)
        return others

    def cut_one_pair_one_way(self, victim, others):
        victim.cut(others[0])
        wait(lambda: victim.states()[others[0].name] != "up", f"{victim.name} misses {others[0].name}")
        self.await_confirms([it for it in self.publishers if it.host is others[1]], time.monotonic())
        self.last_a_moment()
        return others[1:]

    def restart_all(self, victim, others):
        how = self.random.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM])
        for host in (victim, *others):
            host.process.send_signal(how)
        for host in (victim, *others):
            assert host.ended() == (0 if how == signal.SIGTERM else -how)
        start(victim, *others)
        return []

    def choose(self):
        """The next fault, its victim, and the other nodes. Most victims lead a queue."""
        weights = {
            self.kill: 6,
            self.kill_and_start_at_once: 2,
            self.kill_and_delete_disk: 2,
            self.stop: 1,
            self.pause: 2,
            self.pause_briefly: 1,
            self.isolate: 2,
            self.cut_one_way: 1,
            self.cut_one_pair_one_way: 1,
            self.restart_all: 2,
        }
        fault, hosts = self.random.choices(list(weights), weights.values())[0], self.random.sample(self.hosts, 3)
        queue = self.random.choice(self.consumers).queue
        if self.random.random() < 0.7:
            leader = leader_of(hosts[0], queue)
            hosts.sort(key=lambda host: host.name != leader)
        return fault, hosts[0], hosts[1:]

    def recover(self):
        """Every publisher gets confirms again, and everything that was confirmed so far arrives."""
        for host in self.hosts:
            host.mend()
        together(*self.hosts)
        self.await_confirms(self.publishers, time.monotonic())
        now = time.monotonic()
        for consumer in self.consumers:
            try:
                wait(lambda it=consumer: not (it.is_settling and it.missing(now)), "everything confirmed arrives")
            except AssertionError:
                missing = consumer.missing(now)
                pytest.fail(f"{consumer} lacks {len(missing)} confirmed messages: {missing[:10]}\n{self.depths()}")
            assert not consumer.violations, f"{consumer}: {consumer.violations[:10]}"
        assert all(client.is_alive() for client in self.clients)

    def depths(self):
        fields = ("name", "messages_ready", "messages_unacknowledged", "consumers")
        return [{field: queue.get(field) for field in fields} for queue in json.loads(self.hosts[0].fetch("/api/queues")[1])]

    def inject(self, number):
        """Runs one fault and checks its effects. Returns the fault's name."""
        fault, victim, others = self.choose()
        print(f"{time.strftime('%T', time.gmtime())} fault {number} of seed {SEED}: {fault.__name__} of {victim.name}", flush=True)
        self.backlog.is_settling = number % BACKLOG_FAULTS == 0 or number == FAULTS
        endings = {client: len(client.endings) for client in self.clients}
        bystanders = fault(victim, others)
        self.recover()
        for client in self.clients:
            assert client.host not in bystanders or client.endings[endings[client] :] == [], f"{client} was disconnected"
        # A client that has been closed may not have noticed it yet, which the next fault would be blamed for.
        wait(lambda: all(it.connections > len(it.endings) for it in self.clients), "all clients are connected")
        return fault.__name__

    def report(self):
        confirmed, nacked = sum(len(it.confirmed) for it in self.publishers), sum(it.nacked for it in self.publishers)
        republished = sum(len(it.republished) for it in self.publishers)
        again = sum(it.seen.total() - len(it.seen) for it in self.consumers)
        yield f"{confirmed} confirmed, {nacked} nacked, {republished} republished, {again} delivered again"
        for cause, times in self.failovers.items():
            if times:
                p50, p99, longest = (sorted(times)[math.ceil(len(times) * share) - 1] for share in (0.5, 0.99, 1))
                figures = f"p50 {p50:.2f} s, p99 {p99:.2f} s, maximum {longest:.2f} s"
                yield f"from {cause} of a leader to the next confirm, {len(times)} times: {figures} (goal: {GOALS[cause]} s)"


@pytest.mark.long
@pytest.mark.timeout(300 + 20 * FAULTS)
def test_random_faults_lose_nothing_and_keep_the_order(members, capsys):
    with Network() as network:
        hosts = network.hosts(members, 3, node_timeout="5 s", replicate="durable")
        for host in hosts:
            # The backlog is then paged to disk.
            host.settings["memory"] = {"queue": "256 KiB"}
        together(*start(*hosts))
        wait(lambda: are_current(hosts), "the groups are founded")
        trial, began = Trial(network, hosts), time.monotonic()
        trial.recover()
        faults = Counter(trial.inject(number) for number in range(1, FAULTS + 1))
    with capsys.disabled():
        print(f"\n{FAULTS} faults in {time.monotonic() - began:.0f} s: {dict(faults)}", *trial.report(), sep="\n")


@pytest.mark.long
def test_a_leader_that_only_the_metadata_leader_cannot_reach_hands_its_groups_over(members):
    with Network() as network:
        hosts = together(*start(*network.hosts(members, 3, node_timeout="3 s")))
        wait(lambda: are_current(hosts), "the groups are founded")
        metadata_leader, victim, bystander = sorted(hosts, key=lambda host: host.name != hosts[0].status()["leader"])
        with victim.connect() as connection:
            connection.channel().queue_declare("q", durable=True)
        wait(lambda: leader_of(bystander, "q") == victim.name, "the queue has its leader")
        victim.cut(metadata_leader)
        wait(lambda: bystander.states()[victim.name] != "up", "the incarnation has ended")
        wait(lambda: leader_of(bystander, "q") not in (victim.name, None), "another node leads")
        bystander.channel().basic_publish("", "q", b"confirmed")
