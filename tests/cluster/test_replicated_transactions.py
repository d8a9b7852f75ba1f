"""Transactions and branches whose queues are in groups, alone and together with local queues."""

import itertools
import subprocess
import threading

import pika
import pytest

from cluster.members import Members, start, together
from support.node import binary
from support.publishing import PERSISTENT, publish
from support.waiting import until

OK, ROLLED_BACK, TIMED_OUT = 0, 1, 2
UNKNOWN = {"error": 404}
LOCAL = {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1}


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("trio")) as members:
        yield members.started(3)


def declare_with_bodies(node, queue, bodies=(), **arguments):
    with node.connect() as connection:
        channel = connection.channel()
        channel.queue_declare(queue, durable=True, arguments=arguments)
        channel.confirm_delivery()
        publish(channel, queue, *bodies, delivery_mode=2)
    return queue


def transactional(connection):
    channel = connection.channel()
    channel.tx_select()
    return channel


def drain(node, queue):
    with node.connect() as connection:
        channel = connection.channel()
        return list(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


def count(node, queue):
    with node.connect() as connection:
        return connection.channel().queue_declare(queue, passive=True).method.message_count


def everywhere(nodes, name, bodies=()):
    """A replicated queue and a local one for each node."""
    kinds = itertools.product(nodes, [("replicated", {}), ("local", LOCAL)])
    return [declare_with_bodies(node, f"{name}.{node.name}.{kind}", bodies, **arguments) for node, (kind, arguments) in kinds]


@pytest.mark.parametrize("client", [0, 1], ids=["leader", "follower"])
def test_a_transaction_in_one_group_commits_and_rolls_back(trio, name, client):
    declare_with_bodies(trio[0], name, [b"old"])
    with trio[client].connect() as connection:
        channel = transactional(connection)
        channel.basic_publish("", name, b"undone")
        channel.tx_rollback()
        channel.basic_ack(channel.basic_get(name)[0].delivery_tag)
        channel.basic_publish("", name, b"new")
        assert count(trio[2], name) == 0
        channel.tx_commit()
    assert drain(trio[2], name) == [b"new"]


def test_a_transaction_spans_groups_and_the_local_queues_of_all_nodes(trio, name):
    queues, large, returned = everywhere(trio, name, [b"accepted", b"requeued", b"rejected"]), b"x" * 100_000, []
    with trio[0].connect() as connection:
        channel = transactional(connection)
        channel.add_on_return_callback(lambda *returns: returned.append(returns[3]))
        for queue in queues:
            channel.queue_bind(queue, "amq.direct", name)
            accepted, requeued, rejected = (channel.basic_get(queue)[0].delivery_tag for _ in range(3))
            channel.basic_ack(accepted)
            channel.basic_reject(requeued, requeue=True)
            channel.basic_reject(rejected, requeue=False)
            channel.basic_publish("", queue, queue.encode())
        channel.basic_publish("amq.direct", name, large)
        channel.basic_publish("amq.direct", "nowhere", b"returned", mandatory=True)
        channel.tx_commit()
        connection.process_data_events(0)
    assert returned == [b"returned"]
    assert {queue: drain(trio[1], queue) for queue in queues} == {queue: [b"requeued", queue.encode(), large] for queue in queues}


@pytest.mark.parametrize("kind", [{}, LOCAL], ids=["replicated", "local"])
def test_a_full_queue_rolls_the_transaction_back_everywhere(trio, name, kind):
    queues = everywhere(trio, name, [b"old"])
    full = declare_with_bodies(trio[1], name, [b"only"], **kind, **{"x-max-length": 1, "x-overflow": "reject-publish"})
    with trio[0].connect() as connection:
        channel = transactional(connection)
        for queue in queues:
            channel.basic_ack(channel.basic_get(queue)[0].delivery_tag)
            channel.basic_publish("", queue, b"new")
        for body in [b"second", b"third"]:
            channel.basic_publish("", full, body)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="406"):
            channel.tx_commit()
    assert [drain(trio[0], queue) for queue in [*queues, full]] == [[b"old"]] * len(queues) + [[b"only"]]


