"""Clients and administrators of the other nodes while the owner node of a queue is unavailable."""

import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pika
import pytest

from cluster.members import start, together
from cluster.replicas import are_current
from support.client import Client
from support.delays import DELAY, HOUR, send
from support.publishing import PERSISTENT, publish
from support.steps import Inbox, channel_refused, connection_refused, consumers, depth, get_one, is_empty, wait_depth
from support.waiting import pump_until, until


@pytest.fixture
def nodes(members):
    """Three nodes. The last one has the durable queue `far`."""
    nodes = members.started(3, replicate="none")
    nodes[2].channel().queue_declare("far", durable=True)
    return nodes


def take_down(nodes, how=signal.SIGKILL):
    nodes[2].end(how)
    until(lambda: all(node.states()["c3"] == "down" for node in nodes[:2]), "c3 is declared down")


def bring_back(nodes):
    nodes[2].start()
    together(*nodes)


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_a_consumer_continues_after_each_restart_of_its_queues_node(nodes, how):
    channel = nodes[0].channel()
    channel.basic_qos(prefetch_count=1)
    inbox = Inbox(channel, "far")
    for number in range(3):
        if number > 0:
            take_down(nodes, how)
            bring_back(nodes)
        publish(nodes[1].channel(), "far", str(number), "next", delivery_mode=2)
        assert inbox.wait(2 * number + 1)[-1] == str(number).encode()
        assert depth(channel, "far") == 1, "the prefetch limit applies"
        channel.basic_ack(inbox.messages[-1].method.delivery_tag)
        inbox.wait(2 * number + 2)
        channel.basic_ack(inbox.messages[-1].method.delivery_tag)
        # The confirm of a later message shows that the acknowledgement is on disk.
        channel.queue_declare("far", durable=True)
        nodes[2].channel().queue_declare(f"barrier.{number}", durable=True)
    assert (len(inbox.settled()), consumers(channel, "far"), inbox.cancelled) == (6, 1, False)


def test_a_publish_without_confirms_closes_its_channel_if_no_queue_receives_it(nodes):
    channel = nodes[0].channel(confirms=False)
    channel.queue_declare("near", durable=True)
    for queue in "near", "far":
        channel.queue_bind(queue, "amq.fanout")
    take_down(nodes)
    channel.basic_publish("amq.fanout", "", "one queue receives it")
    assert depth(channel, "near") == 1
    with channel_refused(404):
        for _ in range(3):
            channel.basic_publish("", "far", "no queue receives it")
        depth(channel, "near")
    assert depth(channel.connection.channel(), "near") == 1


def test_a_publish_without_confirms_closes_its_channel_if_it_was_on_its_way_to_the_node(nodes):
    arrived, fanning_out, replying, losing = (nodes[0].channel(confirms=False) for _ in range(4))
    nodes[2].channel().queue_declare("reply", exclusive=True)
    arrived.queue_declare("near", durable=True)
    for queue in "near", "far":
        arrived.queue_bind(queue, "amq.fanout")
    arrived.basic_publish("", "far", "it has arrived", PERSISTENT)
    assert depth(arrived, "far") == 1
    nodes[2].pause()
    fanning_out.basic_publish("amq.fanout", "", "one queue receives it")
    replying.basic_publish("", "reply", "its queue ends with the node")
    for _ in range(100):
        losing.basic_publish("", "far", "no queue receives it", PERSISTENT)
    for channel in fanning_out, replying, losing:
        # The reply shows that the publishes were sent before the node is declared down.
        channel.basic_qos()
    take_down(nodes)
    with channel_refused(404):
        until(lambda: not depth(losing, "near"), "the end of the channel")
    assert [depth(channel, "near") for channel in (arrived, fanning_out, replying)] == [1, 1, 1]
    assert Client(nodes[0]).get("discards/%2F")["reasons"]["unavailable"] == 101


def test_a_client_declares_binds_and_subscribes_while_the_node_is_down(nodes):
    publish(nodes[2].channel(), "far", "before", delivery_mode=2)
    take_down(nodes)
    channel = nodes[0].channel()
    channel.queue_declare("far", durable=True)
    channel.queue_declare("far", passive=True)
    channel.queue_bind("far", "amq.direct", "key")
    cancelled, inbox = Inbox(channel, "far"), Inbox(channel, "far")
    channel.basic_cancel(cancelled.tag)
    with channel_refused(406):
        nodes[0].channel().queue_declare("far", durable=False)
    bring_back(nodes)
    channel.basic_publish("amq.direct", "key", "after", mandatory=True)
    assert (inbox.wait(2), cancelled.bodies, consumers(channel, "far")) == ([b"before", b"after"], [], 1)


