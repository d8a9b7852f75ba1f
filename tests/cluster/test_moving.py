"""Durable local queues move into groups: by `ctl cluster replicate`, before a node is removed, and after an adoption."""

import itertools
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pika
import pytest

from cluster.adopting import check_furnished, furnish, hand_over
from cluster.auditing import Consumer, Publisher
from cluster.members import free_address, start, together
from cluster.replicas import are_current
from cluster.small_volumes import on_small_volume
from cluster.upgrading import restart_together, started_with
from support.node import Node
from support.publishing import PERSISTENT
from support.steps import depth, get_bodies, get_one, is_empty
from support.waiting import until

LOCAL = {"x-quorum-initial-group-size": 1}


def wait(condition, what):
    return until(condition, what, pause=0.05)


@pytest.fixture
def nodes(members):
    """Three nodes with groups, whose classic queues are local. They page a queue out early."""
    nodes = members.planned(3, replicate="quorum")
    for node in nodes:
        node.settings["memory"], node.amqp = {"queue": "64 KiB"}, free_address()
    together(*start(*nodes))
    wait(lambda: are_current(nodes), "the groups are founded")
    return nodes


def is_replicated(node, queue):
    return "group" in node.queue(queue)


def move_of(node, queue):
    return next((it for it in node.status()["moves"] if it["name"] == queue), {})


def all_have_moved(node):
    status = node.status()
    return (status["moving_queues"], status["local_durable_queues"]) == (0, 0)


def add_backlog(node, queue, count, size):
    """Adds numbered messages without waiting for each confirm."""
    with node.connect() as connection:
        channel = connection.channel()
        for number in range(count):
            if number == count - 1:
                channel.confirm_delivery()
            channel.basic_publish("", queue, str(number).ljust(size), PERSISTENT)


def take_all(node, queue):
    """The bodies and the redelivered flags of all messages."""
    with node.connect() as connection:
        channel = connection.channel()
        count = depth(channel, queue)
        deliveries = itertools.islice(channel.consume(queue, auto_ack=True, inactivity_timeout=30), count)
        return [(body, method.redelivered) for method, _, body in deliveries]


def drain(node, queue):
    return [(int(body), redelivered) for body, redelivered in take_all(node, queue)]


@contextmanager
def audited(nodes, queues):
    """Publishers on all nodes, and one consumer for each queue. Yields them with a check that nothing is missing."""
    with ExitStack() as clients:
        publishers = {queue: [Publisher(node, queue) for node in nodes] for queue in queues}
        consumers = [Consumer(nodes[number % len(nodes)], queue, publishers[queue]) for number, queue in enumerate(queues)]
        publishers = [it for some in publishers.values() for it in some]
        for client in (*publishers, *consumers):
            clients.callback(client.stop)

        def check():
            moment = time.monotonic()
            wait(lambda: all(it.first_confirm_after(moment) for it in publishers), "every publisher gets confirms")
            moment = time.monotonic()
            wait(lambda: not any(it.missing(moment) for it in consumers), "every confirmed message has arrived")
            assert [violation for it in consumers for violation in it.violations] == []

        check()
        yield publishers, consumers, check


def test_a_queue_keeps_its_messages_and_bindings_and_then_outlives_its_node(nodes):
    c1, c2, _ = nodes
    channel = c1.channel()
    channel.exchange_declare("x", "topic", auto_delete=True)
    channel.queue_declare("q", durable=True, arguments={"x-max-priority": 5})
    channel.queue_bind("q", "x", "a.#")
    channel.queue_declare("alone", durable=True, arguments=LOCAL)
    for body, priority in [(b"held", 5), (b"low", 1), (b"high", 4)]:
        channel.basic_publish("x", "a.b", body, pika.BasicProperties(priority=priority))
    consumer = c2.channel()
    consumer.basic_qos(prefetch_count=1)
    assert next(consumer.consume("q"))[2] == b"held"

    assert "replicated 1 queues" in c2.ctl("replicate")
    assert (is_replicated(c2, "q"), is_replicated(c2, "alone"), c2.status()["local_durable_queues"]) == (True, False, 1)
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="320.*moved"):
        until(lambda: consumer.connection.process_data_events(0.05), "the consumer is disconnected")
    channel.basic_publish("x", "a.c", b"later", mandatory=True)
    assert "replicated 0 queues" in c2.ctl("replicate", "q")
    assert 'no queue "missing"' in c2.ctl("replicate", "missing", code=1)

    c1.kill()
    channel = c2.channel()
    first = get_one(channel, "q")
    assert (first.body, first.method.redelivered) == (b"held", True)
    assert get_bodies(channel, "q", 3) == [b"high", b"low", b"later"] and is_empty(channel, "q")