def test_a_commit_reopens_the_window_of_a_consumer(trio, name):
    source, target = declare_with_bodies(trio[1], f"{name}.from", [b"1", b"2", b"3"]), declare_with_bodies(trio[2], f"{name}.to")
    with trio[0].connect() as connection:
        channel = transactional(connection)
        channel.basic_qos(prefetch_count=1)
        for method, _, body in itertools.islice(channel.consume(source), 3):
            channel.basic_publish("", target, body)
            channel.basic_ack(method.delivery_tag)
            channel.tx_commit()
    assert (drain(trio[0], source), drain(trio[0], target)) == ([], [b"1", b"2", b"3"])


@pytest.mark.parametrize("client", range(3))
def test_a_transaction_publishes_to_an_exchange_that_numbers_its_messages(trio, name, client):
    queues = everywhere(trio, name)
    subprocess.run([binary(), "config", "-b", f"guest/guest@127.0.0.1:{trio[0].port}", "add", "exchange", "fanout", name, "--sequence"], check=True)
    with trio[client].connect() as connection:
        channel = transactional(connection)
        for queue in queues:
            channel.queue_bind(queue, name)
        channel.basic_publish(name, "", b"numbered")
        channel.tx_commit()
        assert [channel.basic_get(queue, auto_ack=True)[1].headers["qpid.msg_sequence"] for queue in queues] == [1] * len(queues)


def test_transactions_stay_whole_while_each_node_is_killed(members):
    nodes = members.started(3)
    queues, committed, stop = everywhere(nodes, "q"), [], threading.Event()
    numbers = itertools.count()

    def commit_forever(node, targets):
        while not stop.is_set():
            try:
                with node.connect() as connection:
                    channel = transactional(connection)
                    while not stop.is_set():
                        body = f"{node.name}.{next(numbers)}".encode()
                        for queue in targets:
                            channel.basic_publish("", queue, body, PERSISTENT)
                        channel.tx_commit()
                        committed.append(body)
            except (pika.exceptions.AMQPError, OSError):
                stop.wait(0.05)

    def make_progress():
        before = len(committed)
        until(lambda: {body.split(b".")[0] for body in committed[before:]} == {b"c1", b"c2", b"c3"}, "commits through every node")

    threads = [threading.Thread(target=commit_forever, args=(node, queues)) for node in nodes]
    for thread in threads:
        thread.start()
    try:
        for node in nodes:
            make_progress()
            node.kill()
            start(node)
        make_progress()
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    until(lambda: len({count(nodes[0], queue) for queue in queues}) == 1, "all places have finished")
    first, *others = (sorted(drain(nodes[0], queue)) for queue in queues)
    assert all(other == first for other in others)
    assert len(set(first)) == len(first)
    assert set(committed) <= set(first)


def work_in_branch(client, xid, queues):
    """Replaces the first message of each queue."""
    assert client.start("worker", xid) == OK
    for queue in queues:
        assert client.take("worker", queue, 1) == ["old"]
        client.put("worker", queue, "new")
    assert client.end("worker", xid) == OK


@pytest.mark.extended
@pytest.mark.parametrize("end", ["one_phase", "commit", "rollback", "open_rollback", "timeout", "operator"])
def test_a_branch_spans_all_places_and_ends_through_any_node(trio, qpid, name, end):
    queues, worker, manager = everywhere(trio, name, [b"old"]), qpid(trio[0]), qpid(trio[1])
    work_in_branch(worker, end, queues)
    if end != "timeout":
        worker.leave()
    if end in ["commit", "rollback", "operator"]:
        assert manager.prepare("manager", end) == OK
        assert qpid(trio[2]).recover("manager") == [end]
    assert [count(trio[2], queue) for queue in queues] == [0] * len(queues)
    if end == "timeout":
        worker.set_timeout("worker", end, 1)
        until(lambda: all(count(trio[2], queue) for queue in queues), "the rollback")
        assert manager.prepare("manager", end) == TIMED_OUT
    elif end == "operator":
        [branch] = trio[2].api.get("branches")
        assert branch["queues"] == sorted(queues)
        trio[2].api.delete(f"branches/%2F/{branch['xid']}?outcome=commit")
    elif "rollback" in end:
        assert manager.rollback("manager", end) == OK
    else:
        assert manager.commit("manager", end, end == "one_phase") == OK
    expected = [b"old"] if "rollback" in end or end == "timeout" else [b"new"]
    assert [drain(trio[0], queue) for queue in queues] == [expected] * len(queues)
    assert manager.recover("manager") == []