def test_a_subscription_that_waits_for_a_silent_node_outlasts_its_death(nodes):
    nodes[2].pause()
    channel, bodies, replies = nodes[0].channel(), [], []
    channel._impl.basic_consume("far", lambda *delivery: bodies.append(delivery[-1]), callback=replies.append)
    channel.connection.channel()
    take_down(nodes)
    pump_until(channel.connection, lambda: replies, "basic.consume-ok")
    bring_back(nodes)
    publish(nodes[1].channel(), "far", "after", delivery_mode=2)
    assert pump_until(channel.connection, lambda: bodies) == [b"after"]


def test_the_consumer_of_a_transient_queue_is_disconnected_so_that_it_declares_again(nodes):
    nodes[2].channel().queue_declare("transient")
    inbox = Inbox(nodes[0].channel(), "transient")
    take_down(nodes)
    with connection_refused(320):
        inbox.wait(1)


def test_a_stale_acknowledgement_settles_no_other_message(nodes):
    # The restart loses this transient message, and the queue gives its sequence to the next one.
    publish(nodes[1].channel(), "far", "lost")
    channel = nodes[0].channel()
    inbox = Inbox(channel, "far")
    inbox.wait(1)
    take_down(nodes)
    bring_back(nodes)
    publish(nodes[1].channel(), "far", "held", "acknowledged", delivery_mode=2)
    assert inbox.wait(3) == [b"lost", b"held", b"acknowledged"]
    for index in (0, 2):
        channel.basic_ack(inbox.messages[index].method.delivery_tag)
    channel.close()
    other = nodes[1].channel()
    assert get_one(other, "far").body == b"held" and is_empty(other, "far")


def test_a_transaction_does_not_commit_without_its_stale_acknowledgement(nodes):
    publish(nodes[1].channel(), "far", "job", delivery_mode=2)
    nodes[2].channel().queue_declare("results", durable=True)
    channel = nodes[0].channel(confirms=False)
    channel.tx_select()
    job = get_one(channel, "far", auto_ack=False)
    take_down(nodes)
    bring_back(nodes)
    channel.basic_publish("", "results", "result", PERSISTENT)
    channel.basic_ack(job.method.delivery_tag)
    with connection_refused(320):
        channel.tx_commit()
    other = nodes[1].channel()
    assert (depth(other, "far"), depth(other, "results")) == (1, 0)


def test_clients_that_hold_nothing_stay_connected(nodes):
    nodes[2].channel().queue_declare("deleted")
    empty, acknowledged, cancelled, deleted, committed = channels = [nodes[0].channel(confirms=False) for _ in range(5)]
    assert empty.basic_get("far")[0] is None
    committed.tx_select()
    committed.basic_publish("", "far", "one")
    committed.tx_commit()
    acknowledged.basic_ack(get_one(acknowledged, "far", auto_ack=False).method.delivery_tag)
    cancelled.basic_cancel(Inbox(cancelled, "far").tag)
    inbox = Inbox(deleted, "deleted")
    nodes[1].channel().queue_delete("deleted")
    pump_until(deleted.connection, lambda: inbox.cancelled, "basic.cancel")
    own = [channel.queue_declare("", exclusive=True).method.queue for channel in channels]
    take_down(nodes)
    assert [depth(channel, queue) for channel, queue in zip(channels, own, strict=True)] == [0] * 5
    bring_back(nodes)
    committed.basic_publish("", "far", "two", PERSISTENT)
    committed.tx_commit()
    assert get_one(empty, "far").body == b"two"


def test_the_queue_of_a_node_that_is_down_can_be_unbound(nodes):
    channel = nodes[0].channel()
    for exchange in ("amq.fanout", "amq.direct"):
        channel.queue_bind("far", exchange, "key")
    take_down(nodes)
    with pytest.raises(pika.exceptions.NackError):
        channel.basic_publish("amq.fanout", "", "refused")
    channel.queue_unbind("far", "amq.fanout", "key")
    nodes[1].api.delete("bindings/%2F/e/amq.direct/q/far/key")
    for exchange in ("amq.fanout", "amq.direct"):
        channel.basic_publish(exchange, "key", "confirmed")
    bring_back(nodes)
    assert nodes[2].api.get("queues/%2F/far/bindings") == []


