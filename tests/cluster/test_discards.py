"""The account of discarded messages and observing bindings, on one broker and with remote and replicated queues."""

import re
import urllib.request
from collections import Counter

import pika
import pytest

from cluster.members import Members
from cluster.replicas import are_current
from support.client import Client
from support.delays import DELAY, HOUR
from support.node import Nodes
from support.steps import get_one
from support.waiting import until

OBSERVE = {"x-fairlead-observe": True}
FULL = {"x-max-length": 0, "x-overflow": "reject-publish"}
AT_LEAST_ONCE = {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish", "x-queue-type": "quorum"}


def dead_letters(key, exchange=""):
    return {"x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": key}


def metric(nodes):
    counts = Counter()
    for node in nodes:
        with urllib.request.urlopen(f"{node.http}/metrics") as response:
            found = re.findall(r'^fairlead_messages_discarded_total\{reason="(\w+)"\} (\d+)', response.read().decode(), re.M)
        counts += Counter({reason: int(count) for reason, count in found})
    return counts


class Host:
    """A virtual host of one test. The queue `q` is declared on the first node, and everything else uses the last."""

    def __init__(self, nodes, name, durable):
        self.nodes, self.name, self.durable, self.api = nodes, name, durable, Client(nodes[-1])
        self.api.put(f"vhosts/{name}")
        self.api.put(f"permissions/{name}/guest", configure=".*", write=".*", read=".*")
        self.first = nodes[0].connect(virtual_host=name).channel()
        self.plain = nodes[-1].connect(virtual_host=name).channel()
        self.channel = self.plain.connection.channel()
        self.channel.confirm_delivery()
        self.before = metric(nodes)

    def declare(self, queue, arguments=None):
        durable = self.durable or "x-queue-type" in (arguments or {})
        (self.first if queue == "q" else self.channel).queue_declare(queue, durable=durable, arguments=arguments)

    def observe(self, exchange, arguments=None, key="#"):
        self.first.queue_declare("watch", arguments=arguments)
        self.first.queue_bind("watch", exchange, key, OBSERVE)

    def send(self, count=3, exchange="", key="q", headers=None, channel=None, mandatory=False):
        for _ in range(count):
            (channel or self.channel).basic_publish(exchange, key, b"m", pika.BasicProperties(headers=headers), mandatory)

    def take(self):
        return get_one(self.channel, "q", auto_ack=False).method.delivery_tag

    def holds(self, **lengths):
        until(lambda: {it: self.channel.queue_declare(it, passive=True).method.message_count for it in lengths} == lengths)

    def has_discarded(self, **reasons):
        until(lambda: self.api.get(f"discards/{self.name}")["total"] >= sum(reasons.values()))
        for node in self.nodes:
            account = Client(node).get(f"discards/{self.name}")
            assert +Counter(account["reasons"]) == reasons
            assert sum(it["messages"] for it in account["sources"]) == account["total"] == sum(reasons.values())
        assert metric(self.nodes) - self.before == reasons


@pytest.fixture(scope="module")
def single(tmp_path_factory):
    with Nodes(tmp_path_factory.mktemp("single")) as nodes:
        yield [nodes.make().start()]


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("three")) as members:
        nodes = members.started(3, replicate="durable")
        until(lambda: are_current(nodes), pause=0.05)
        yield nodes


@pytest.fixture(params=["single", "remote", "replicated"])
def host(request, name):
    nodes = request.getfixturevalue("single" if request.param == "single" else "three")
    host = Host(nodes, re.sub(r"\W", "_", name), durable=request.param != "remote")
    yield host
    host.first.connection.close()
    host.plain.connection.close()


ON_ARRIVAL = {
    "expired": ({"x-message-ttl": 1}, 3),
    "length_limit": ({"x-max-length": 1}, 2),
    "replaced": ({"x-last-value-key": "key"}, 2),
    "dead_letter_unroutable": ({"x-message-ttl": 1} | dead_letters("nowhere"), 3),
    "dead_letter_cycle": ({"x-message-ttl": 1} | dead_letters("q"), 3),
    "dead_letter_refused": ({"x-message-ttl": 1} | dead_letters("full"), 3),
}