def test_a_queue_that_is_lost_with_its_node_is_not_reported_as_replicated(nodes):
    c1, _, c3 = nodes
    c3.channel().queue_declare("q", durable=True)
    c3.kill()
    wait(lambda: c1.states()["c3"] == "down", "c3 is declared down")
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(c1.ctl, "replicate", "q", code=3)
        wait(lambda: move_of(c1, "q"), "the move is requested")
        c1.ctl("forget", "c3", "--redeclare")
    assert "1 of 1 queues were deleted" in command.result()


@pytest.mark.long
def test_requests_that_cannot_be_carried_out_are_refused(members, nodes):
    c1, *_ = nodes
    c1.channel().queue_declare("brief")
    assert "expected a durable queue" in c1.ctl("replicate", "brief", code=1)
    assert 'no virtual host "other"' in c1.ctl("replicate", "--vhost", "other", code=1)
    assert c1.api.request("POST", "cluster/replicate", {"queues": []})[0] == 400
    assert c1.api.add_user("ann").request("POST", "cluster/replicate", {})[0] == 403
    without_groups = members.started(3, replicate="none")
    without_groups[2].channel().queue_declare("q", durable=True)
    assert "has no groups" in without_groups[0].ctl("replicate", code=1)
    assert '"q"' in without_groups[0].ctl("remove", "c3", code=1)


@pytest.mark.long
def test_flags_counts_and_expiry_times_move_with_their_messages(nodes):
    c1, c2, _ = nodes
    channel = c1.channel()
    channel.queue_declare("dead", durable=True)
    arguments = {"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", **LOCAL}
    channel.queue_declare("q", durable=True, arguments=arguments)
    for body, expiration in [(b"failed", None), (b"fresh", None), (b"expiring", "6000")]:
        channel.basic_publish("", "q", body, pika.BasicProperties(expiration=expiration))
    published_at = time.monotonic()
    for _ in range(2):
        channel.basic_reject(get_one(channel, "q", auto_ack=False).method.delivery_tag, requeue=True)
    c2.ctl("replicate", "q", "dead")
    failed, fresh = get_one(channel, "q"), get_one(channel, "q")
    assert (failed.body, failed.properties.headers["x-delivery-count"], failed.method.redelivered) == (b"failed", 2, True)
    assert (fresh.body, fresh.method.redelivered) == (b"fresh", False)
    assert get_one(channel, "dead").body == b"expiring" and time.monotonic() - published_at > 5
    assert is_empty(channel, "dead")


@pytest.mark.long
def test_a_paged_backlog_moves_in_order_with_its_flags_and_in_little_memory(nodes):
    c1, c2, _ = nodes
    c1.channel().queue_declare("q", durable=True)
    add_backlog(c1, "q", 30_000, 2000)
    c1.restart(signal.SIGKILL)
    together(*nodes)
    add_backlog(c1, "q", 5000, 2000)
    c2.ctl("replicate")
    assert c2.queue("q")["memory"] < 1 << 20
    assert drain(c2, "q") == [(number, True) for number in range(30_000)] + [(number, False) for number in range(5000)]


@pytest.mark.long
def test_publishers_notice_nothing_and_consumers_reconnect_once(nodes):
    queues = [f"q{number}" for number in range(6)]
    for number, queue in enumerate(queues):
        nodes[number // 2].channel().queue_declare(queue, durable=True)
    with audited(nodes, queues) as (publishers, consumers, check):
        assert "replicated 6 queues" in nodes[0].ctl("replicate")
        check()
        assert {(it.connections, it.nacked) for it in publishers} == {(1, 0)}
        assert {it.connections for it in consumers} == {2}


@pytest.mark.long
def test_dead_letters_and_transactions_reach_a_queue_that_moves(nodes):
    c1, c2, c3 = nodes
    c1.channel().queue_declare("q", durable=True)
    senders = {}
    for node in (c1, c2):
        arguments = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q", **LOCAL}
        senders[f"from.{node.name}"] = node.channel()
        node.channel().queue_declare(f"from.{node.name}", durable=True, arguments=arguments)
    transacted = c3.channel(confirms=False)
    transacted.tx_select()
    c2.api.post("cluster/replicate", queues=["q"])
    sent = 0
    while sent < 200 or sent % 30 or not is_replicated(c2, "q"):
        for queue, channel in senders.items():
            channel.basic_publish("", queue, str(sent), PERSISTENT)
            sent += 1
        transacted.basic_publish("", "q", str(sent), PERSISTENT)
        transacted.tx_commit()
        sent += 1
    wait(lambda: depth(c2.channel(), "q") >= sent, "all dead letters have arrived")
    numbers = [number for number, _ in drain(c2, "q")]
    assert [[it for it in numbers if it % 3 == way] for way in range(3)] == [list(range(way, sent, 3)) for way in range(3)]


@pytest.mark.long
def test_a_transaction_cannot_acknowledge_a_delivery_from_before_the_move(nodes):
    c1, c2, _ = nodes
    for queue in ("in", "out"):
        c1.channel().queue_declare(queue, durable=True)
    c1.channel().basic_publish("", "in", b"work", PERSISTENT)
    worker = c2.channel(confirms=False)
    worker.tx_select()
    worker.basic_ack(get_one(worker, "in", auto_ack=False).method.delivery_tag)
    worker.basic_publish("", "out", b"result", PERSISTENT)
    c2.ctl("replicate")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="320.*moved"):
        worker.tx_commit()
    assert get_one(c2.channel(), "in").method.redelivered and is_empty(c2.channel(), "out")