@pytest.mark.extended
@pytest.mark.parametrize("commit", [True, False], ids=["commit", "rollback"])
def test_a_prepared_branch_survives_a_kill_of_all_nodes(members, qpid, commit):
    nodes = members.started(3)
    queues, worker = everywhere(nodes, "q", [b"old"]), qpid(nodes[0])
    work_in_branch(worker, "branch", queues)
    assert worker.prepare("worker", "branch") == OK
    for node in nodes:
        node.kill()
    together(*start(*nodes))
    manager = qpid(nodes[1])
    assert manager.recover("manager") == ["branch"]
    assert [count(nodes[1], queue) for queue in queues] == [0] * len(queues)
    # The node that prepared the branch is not needed. Its own queue finishes when it returns.
    nodes[0].kill()
    assert (manager.commit if commit else manager.rollback)("manager", "branch") == OK
    together(*start(nodes[0]), *nodes[1:])
    until(lambda: all(count(nodes[1], queue) for queue in queues), "all places have finished")
    assert [drain(nodes[1], queue) for queue in queues] == [[b"new" if commit else b"old"]] * len(queues)
    assert manager.commit("manager", "branch") == UNKNOWN


@pytest.mark.extended
def test_an_open_branch_gives_its_deliveries_back_when_its_node_is_lost(members, qpid):
    nodes = members.started(3)
    queues = everywhere(nodes[1:], "q", [b"old"])
    work_in_branch(qpid(nodes[0]), "branch", queues)
    nodes[0].kill()
    until(lambda: all(count(nodes[1], queue) for queue in queues), "the rollback")
    assert [drain(nodes[1], queue) for queue in queues] == [[b"old"]] * len(queues)


@pytest.mark.extended
def test_the_prepared_branches_of_all_nodes_share_their_limit(members, qpid):
    nodes = members.planned(3)
    for node in nodes:
        node.settings["limits"] = {"distributed_transaction_bytes": "100 KiB"}
    together(*start(*nodes))
    queue, clients = declare_with_bodies(nodes[0], "q"), [qpid(node) for node in nodes]

    def prepare(client, name):
        client.start(name, name), client.put(name, queue, "x" * 40_000), client.end(name, name)
        return client.prepare(name, name)

    assert [prepare(client, name) for client, name in zip(clients, "abc", strict=True)] == [OK, OK, ROLLED_BACK]
    assert clients[0].commit("a", "a") == OK
    assert prepare(clients[2], "d") == OK


@pytest.mark.extended
def test_a_prepared_branch_counts_towards_the_byte_limit_on_every_node(members, qpid):
    nodes = members.started(3)
    nodes[0].api.put("vhost-limits/%2F/max-bytes", value=1000)
    queue, client = declare_with_bodies(nodes[0], "q"), qpid(nodes[0])

    def is_refused(node):
        try:
            declare_with_bodies(node, queue, [b""])
        except pika.exceptions.ChannelClosedByBroker as error:
            assert "byte limit" in error.reply_text
            return True
        return False

    client.start("worker", "x"), client.put("worker", queue, "x" * 1000), client.end("worker", "x")
    assert client.prepare("worker", "x") == OK
    until(lambda: all(map(is_refused, nodes)), "a refusal by each node")
    assert client.rollback("worker", "x") == OK
    until(lambda: not any(map(is_refused, nodes)), "the end of the refusals")
