"""A cluster is judged by progress, by agreement on the time, and by the copies of its queues."""

import itertools
import json
import re
import signal
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pika
import pytest

from cluster.members import start, together
from cluster.network import Network, inside, run
from cluster.replicas import are_current, leader_of
from support.publishing import PERSISTENT
from support.steps import get_bodies
from support.waiting import until

DAY = 86_400


def findings(node):
    """The summaries by code and object."""
    return {(it["code"], it["object"]["name"].removeprefix("fairlead@")): it["summary"] for it in json.loads(node.fetch("/api/findings")[1])}


def await_finding(nodes, code, name, seconds=30):
    for node in nodes:
        until(lambda node=node: (code, name) in findings(node), f"{code} on {node.name}", seconds, pause=0.3)
    return findings(nodes[0])[code, name]


def settled(nodes):
    until(lambda: are_current(together(*nodes)), "the groups are founded", pause=0.1)
    nodes[0].ctl("rebalance")
    return nodes


def declare_on(node, queue, **options):
    """Declares a queue that this node leads, with one message."""
    channel = node.channel()
    channel.queue_declare(queue, durable=True, **options)
    channel.basic_publish("", queue, b"kept", PERSISTENT)
    assert leader_of(node, queue) == node.name
    return channel


def led_queues(node):
    return Counter(it["leader"] for it in json.loads(node.fetch("/api/queues")[1]))


