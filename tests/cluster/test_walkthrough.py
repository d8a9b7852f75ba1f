"""Clustered brokers: config/cluster/c1.yaml and c2.yaml as they are, a subscriber on 5671 and a publisher on 5670."""

import signal
from pathlib import Path

import pytest

from clients.walkthroughs.stocks import LINES
from cluster.members import Member, Members, check_flow, is_free, together
from support import ROOT, qpid_clients
from support.node import binary
from support.publishing import publish
from support.steps import Inbox
from support.waiting import TIMEOUT

HERE = Path(__file__).parent


class Example(Member):
    """A node that is started with nothing but its file."""

    def spawn(self):
        self.lives += 1
        self.launch([binary(), "--config", ROOT / f"config/cluster/{self.name}.yaml"], cwd=self.folder)


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    """The first one runs before the second one is started. Nobody waits for more than `Broker running`."""
    assert all(map(is_free, (5670, 5671, 5680, 5681, 15670, 15671))), "the ports of the two files are taken"
    with Members(tmp_path_factory.mktemp("examples")) as members:
        yield [members.one(name, {name: None}, Example).start() for name in ("c1", "c2")]


def run(program):
    """Starts a program, which finds its node by itself."""
    variables = {name: value for name, value in qpid_clients.environment(0).items() if name != "BROKER"}
    return qpid_clients.start_as(qpid_clients.command(HERE / "walkthrough" / program), variables)


@pytest.mark.extended
def test_ten_lines_arrive_by_amqp_0_10(brokers):
    assert [broker.port for broker in brokers] == [5670, 5671]
    assert all("SASL disabled: No Authentication Performed" in broker.log() for broker in brokers)
    subscriber = run("SubscriberCluster.py")
    try:
        assert subscriber.stdout.readline() == "To end program, press Ctrl-c\n"
        for _ in range(2):
            sent, _ = run("PublisherCluster.py").communicate(timeout=TIMEOUT)
            assert sent.splitlines() == [f"Sending message: {line}" for line in LINES]
            assert [subscriber.stdout.readline().rstrip("\n") for _ in LINES] == LINES
        subscriber.send_signal(signal.SIGINT)
        assert (subscriber.communicate(timeout=TIMEOUT)[0], subscriber.returncode) == ("", 0)
    finally:
        subscriber.kill()
        subscriber.wait()


def subscribe(broker):
    channel = broker.channel()
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(queue, "amq.topic", "#")
    return Inbox(channel, queue, auto_ack=True)


def publish_lines(broker):
    publish(broker.channel(), "stocks", *LINES, exchange="amq.topic")
    return [line.encode() for line in LINES]


def test_ten_lines_arrive_by_amqp_0_9_1(brokers):
    inbox = subscribe(brokers[1])
    assert publish_lines(brokers[0]) + publish_lines(brokers[0]) == inbox.wait(10)


@pytest.mark.parametrize("leader", [False, True])
def test_one_is_killed_the_other_goes_on_and_it_comes_back(brokers, leader):
    leading = together(*brokers)[0].status()["leader"]
    survivor, victim = sorted(brokers, key=lambda broker: (broker.name == leading) == leader)
    inbox = subscribe(survivor)
    subscribe(victim)
    victim.kill()
    sent = publish_lines(survivor)
    assert inbox.wait(5) == sent
    assert survivor.is_ready()
    victim.start()
    assert sent + publish_lines(victim) == inbox.wait(10)
    check_flow(survivor, victim)