@pytest.mark.parametrize("reason", ON_ARRIVAL)
def test_a_queue_names_its_reason(host, reason):
    arguments, count = ON_ARRIVAL[reason]
    host.declare("full", FULL)
    host.declare("q", arguments)
    host.send(headers={"key": "same"})
    host.has_discarded(**{reason: count})


def test_settlements_purges_and_deletions_outlive_the_queue(host):
    host.declare("q", {"x-queue-type": "quorum", "x-delivery-limit": 0})
    host.send(5)
    host.send(2, headers={DELAY: HOUR})
    host.channel.basic_ack(host.take())
    host.channel.basic_reject(host.take(), requeue=False)
    host.channel.basic_reject(host.take(), requeue=True)
    host.take()
    host.channel.queue_purge("q")
    host.send(2)
    host.send(1, headers={DELAY: HOUR})
    host.channel.queue_delete("q")
    host.has_discarded(rejected=1, delivery_limit=1, purged=3, queue_deleted=4)
    assert [host.api.get(f"discards/{host.name}?queue={it}")["total"] for it in ("q", "other")] == [9, 0]


def test_a_message_that_reaches_another_queue_is_not_discarded(host):
    host.declare("dead")
    host.declare("moved")
    host.declare("full", FULL | {"x-overflow": "reject-publish-dlx"} | dead_letters("dead"))
    host.declare("q", {"x-max-length": 0} | dead_letters("full"))
    host.send()
    host.send(1, key="full", channel=host.plain)
    host.holds(dead=4)
    host.api.post(f"queues/{host.name}/dead/move", destination="moved")
    host.holds(moved=4)
    host.has_discarded()
    host.api.post(f"queues/{host.name}/moved/discard", count=3)
    host.has_discarded(purged=3)


def test_a_full_target_does_not_pass_on_a_dead_letter_that_waits_in_its_source(host):
    host.declare("dead")
    host.declare("full", {"x-max-length": 1, "x-overflow": "reject-publish-dlx"} | dead_letters("dead"))
    host.declare("q", AT_LEAST_ONCE | {"x-message-ttl": 0} | dead_letters("full"))
    host.send()
    host.holds(full=1)
    until(lambda: host.api.get(f"queues/{host.name}/q")["messages_dlx"] == 2)
    for _ in range(3):
        get_one(host.channel, "full")
    until(lambda: host.api.get(f"queues/{host.name}/q")["messages_dlx"] == 0)
    host.holds(q=0, full=0, dead=0)
    host.has_discarded()


def test_only_a_publish_whose_publisher_is_not_notified_is_discarded(host):
    host.declare("q", FULL)
    with pytest.raises(pika.exceptions.NackError):
        host.send()
    with pytest.raises(pika.exceptions.UnroutableError):
        host.send(key="nowhere", mandatory=True)
    host.send(2, channel=host.plain)
    host.send(3, key="nowhere")
    host.has_discarded(refused=2, unroutable=3)


def test_only_a_committed_transaction_discards_and_is_observed(host):
    host.declare("q", FULL | {"x-max-length": 1})
    host.observe("amq.topic")
    host.plain.tx_select()

    def commit():
        host.send(2, "amq.topic", channel=host.plain)
        host.send(1, channel=host.plain)
        host.plain.tx_commit()

    commit()
    with pytest.raises(pika.exceptions.ChannelClosedByBroker):
        commit()
    host.holds(watch=2)
    host.has_discarded(unroutable=2)


def test_a_deleted_virtual_host_stays_in_the_totals(host):
    doomed = Host(host.nodes, "doomed", host.durable)
    doomed.declare("q")
    doomed.send()
    host.api.delete("vhosts/doomed")
    until(lambda: metric(host.nodes) - host.before)
    assert Counter(host.api.get("discards")["reasons"]) - host.before == {"queue_deleted": 3}