def set_clock(node, seconds):
    """Sets the error of a node's system clock. The first call must precede the node's start."""
    file, library = node.folder / "clock", next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    file.with_suffix(".new").write_text(f"{seconds:+}\n")
    file.with_suffix(".new").replace(file)
    settings = [f"FAKETIME_TIMESTAMP_FILE={file}", "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
    node.wrapper = ["env", f"LD_PRELOAD={library}", *settings]


def seconds_of_delay(publisher, queue, seconds):
    channel, began = publisher.channel(), time.monotonic()
    channel.basic_publish("", queue, b"delayed", pika.BasicProperties(delivery_mode=2, headers={"x-opt-delivery-delay": seconds * 1000}))
    until(lambda: channel.basic_get(queue, auto_ack=True)[2] == b"delayed", "the delay ends", pause=0.05)
    return time.monotonic() - began


@pytest.mark.long
def test_the_others_take_over_from_a_leader_whose_large_packets_are_lost(members):
    with Network() as network:
        c1, c2, c3 = settled(start(*network.hosts(members, 3, replicate="durable")))
        declare_on(c3, "q")
        channel = c1.channel()
        for host in (c1, c2):
            run(host.namespace, f"nft add rule ip faults input ip saddr {c3.ip} meta length > 1400 drop")
        began = time.monotonic()
        channel.basic_publish("", "q", bytes(5000), PERSISTENT)
        print(f"measured: the confirm came after {time.monotonic() - began:.1f} s")
        await_finding([c1, c2], "node_away", "c3")
        await_finding([c3], "no_majority", "c3")
        until(lambda: "MTU" in findings(c1)["node_away", "c3"], "the cause is named", pause=0.3)
        assert [host.is_ready() for host in (c1, c2, c3)] == [True, True, False]
        c1.mend()
        c2.mend()
        together(c1, c2, c3)
        assert get_bodies(c3.channel(), "q", 2) == [b"kept", bytes(5000)]


def lose_large_packets_to(c3):
    run(c3.namespace, "nft add rule ip faults input iifname eth0 meta length > 1400 drop")


def lose_connections_for_messages(c3):
    """Only the connections that have carried no large message stay."""
    run(c3.namespace, "nft add rule ip faults input iifname eth0 tcp flags & syn == syn drop")
    with inside(c3.namespace):
        sockets = subprocess.run(["ss", "-tinOH", "state", "established"], capture_output=True, text=True, check=True).stdout.splitlines()
    for own, other in (it.split()[2:4] for it in sockets if c3.ip in it and re.search(r"bytes_(sent|received):\d{7}", it)):
        run(c3.namespace, f"nft add rule ip faults input tcp dport {own.split(':')[1]} tcp sport {other.split(':')[1]} drop")


@pytest.mark.long
@pytest.mark.parametrize("fault", [lose_large_packets_to, lose_connections_for_messages])
def test_a_node_whose_heartbeats_arrive_is_down_if_messages_do_not_reach_it(members, fault):
    with Network() as network:
        c1, c2, c3 = hosts = settled(start(*network.hosts(members, 3, replicate="durable")))
        for host in hosts:
            declare_on(host, host.name)
        for host, queue in itertools.product(hosts, hosts):
            host.channel().basic_publish("", queue.name, bytes(1 << 20), PERSISTENT)
        fault(c3)
        await_finding([c1, c2], "node_away", "c3")
        until(lambda: not c3.is_ready() and c1.states()["c3"] == "down", "c3 is declared down", 60, pause=0.3)
        for host, queue in itertools.product((c1, c2), hosts):
            host.channel().basic_publish("", queue.name, bytes(5000), PERSISTENT)
        assert [it["can_stop"] for it in c1.status()["nodes"][:2]] == [False, False]
        c3.mend()
        until(lambda: are_current(together(*hosts)), "c3 has caught up", pause=0.1)


@pytest.mark.long
def test_the_third_node_names_a_cut_link(members):
    with Network() as network:
        hosts = settled(start(*network.hosts(members, 3, replicate="durable")))
        leader = hosts[0].status()["leader"]
        left, right, third = sorted(hosts, key=lambda host: host.name == leader)
        left.cut(right)
        assert left.name in await_finding([third], "link_cut", right.name)
        assert third.fetch("/api/health/checks/node-is-quorum-critical")[0] == 503


@pytest.mark.long
def test_the_clock_of_a_stopped_node_has_no_vote(members):
    c1, c2, c3 = nodes = members.planned(3, replicate="durable")
    for node in nodes:
        set_clock(node, 0)
    settled(start(*nodes))
    declare_on(c2, "q", arguments={"x-message-ttl": DAY * 1000})
    set_clock(c3, 2 * DAY)
    await_finding([c1], "clock_differs", "c3")
    c3.kill()
    until(lambda: ("clock_differs", "c3") not in findings(c2), "the clock is forgotten", pause=0.3)
    c1.channel().queue_declare("marker", durable=True, arguments={"x-expires": 3000})
    until(lambda: c1.fetch("/api/queues/%2F/marker")[0] == 404, "the marker expires", pause=0.1)
    set_clock(c2, 2 * DAY)
    assert "no majority" in await_finding([c1], "clock_differs", "c1")
    assert get_bodies(c1.channel(), "q", 1) == [b"kept"]


@pytest.mark.long
@pytest.mark.parametrize("size", [2, 3])
def test_without_a_majority_a_node_that_starts_behind_takes_the_time_of_a_running_one(members, size):
    c1, *absent, late = nodes = members.planned(size, replicate="durable")
    set_clock(late, 0)
    together(*start(*nodes))
    for node in (*absent, late):
        node.kill()
    set_clock(late, -280)
    together(c1, late.start())
    for node in (c1, late):
        channel = node.channel()
        channel.queue_declare(node.name, durable=True, arguments={"x-message-ttl": 200_000})
        channel.basic_publish("", node.name, b"kept", PERSISTENT)
    await_finding([c1], "clock_differs", "c1")
    set_clock(late, 0)
    start(*absent)
    until(lambda: not any(code == "clock_differs" for node in nodes for code, _ in findings(node)), "the clocks agree", pause=0.3)
    assert [get_bodies(c1.channel(), node.name, 1) for node in (c1, late)] == [[b"kept"]] * 2


@pytest.mark.long
def test_after_an_outage_without_a_majority_of_clocks_the_earlier_one_leads(members):
    c1, c2, c3 = nodes = members.planned(3, replicate="durable")
    set_clock(c3, 0)
    settled(start(*nodes))
    for node in nodes:
        declare_on(node, node.name, arguments={"x-message-ttl": 200_000})
    for node in nodes:
        node.kill()
    set_clock(c3, 280)
    together(*start(c3, c1))
    for node in nodes:
        assert get_bodies(c1.channel(), node.name, 1) == [b"kept"]
    together(c1, c2.start(), c3)
    until(lambda: all(it["preferred"] != "c3" for it in c1.status()["groups"]), "other leaders are preferred", pause=0.1)
    c1.ctl("rebalance")


@pytest.mark.long
@pytest.mark.parametrize("error", [2 * DAY, -2 * DAY])
def test_one_system_clock_that_jumps_changes_nothing_but_the_findings(members, error):
    c1, c2, c3 = nodes = members.planned(3, replicate="durable")
    set_clock(c3, 0)
    settled(start(*nodes))
    declare_on(c3, "q", arguments={"x-message-ttl": DAY * 1000})
    set_clock(c3, error)
    assert ("ahead of" if error > 0 else "behind") in await_finding(nodes, "clock_differs", "c3")
    # The new connections of a restarted peer compare the clocks too.
    c2.restart(signal.SIGKILL)
    together(*nodes)
    assert get_bodies(c1.channel(), "q", 1) == [b"kept"]
    assert all(seconds_of_delay(node, "q", 2) >= 2 for node in nodes)
    set_clock(c3, 0)
    until(lambda: not any(map(findings, nodes)), "the findings end", pause=0.3)


@pytest.mark.long
def test_brokers_follow_a_step_of_the_majority(members):
    nodes = members.planned(3, replicate="durable")
    for node in nodes:
        set_clock(node, 0)
    settled(start(*nodes))
    channel = declare_on(nodes[2], "q")
    channel.basic_publish("", "q", b"due", pika.BasicProperties(delivery_mode=2, headers={"x-opt-delivery-delay": 200_000}))
    for node in nodes[:2]:
        set_clock(node, 240)
    assert "behind" in await_finding(nodes, "clock_differs", "c3")
    assert get_bodies(together(*nodes)[0].channel(), "q", 2) == [b"kept", b"due"]


@pytest.mark.long
@pytest.mark.parametrize("error", [240, -200])
def test_a_node_that_starts_with_a_wrong_clock_ends_no_delay_early(members, error):
    c1, _, c3 = nodes = members.planned(3, replicate="durable")
    set_clock(c3, error)
    together(*start(*nodes))
    await_finding(nodes, "clock_ahead" if error > 0 else "clock_differs", "c3")
    c3.channel().queue_declare("q", durable=True)
    assert (until(lambda: leader_of(c1, "q")) == "c3") == (error < 0)
    assert all(seconds_of_delay(node, "q", 2) >= 1.9 for node in (nodes if error < 0 else nodes[:2]))


@pytest.mark.long
def test_queues_with_too_few_copies_are_reported_until_they_have_them(members):
    c1, c2, c3 = settled(members.started(3, replicate="durable"))
    declare_on(c1, "q")
    c1.channel().queue_declare("single", durable=True, arguments={"x-quorum-initial-group-size": 1})
    c3.kill()
    until(lambda: c1.states()["c3"] == "down", "the node is declared down")
    c1.ctl("forget", "c3")
    assert "two replicas" in await_finding([c1, c2], "too_few_copies", "q", 90)
    assert ("too_few_copies", "single") not in findings(c1)
    members.one("c3", c3.section["peers"], replicate="durable").start()
    until(lambda: ("too_few_copies", "q") not in findings(c1), "the finding ends", pause=0.3)


@pytest.mark.long
def test_a_local_queue_of_a_grown_cluster_is_reported_and_the_copies_are_spread(members):
    c1, c2 = members.started(2, replicate="durable")
    for number in range(24):
        c1.api.put(f"queues/%2F/q{number}", durable=True, arguments={"x-queue-node": "c1"})
    c3 = members.one("c3", c1.section["peers"] | {"c3": members.planned(1)[0].section["listen"]}, replicate="durable").start()
    assert "not replicated" in await_finding([c1, c2, c3], "too_few_copies", "q0", 90)
    c1.ctl("replicate")
    until(lambda: sorted(led_queues(c1).values()) == [8, 8, 8], "the queues are spread", pause=0.3)
    until(lambda: not findings(c1), "the findings end", pause=0.3)


@pytest.mark.extended
def test_a_rebalance_spreads_the_queues_of_one_client(members):
    c1, c2, _ = settled(members.started(3, replicate="durable"))
    channel = c2.channel()
    for number in range(24):
        channel.queue_declare(f"q{number}", durable=True)
    assert led_queues(c1) == {"fairlead@c2": 24}
    c1.ctl("rebalance")
    until(lambda: sorted(led_queues(c1).values()) == [6, 6, 12], "the queues are spread", pause=0.1)


@pytest.mark.extended
def test_the_consumers_of_a_paused_leader_keep_their_queues(members):
    c1, _, c3 = settled(members.started(3, replicate="durable"))
    queues = {"expiring": {"arguments": {"x-expires": 3000}}, "temporary": {"auto_delete": True}, "in-use": {}, "exclusive": {}}
    workers = {}
    for queue, options in queues.items():
        workers[queue] = declare_on(c3, queue, **options)
        workers[queue].basic_consume(queue, lambda *_: None, exclusive=queue == "exclusive")
    visitor, deleter, rival = (c1.channel() for _ in range(3))
    c3.pause()
    with ThreadPoolExecutor(2) as pool:
        try:
            until(lambda: all(leader_of(c1, queue) not in (None, "c3") for queue in queues), "the failover", pause=0.05)
            deletion = pool.submit(deleter.queue_delete, "in-use", if_unused=True)
            second = pool.submit(rival.basic_consume, "exclusive", lambda *_: None, exclusive=True)
            visitor.basic_cancel(visitor.basic_consume("temporary", lambda *_: None))
            # A queue that is new cannot have a consumer on the silent node, so it marks the time of the other one's expiry.
            visitor.queue_declare("marker", durable=True, arguments={"x-expires": 3000})
            until(lambda: c1.fetch("/api/queues/%2F/marker")[0] == 404, "the unused queue expires", pause=0.1)
        finally:
            c3.process.send_signal(signal.SIGCONT)
        assert [it.exception().reply_code for it in (deletion, second)] == [406, 403]
    for queue, worker in workers.items():
        assert worker.queue_declare(queue, passive=True).method.consumer_count == 1
    workers["temporary"].close()
    until(lambda: c1.fetch("/api/queues/%2F/temporary")[0] == 404, "the last consumer deletes the queue", pause=0.1)
