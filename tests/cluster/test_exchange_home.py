"""Exchanges that number their messages and keep the last one. The node with the oldest run routes for them."""

import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from cluster.members import Members, start, together
from support.node import binary
from support.publishing import PERSISTENT
from support.steps import Inbox, depth, get_one, is_empty
from support.waiting import TIMEOUT, until


def home_first(nodes):
    return sorted(nodes, key=lambda node: node.status()["run"])


def declare_sequenced(node, exchange):
    """Only AMQP 0-10 has these settings."""
    command = [binary(), "config", "-b", f"guest/guest@127.0.0.1:{node.port}", "add", "exchange", "topic", exchange, "--sequence", "--ive"]
    subprocess.run(command, check=True, timeout=TIMEOUT)
    return exchange


def bound(channel, exchange, **settings):
    queue = channel.queue_declare("", **settings).method.queue
    channel.queue_bind(queue, exchange, "#")
    return queue


def numbered(message):
    _, properties, body = message
    return properties.headers["qpid.msg_sequence"], body


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("three")) as members:
        yield home_first(members.started(3, replicate="none"))


@pytest.fixture
def exchange(nodes, name):
    return declare_sequenced(nodes[1], name)


def test_all_subscribers_see_one_sequence_from_where_they_come_in(nodes, exchange):
    publishers, inboxes, count = [node.channel(confirms=False) for node in nodes], [], 900

    def subscribe():
        inboxes.extend(Inbox(channel, bound(channel, exchange), auto_ack=True) for channel in [node.channel() for node in nodes])

    def publish(sender):
        for number in range(count):
            # Together they are more than a link's credit.
            publishers[sender].basic_publish(exchange, "k", f"{sender} {number}".ljust(8000))
        depth(publishers[sender], inboxes[0].queue)

    subscribe()
    with ThreadPoolExecutor() as threads:
        published = threads.map(publish, range(3))
        subscribe()
        list(published)
    sent = [tuple(map(int, body.split())) for body in inboxes[0].wait(3 * count)]
    assert sorted(sent, key=lambda it: it[0]) == [(sender, number) for sender in range(3) for number in range(count)]
    whole = list(enumerate(inboxes[0].bodies, 1))
    for inbox in inboxes:
        inbox.wait(1)
        missed = 0 if inbox in inboxes[:3] else numbered(inbox.messages[0])[0] - 1
        inbox.wait(len(whole) - missed)
        same = list(map(numbered, inbox.messages)) == whole[missed:]
        assert same


def test_a_new_binding_on_any_node_has_the_last_message_when_it_is_answered(nodes, exchange):
    channels = [node.channel() for node in nodes]
    for number, publisher in enumerate(channels, 1):
        publisher.basic_publish(exchange, "k", b"last")
        for owner in channels:
            queue = owner.queue_declare("").method.queue
            publisher.queue_bind(queue, exchange, "#")
            assert numbered(owner.basic_get(queue, auto_ack=True)) == (number, b"last")
            publisher.queue_bind(queue, exchange, "k")
            assert is_empty(owner, queue)


def test_returns_and_refusals_reach_the_publisher_and_count_on_its_node(nodes, exchange):
    def confirmed():
        return [node.metrics()["fairlead_publishes_confirmed_total"] for node in nodes]

    publisher, subscriber, before = nodes[1].channel(), nodes[2].channel(), confirmed()
    with pytest.raises(pika.exceptions.UnroutableError):
        publisher.basic_publish(exchange, "k", "kept", mandatory=True)
    queue = bound(subscriber, exchange, arguments={"x-max-length": 2, "x-overflow": "reject-publish"})
    publisher.basic_publish(exchange, "k", "fits", mandatory=True)
    assert depth(subscriber, queue) == 2
    with pytest.raises(pika.exceptions.NackError):
        publisher.basic_publish(exchange, "k", "does not")
    assert [now - then for now, then in zip(confirmed(), before)] == [0, 2, 0]


def test_a_request_does_not_overtake_a_publish(nodes, exchange):
    channel = nodes[1].channel(confirms=False)
    queue = bound(channel, exchange)
    for number in range(1, 50):
        channel.basic_publish(exchange, "k", "by the home")
        assert depth(channel, queue) == number