@pytest.mark.long
def test_a_prepared_branch_postpones_the_move(nodes, qpid):
    c1, c2, _ = nodes
    c1.channel().queue_declare("q", durable=True)
    worker = qpid(c2)
    assert worker.start("worker", "branch") == 0
    worker.put("worker", "q", "prepared")
    assert (worker.end("worker", "branch"), worker.prepare("worker", "branch")) == (0, 0)
    with ExitStack() as clients:
        publishers = [Publisher(node, "q") for node in nodes]
        for publisher in publishers:
            clients.callback(publisher.stop)
        assert "a transaction that uses it is open" in c2.ctl("replicate", "--timeout", "5", code=3)
        assert "transaction" in c2.ctl("status")
        assert worker.commit("worker", "branch") == 0
        c2.ctl("replicate")
    assert [it.nacked for it in publishers] == [0, 0, 0]
    bodies = [body.split()[:2] for body, _ in take_all(c2, "q")]
    assert bodies.count([b"prepared"]) == 1
    for publisher in publishers:
        numbers = [int(body[1]) for body in bodies if body[0].decode() == publisher.host.name]
        assert numbers == list(range(len(numbers))) and len(numbers) >= len(publisher.confirmed)


@pytest.mark.long
def test_a_copy_that_does_not_fit_on_a_replica_frees_its_disk(members):
    c1, _, c3 = nodes = members.planned(3, replicate="quorum")
    on_small_volume(c3, 128)
    together(*start(*nodes))
    wait(lambda: are_current(nodes), "the groups are founded")
    channel = c1.channel()
    channel.queue_declare("q", durable=True)
    channel.queue_declare("replicated", durable=True, arguments={"x-queue-type": "quorum"})
    add_backlog(c1, "q", 150, 1_000_000)
    c1.ctl("replicate", "--timeout", "1", code=3)
    c3.logs("publishers are blocked")
    wait(lambda: "no disk space" in str(move_of(c1, "q")), "the copy is discarded")
    wait(lambda: c3.metrics()["fairlead_disk_alarm"] == 0, "the alarm ends")
    c1.channel().basic_publish("", "replicated", b"confirmed", PERSISTENT)
    assert [number for number, _ in drain(c1, "q")] == list(range(150))


@pytest.mark.long
def test_a_queue_that_is_deleted_during_its_move_leaves_no_copy(nodes):
    c1, c2, _ = nodes
    c1.channel().queue_declare("q", durable=True)
    c1.channel().basic_publish("", "q", b"held", PERSISTENT)
    get_one(c2.channel(), "q", auto_ack=False)
    c2.api.post("cluster/replicate")
    until(lambda: move_of(c2, "q").get("phase") == "copying", "the copy has begun")
    c2.channel().queue_delete("q")
    assert all_have_moved(c2) and sum(group["queues"] for group in c2.status()["groups"]) == 0


def await_phase(watched, phase):
    """Returns in this phase of the move of the queue "backlog", or just after it."""
    if phase == "switched":
        until(lambda: not move_of(watched, "backlog"), phase, pause=0.001)
    elif phase == "copied":
        until(lambda: move_of(watched, "backlog").get("copied", 1) > 0, phase, pause=0.001)
    else:
        until(lambda: move_of(watched, "backlog").get("phase", phase) == phase, phase, pause=0.001)