def test_an_administrator_deletes_the_queue_of_a_node_that_is_down(nodes):
    publish(nodes[2].channel(), "far", "deleted", delivery_mode=2)
    take_down(nodes)
    inbox = Inbox(nodes[0].channel(), "far")
    with channel_refused(404):
        nodes[0].channel().queue_delete("far")
    nodes[1].api.refused(503, "DELETE", "queues/%2F/far?if-empty=true")
    nodes[1].api.delete("queues/%2F/far")
    pump_until(inbox.channel.connection, lambda: inbox.cancelled, "basic.cancel")
    inbox.channel.queue_declare("far", durable=True)
    bring_back(nodes)
    assert [(it["name"], it["node"], it["messages"]) for it in nodes[2].api.get("queues")] == [("far", "fairlead@c1", 0)]
    assert is_empty(nodes[2].channel(), "far")


def rows(output):
    """The fields of the queues that `forget` lists."""
    return [line.split() for line in output.splitlines() if line.startswith("/")]


def test_forget_names_the_queues_that_it_deletes(nodes):
    nodes[1].channel().queue_declare("kept", durable=True)
    nodes[2].channel().queue_bind("far", "amq.topic", "orders")
    publish(nodes[2].channel(), "far", "one", "two", delivery_mode=2)
    until(lambda: nodes[0].api.get("queues/%2F/far")["messages"] == 2, "c1 has the count")
    take_down(nodes)
    assert rows(nodes[0].ctl("forget", "c3", "--discard-messages")) == [["/", "far", "2", "1", "false", "-"]]
    nodes[0].logs("a queue was deleted with its node", "far")
    assert [queue["name"] for queue in nodes[0].api.get("queues")] == ["kept"]


def test_forget_counts_delayed_messages_and_waiting_retries(nodes):
    c1, _, c3 = nodes
    channel = c3.channel()
    channel.queue_declare("retry", durable=True, arguments={"x-delayed-retry-min": HOUR})
    send(channel, "far", "delayed", {DELAY: HOUR})
    send(channel, "retry", "retried")
    channel.basic_nack(get_one(channel, "retry", auto_ack=False).method.delivery_tag)
    until(lambda: [c1.queue(name).get("messages_delayed") for name in ("far", "retry")] == [1, 1], "c1 has the counts")
    take_down(nodes)
    refusal = c1.ctl("forget", "c3", code=1)
    assert '"far" in "/" (1 messages)' in refusal and '"retry" in "/" (1 messages)' in refusal
    assert [row[2] for row in rows(c1.ctl("forget", "c3", "--discard-messages"))] == ["1", "1"]


@pytest.mark.extended
def test_forget_protects_the_messages_of_a_prepared_branch(nodes, qpid):
    c1, _, c3 = nodes
    worker = qpid(c3)
    assert worker.start("worker", "branch") == 0
    worker.put("worker", "far", "prepared")
    assert (worker.end("worker", "branch"), worker.prepare("worker", "branch")) == (0, 0)
    # The statistics of a queue travel together.
    Inbox(c3.channel(), "far")
    until(lambda: c1.queue("far")["consumers"] == 1, "c1 has newer statistics")
    take_down(nodes)
    assert "prepared transactions" in c1.ctl("forget", "c3", code=1)


def test_a_holding_queue_and_a_queue_of_a_full_virtual_host_are_declared_again(nodes):
    c1, _, c3 = nodes
    c3.channel().exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
    c3.api.put("vhosts/full")
    c3.api.put("queues/full/limited", durable=True)
    c3.api.put("vhost-limits/full/max-queues", value=0)
    channel = c1.channel()
    channel.queue_declare("near", durable=True)
    channel.queue_bind("near", "later")
    take_down(nodes)
    output = c1.ctl("forget", "c3", "--redeclare")
    assert sorted((row[1], row[4]) for row in rows(output)) == [("amq.delayed.later", "true"), ("far", "true")]
    assert "\nfull " in output and c1.api.get("queues/full/limited")["messages"] == 0
    channel.basic_publish("later", "", "delayed", pika.BasicProperties(headers={"x-delay": 1}))
    assert Inbox(channel, "near").wait(1) == [b"delayed"]


def test_the_queues_of_a_lost_disk_are_declared_again_with_their_bindings(members, nodes):
    c1, c2, c3 = nodes
    channel = c3.channel()
    channel.exchange_declare("events", "fanout", durable=True, auto_delete=True)
    channel.queue_declare("orders", durable=True, arguments={"x-max-length": 7})
    channel.queue_bind("orders", "amq.topic", "orders.*")
    channel.queue_bind("orders", "events")
    channel.exchange_bind("events", "amq.fanout")
    channel.basic_publish("", "orders", "lost", PERSISTENT)
    take_down(nodes)
    listed = rows(c1.ctl("forget", "c3", "--redeclare"))
    assert sorted((row[1], *row[3:]) for row in listed) == [("far", "0", "true", "-"), ("orders", "2", "true", "-")]
    *_, replacement = together(c1, c2, members.one("c3", c3.section["peers"], replicate="none").start())
    channel = replacement.channel()
    channel.basic_publish("amq.topic", "orders.new", "by topic", mandatory=True)
    channel.basic_publish("amq.fanout", "", "by fanout", mandatory=True)
    assert channel.queue_declare("orders", durable=True, arguments={"x-max-length": 7}).method.message_count == 2