def test_a_transaction_needs_its_queues_at_the_home(nodes, exchange):
    home, channel = nodes[0].channel(), nodes[1].channel(confirms=False)
    queue = bound(home, exchange)
    home.basic_publish(exchange, "k", "plain")
    channel.tx_select()
    channel.basic_publish(exchange, "k", "committed")
    channel.tx_commit()
    assert [numbered(get_one(home, queue)) for _ in range(2)] == [(1, b"plain"), (2, b"committed")]
    home.queue_delete(queue)
    queue = bound(channel, exchange)
    channel.basic_publish(exchange, "k", "refused")
    with pytest.raises(pika.exceptions.AMQPError, match="several nodes"):
        channel.tx_commit()
    assert depth(home, queue) == 1


def test_a_node_without_memory_slows_publishers_down_through_the_home(members):
    planned = members.planned(3)
    for node in planned:
        node.settings["memory"] = {"page_out_above": "16 MiB", "stop_publishers_above": "16 MiB", "spill_transient": False}
    _, source, target = home_first(together(*start(*planned)))
    publisher, consumer, count = source.channel(confirms=False), target.channel(), 80
    queue = bound(consumer, declare_sequenced(source, "news"))
    with ThreadPoolExecutor() as threads:
        threads.submit(lambda: [publisher.basic_publish("news", "k", bytes(1 << 20)) for _ in range(count)])
        try:
            until(lambda: depth(consumer, queue) >= 16, "its memory is full")
            left = [get_one(consumer, queue).method.message_count for _ in range(count)]
        finally:
            source.kill()
    # The limit, and the credit of two links with a batch beyond each.
    assert max(left) < 32


# On a busy machine, the short timeout also hits healthy nodes. The cluster simulation has this on a simulated clock.
@pytest.mark.long
def test_the_next_node_begins_anew_when_the_home_is_given_up(members):
    home, heir, third = home_first(members.started(3, node_timeout="3 s"))
    channel = third.channel()
    queue = bound(channel, declare_sequenced(heir, "news"), durable=True)
    channel.basic_publish("news", "k", "before", PERSISTENT)
    home.pause()
    with pytest.raises(pika.exceptions.NackError):
        channel.basic_publish("news", "k", "under way")
    until(lambda: third.states()[home.name] == "down", "it is given up")
    home.process.send_signal(signal.SIGCONT)
    until(lambda: (home.status()["run"] or 0) > third.status()["run"], "it has joined again")
    together(home, heir, third)
    assert is_empty(channel, bound(channel, "news"))
    home.channel().basic_publish("news", "k", "after")
    assert [numbered(get_one(channel, queue)) for _ in range(2)] == [(1, b"before"), (1, b"after")]


def test_without_a_majority_nobody_takes_over(members):
    home, other = home_first(members.started(2))
    channel = other.channel()
    queue = bound(channel, declare_sequenced(other, "news"))
    home.kill()
    with pytest.raises(pika.exceptions.NackError):
        channel.basic_publish("news", "k", "refused")
    together(home.start(), other)
    channel.basic_publish("news", "k", "taken")
    assert numbered(get_one(channel, queue)) == (1, b"taken")


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_home_that_catches_up_by_a_snapshot_keeps_its_histories(members):
    home, other, third = home_first(members.started(3, node_timeout="300 s"))
    channel = other.channel()
    channel.basic_publish(declare_sequenced(other, "news"), "k", "before")
    channel.queue_declare("late")
    home.pause()
    until(lambda: other.status()["leader"] not in (None, home.name) and other.states()[home.name] == "silent", "it is missed")
    with ThreadPoolExecutor() as threads:
        try:
            for number in range(4500):
                channel.queue_bind("late", "amq.direct", str(number))
                if number == 2000:
                    binding = threads.submit(other.channel().queue_bind, "late", "news", "#")
            until(lambda: all(node.status()["log_entries"] < 4000 for node in (other, third)), "the logs are purged")
        finally:
            home.process.send_signal(signal.SIGCONT)
        binding.result()
    home.logs("snapshot of the Raft log")
    together(home, other)
    channel.basic_publish("news", "k", "after")
    assert [numbered(get_one(channel, "late")) for _ in range(2)] == [(1, b"before"), (2, b"after")]
