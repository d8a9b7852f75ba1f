"""Readiness is a promise: whichever links are cut, a ready node serves every group that has a majority."""

import itertools
import json
import os
import random
import time

import pytest

from cluster.members import start, together
from cluster.network import Network
from cluster.replicas import are_current
from support.publishing import PERSISTENT
from support.waiting import until

pytestmark = pytest.mark.long

PROMISED_SECONDS = 10
# Longer than the node timeout, and than the 30 s after which leadership returns to a preferred node.
STABLE_SECONDS = 35


def with_queues(network, members, size):
    """Starts the nodes, and declares one queue in each group. Returns the nodes, and the replicas' nodes by queue."""
    hosts = together(*start(*network.hosts(members, size, replicate="durable")))
    until(lambda: len(hosts[0].status()["groups"]) == 4 * size and are_current(hosts), "the groups are founded", pause=0.1)
    hosts[0].ctl("rebalance")
    for host in hosts:
        channel = host.channel()
        for number in range(4):
            channel.queue_declare(f"{host.name}.{number}", durable=True)
    return hosts, {it["name"]: {name.removeprefix("fairlead@") for name in it["members"]} for it in json.loads(hosts[0].fetch("/api/queues")[1])}


def cut(hosts, links):
    """Mends the network, and then drops one direction of each link for as long as the nodes may take to adapt."""
    for host in hosts:
        host.mend()
    until(lambda: all(not host.reasons() for host in hosts) and are_current(hosts), "the cluster has recovered", pause=0.2)
    hosts[0].ctl("rebalance")
    for left, right in links:
        left.cut(right)
    time.sleep(PROMISED_SECONDS)


def check_ready_nodes(hosts, queues, links):
    """Returns the number of ready nodes."""
    up = {host.name for host in hosts if host.status()["leader"] and not host.status()["cut_off"]}
    missing = [{left.name, right.name} for left, right in links]
    served = [queue for queue, holders in queues.items() if any(set(pair) not in missing for pair in itertools.combinations(holders & up, 2))]
    ready = [host for host in hosts if host.is_ready()]
    print(f"cut {missing}: {[host.name for host in ready]} are ready, and {len(served)} groups have a majority")
    for host in ready:
        # A publish waits for a leader, so a confirm alone would not show that the node had one in time.
        states = host.states()
        leaders = {it["name"]: it["leader"] for it in json.loads(host.fetch("/api/queues?disable_stats=true")[1])}
        assert all(states.get((leaders[queue] or "").removeprefix("fairlead@")) == "up" for queue in served), (host.name, leaders)
    for host in ready:
        channel = host.channel()
        for queue in served:
            channel.basic_publish("", queue, b"", PERSISTENT)
    return len(ready)


def terms(host):
    return [group["term"] for group in host.status()["groups"]]


def test_each_link_of_three_nodes(members):
    with Network() as network:
        hosts, queues = with_queues(network, members, 3)
        for link in itertools.combinations(hosts, 2):
            cut(hosts, [link])
            assert check_ready_nodes(hosts, queues, [link]) >= 2
            assert link[0].status()["cut_links"] == [link[1].name]
            (third,) = set(hosts) - set(link)
            before = terms(third)
            time.sleep(STABLE_SECONDS)
            assert check_ready_nodes(hosts, queues, [link]) >= 2
            settled = terms(third)
            # A group may return once to a preferred node that has declared the other end down.
            assert all(late - early <= 1 for early, late in zip(before, settled, strict=True))


@pytest.mark.parametrize("half", [slice(10), slice(10, 20)], ids=["first", "second"])
def test_random_cuts_of_five_nodes(members, half):
    generator = random.Random(int(os.environ.get("FAIRLEAD_FAULT_SEED", "1")))
    with Network() as network:
        hosts, queues = with_queues(network, members, 5)
        patterns = [generator.sample(list(itertools.permutations(hosts, 2)), generator.randint(1, 6)) for _ in range(20)]
        for links in patterns[half]:
            cut(hosts, links)
            assert check_ready_nodes(hosts, queues, links) >= (4 if len(links) == 1 else 1)