@pytest.mark.parametrize(("size", "arguments"), [(2, {}), (3, {}), (3, {"x-quorum-initial-group-size": 1})], ids=["pair", "replicated", "local"])
def test_messages_for_a_queue_are_not_lost_while_it_is_declared_again(members, size, arguments):
    first, *others = members.planned(size)
    # Before a third node joins, every queue is local.
    for node in (first, others[0]):
        node.section["peers"] = {it.name: it.section["listen"] for it in (first, others[0])}
    _, lost = together(*start(first, others[0]))
    for queue in ("dead", "due", "work"):
        lost.channel().queue_declare(queue, durable=True, arguments=arguments)
    together(first, lost, *start(*others[1:]))
    until(lambda: size == 2 or are_current([first, *others]), "the groups are founded", pause=0.1)
    channel = first.channel()
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
    channel.queue_bind("due", "later")
    channel.queue_declare("source", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-message-ttl": 0})
    lost.kill()
    until(lambda: first.states()[lost.name] == "down", "the node is declared down")
    for _ in range(5):
        channel.basic_publish("", "source", "expired", PERSISTENT)
        channel.basic_publish("later", "", "delayed", pika.BasicProperties(delivery_mode=2, headers={"x-delay": 1}))
    until(lambda: first.queue("source")["messages_dlx"] == first.queue("amq.delayed.later")["messages_dlx"] == 5, "the messages wait")
    confirmed = 0
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(first.ctl, "forget", lost.name, "--redeclare", *["--lost"] * (size == 2))
        while not command.done():
            with suppress(pika.exceptions.NackError):
                channel.basic_publish("", "work", "retried", PERSISTENT)
                confirmed += 1
    assert [row[4] for row in rows(command.result())] == ["true"] * 3
    for queue, count in (("dead", 5), ("due", 5), ("work", confirmed)):
        wait_depth(channel, queue, count)


@pytest.mark.extended
def test_messages_for_a_group_that_loses_all_replicas_reach_the_new_queues(members):
    nodes = members.started(5)
    until(lambda: are_current(nodes), "the groups are founded", pause=0.1)
    nodes[0].channel().queue_declare("work", durable=True)

    def three_replicas():
        """A group has a fourth replica while one of them moves to a new node."""
        found = {it["node"] for it in nodes[0].status()["groups"][nodes[0].queue("work")["group"]]["replicas"]}
        return len(found) == 3 and found

    names = until(three_replicas, "the group has three replicas", pause=0.1)
    lost = [node for node in nodes if node.name in names]
    first, second = [node for node in nodes if node.name not in names]
    channel = first.channel()
    source = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work", "x-quorum-initial-group-size": 1}
    channel.queue_declare("source", durable=True, arguments=source)
    channel.basic_publish("", "source", "dead", PERSISTENT)
    for node in lost:
        node.kill()
    until(lambda: all(first.states()[name] != "up" for name in names), "the nodes are missed")
    channel.basic_reject(get_one(channel, "source", auto_ack=False).method.delivery_tag, requeue=False)
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(channel.basic_publish, "", "work", "waiting", PERSISTENT)
        # The ends of the lost nodes' incarnations may have reached only one survivor's log.
        for survivor in (first, second):
            *_, output = (survivor.ctl("forget", node.name, "--lost", "--redeclare", code=None) for node in lost)
            if f"send the request to {second.name}" not in output:
                break
        assert [(row[1], row[4]) for row in rows(output)] == [("work", "true")], output
    confirmed = [b"waiting"] * (waiting.exception() is None)
    assert sorted(Inbox(first.channel(), "work").wait(1 + len(confirmed))) == [b"dead", *confirmed]


def test_a_survivor_that_could_not_join_declares_the_queues_again(members):
    c1, c2 = members.started(2)
    c2.channel().queue_declare("far", durable=True)
    c2.kill()
    c1.restart(signal.SIGKILL)
    assert [(row[1], row[4]) for row in rows(c1.ctl("forget", "c2", "--lost", "--redeclare"))] == [("far", "true")]
    until(c1.is_ready, "c1 is ready")
    assert depth(c1.channel(), "far") == 0