@pytest.mark.extended
def test_replicating_a_queue_discards_nothing(members):
    nodes = members.started(3, replicate="quorum")
    until(lambda: are_current(nodes), pause=0.05)
    host = Host(nodes, "moving", durable=True)
    host.declare("q")
    host.send()
    host.api.post("cluster/replicate", vhost=host.name, queues=["q"])
    until(lambda: all("group" in Client(node).get("queues/moving/q") for node in nodes))
    host.holds(q=3)
    host.has_discarded()


@pytest.mark.extended
def test_publishes_for_an_absent_node_are_counted_and_its_observers_do_no_harm(members):
    nodes = members.started(3, replicate="none")
    host = Host(nodes, "absent", durable=True)
    host.declare("q")
    host.first.queue_declare("watch", durable=True)
    host.first.queue_bind("watch", "amq.fanout", "", OBSERVE)
    host.declare("kept")
    host.channel.queue_bind("kept", "amq.fanout")
    nodes[0].terminate()
    with pytest.raises(pika.exceptions.NackError):
        host.send()
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="is down"):
        host.send(1, channel=host.plain)
        host.plain.queue_declare("kept", passive=True)
    host.send(1, "amq.fanout")
    host.nodes = nodes[1:]
    host.has_discarded(unavailable=1, observer_copy=1)


@pytest.mark.extended
def test_the_account_is_bounded_and_private(single):
    host = Host(single, "private", durable=False)
    for number in range(1100):
        host.declare(str(number), {"x-max-length": 0})
        host.send(1, key=str(number), channel=host.plain)
    host.holds(**{"1099": 0})
    account = host.api.get("discards/private")
    names = {it["name"] for it in account["sources"]}
    assert account["total"] == 1100 and len(names) == 1000 and "1099" in names
    stranger = host.api.add_user("stranger")
    assert (stranger.get("discards")["total"], stranger.get("discards?queue=1099")["sources"]) == (0, [])
    assert stranger.request("GET", "discards/private")[0] in (401, 403)


@pytest.mark.parametrize("kind", ["direct", "fanout", "topic", "headers", "x-random", "x-consistent-hash"])
def test_an_observer_is_not_a_route(host, kind):
    host.channel.exchange_declare("events", kind, auto_delete=True, arguments={"alternate-exchange": "amq.fanout"})
    host.observe("events", key="1")
    with pytest.raises(pika.exceptions.UnroutableError):
        host.send(1, "events", "1", mandatory=True)
    host.declare("kept")
    host.channel.queue_bind("kept", "amq.fanout")
    host.send(3, "events", "1", {"a": 1, "b": 2}, mandatory=True)
    host.holds(kept=3, watch=4)
    assert host.api.post(f"exchanges/{host.name}/events/route", routing_key="1")["queues"] == ["kept"]
    host.channel.queue_delete("watch")
    host.channel.exchange_declare("events", passive=True)
    host.has_discarded(observer_copy=4)


def test_a_full_observer_refuses_no_publish(host):
    host.declare("q")
    host.channel.queue_bind("q", "amq.topic", "#")
    host.observe("amq.topic", FULL)
    host.send(3, "amq.topic")
    host.holds(q=3)


def test_an_observer_does_not_take_a_dead_letter_that_waits_for_a_route(host):
    host.observe("amq.topic")
    host.declare("q", AT_LEAST_ONCE | dead_letters("dead", "amq.topic"))
    host.declare("dead")

    def reject_one():
        host.send(1)
        host.channel.basic_reject(host.take(), requeue=False)
        host.holds(q=0)

    reject_one()
    host.channel.queue_bind("dead", "amq.topic", "dead")
    host.holds(dead=1, watch=1)
    host.channel.queue_unbind("dead", "amq.topic", "dead")
    reject_one()
    host.channel.queue_delete("q")
    host.has_discarded(queue_deleted=1)


def test_a_binding_that_only_looks_like_an_observer_is_refused(single):
    api = Client(single[0])
    api.put("queues/%2F/q")
    for destination, value in ("q/q", "true"), ("e/amq.fanout", True):
        reason = api.refused(400, "POST", f"bindings/%2F/e/amq.topic/{destination}", arguments={"x-fairlead-observe": value})
        assert "expected the boolean true, on a binding to a queue" in reason
