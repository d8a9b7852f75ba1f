"""Three nodes in network namespaces, under load, with one fault after another."""

import signal

import pytest

from cluster.counting import Consumer, Publisher, flows_again
from cluster.members import start, together
from cluster.network import Network
from support.waiting import until


def wait(condition, what):
    until(condition, what, pause=0.1)


def missed(victim, others, states):
    wait(lambda: any(other.states()[victim.name] in states for other in others), f"{victim.name} is {states}")


def killed(victim, others):
    victim.kill()
    missed(victim, others, ["down"])
    victim.start()


def hangs(victim, others):
    victim.pause()
    missed(victim, others, ["down"])
    victim.process.send_signal(signal.SIGCONT)


def cut_briefly(victim, others):
    victim.cut(*others)
    for other in others:
        other.cut(victim)
    missed(victim, others, ["silent", "down"])


def cut_for_long(victim, others):
    cut_briefly(victim, others)
    missed(victim, others, ["down"])
    assert not victim.is_ready()


def deaf_to_one(victim, others):
    victim.cut(others[0])
    missed(others[0], [victim], ["silent", "down"])


def all_killed(victim, others):
    for node in (victim, *others):
        node.kill()
    start(victim, *others)


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("delay", [0, 20], ids=["fast", "slow"])
def test_nothing_confirmed_is_lost_and_nothing_is_doubled_unflagged(members, delay, capsys):
    with Network() as network:
        hosts = network.hosts(members, 3, replicate="none", node_timeout="5 s")
        for host in hosts[1:] if delay else []:
            network.slow_down(host, delay, delay // 2)
        for host in together(*start(*hosts)):
            host.channel().queue_declare(host.name, durable=True)
        assert hosts[1].status()["commit_times"]["seconds"] > delay / 1000, "the link is as slow as it should be"
        publishers = [Publisher(host, home.name) for host in hosts for home in hosts]
        consumers = {home.name: Consumer(hosts[number - 1], home.name) for number, home in enumerate(hosts)}
        for client in (*publishers, *consumers.values()):
            network.callback(client.stop)
        flows_again(publishers, consumers, "the start")
        for fault in (killed, hangs, cut_briefly, cut_for_long, deaf_to_one, all_killed):
            for hits_leader in (True, False):
                leader = until(lambda: hosts[0].status()["leader"], "there is a leader")
                victim = next(host for host in hosts if (host.name == leader) == hits_leader)
                fault(victim, [host for host in hosts if host is not victim])
                for host in hosts:
                    host.mend()
                together(*hosts)
                confirmed = flows_again(publishers, consumers, f"{fault.__name__} of {victim.name}, with {leader} leading")
        wait(lambda: len({host.status()["map"]["hash"] for host in hosts}) == 1, "all have the same map")
    again = sum(it.seen.total() - len(it.seen) for it in consumers.values())
    with capsys.disabled():
        print(f"\n{confirmed} confirmed, {sum(len(it.refused) for it in publishers)} nacked, {again} delivered again with the flag")


@pytest.mark.long
@pytest.mark.parametrize("hits_leader", [True, False], ids=["leader", "follower"])
def test_a_node_whose_connections_are_rejected_does_not_end_the_others(members, hits_leader):
    with Network() as network:
        hosts = together(*start(*network.hosts(members, 3)))
        leader = until(lambda: hosts[0].status()["leader"], "there is a leader")
        victim = next(host for host in hosts if (host.name == leader) == hits_leader)
        others = [host for host in hosts if host is not victim]
        channels = [host.channel() for host in others]
        for host, channel in zip(others, channels):
            channel.queue_declare(host.name)
            channel.basic_publish("", host.name, b"transient")
        runs = [host.status()["run"] for host in others]
        victim.reject(*others)
        for other in others:
            other.reject(victim)
        missed(victim, others, ["down"])
        wait(lambda: "up" not in [victim.states()[other.name] for other in others], "the victim misses both")
        for host in hosts:
            host.mend()
        together(*hosts)
        assert [host.status()["run"] for host in others] == runs
        assert [channel.basic_get(host.name)[2] for host, channel in zip(others, channels)] == [b"transient"] * 2