@pytest.mark.long
@pytest.mark.parametrize("victim", ["owner", "other", "all"])
@pytest.mark.parametrize("phase", ["copying", "copied", "closing", "switched"])
def test_a_kill_in_any_phase_loses_nothing(nodes, phase, victim):
    owner, other, watched = nodes
    channel = owner.channel()
    for queue in ("backlog", "busy"):
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "amq.direct", queue)
    add_backlog(owner, "backlog", 1500, 4000)
    # The owner node waits for this delivery before the queues close, which makes the first phases last.
    get_one(watched.channel(), "backlog", auto_ack=False)
    with audited([watched, other, owner], ["busy"]) as (_, _, check):
        watched.api.post("cluster/replicate")
        if phase == "closing":
            # The queues stay closing until this node answers.
            await_phase(watched, "copied")
            other.pause()
        await_phase(watched, phase)
        victims = {"owner": [owner], "other": [other], "all": nodes}[victim]
        for node in victims:
            node.kill()
        if other.process:
            other.process.send_signal(signal.SIGCONT)
        start(*victims)
        together(*nodes)
        wait(lambda: all_have_moved(watched), "the moves continue by themselves")
        check()
    watched.channel().basic_publish("amq.direct", "backlog", "1500", PERSISTENT, mandatory=True)
    assert [number for number, _ in drain(watched, "backlog")] == list(range(1501))
    assert sum(group["queues"] for group in watched.status()["groups"]) == 2


@pytest.mark.long
def test_the_other_nodes_reopen_the_queue_of_an_owner_that_hangs(nodes):
    owner, other, watched = nodes
    owner.channel().queue_declare("backlog", durable=True)
    owner.channel().basic_publish("", "backlog", "0", PERSISTENT)
    get_one(watched.channel(), "backlog", auto_ack=False)
    watched.api.post("cluster/replicate")
    await_phase(watched, "copying")
    other.pause()
    await_phase(watched, "closing")
    owner.pause()
    other.process.send_signal(signal.SIGCONT)
    wait(lambda: move_of(watched, "backlog")["phase"] == "copying", "the queue has reopened")
    owner.process.send_signal(signal.SIGCONT)
    wait(lambda: all_have_moved(watched), "the move continues")
    assert drain(watched, "backlog") == [(0, True)]


@pytest.mark.long
def test_removing_a_node_moves_its_queues(members, nodes):
    c1, _, c3 = nodes
    c3.channel().queue_declare("alone", durable=True, arguments=LOCAL)
    add_backlog(c3, "alone", 100, 100)
    c3.channel().queue_declare("busy", durable=True)
    together(*nodes, members.one("c4", {**c3.section["peers"], "c4": free_address()}).start())
    with audited(nodes[:2], ["busy"]) as (publishers, _, check):
        c1.api.post("cluster/remove", name="c3")
        wait(lambda: all_have_moved(c1), "the queues have moved")
        c3.kill()
        assert 'removed node "c3"\n' in c1.ctl("remove", "c3")
        check()
        assert [it.nacked for it in publishers] == [0, 0]
    assert "c3" not in c1.states()
    assert [number for number, _ in drain(c1, "alone")] == list(range(100))


@pytest.mark.long
def test_the_queues_of_an_adopted_broker_move_by_themselves_and_outlive_its_disk(members):
    adopter, *empty = members.planned(3, adopt=True)
    single = members.make(kind=Node).start()
    single.channel().queue_declare("alone", durable=True, arguments=LOCAL)
    definitions = furnish(single)
    single.kill()
    together(*start(*empty, hand_over(single.folder / "data", adopter)))
    wait(lambda: empty[0].status()["local_durable_queues"] == 1, "only the queue that asked to be local is left")
    assert empty[0].status()["moving_queues"] == 0
    adopter.kill()
    check_furnished(empty[0], definitions)


@pytest.mark.long
def test_a_cluster_of_the_earlier_release_converts_its_queues_under_load(members):
    nodes = started_with(members, "EARLIER_FAIRLEAD")
    for node in nodes:
        node.amqp = free_address()
        for queue in (node.name, f"{node.name}.backlog"):
            node.channel().queue_declare(queue, durable=True)
        add_backlog(node, f"{node.name}.backlog", 2000, 2000)
    restart_together(nodes)
    wait(lambda: are_current(nodes), "the groups are founded")
    with audited(nodes, ["c2", "c3", "c1"]) as (publishers, _, check):
        assert "replicated 6 queues" in nodes[0].ctl("replicate")
        check()
        assert {(it.connections, it.nacked) for it in publishers} == {(1, 0)}
    nodes[0].kill()
    for node in nodes:
        assert [number for number, _ in drain(nodes[1], f"{node.name}.backlog")] == list(range(2000))
