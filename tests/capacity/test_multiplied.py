"""Small loads that the broker multiplies: by queues, by dead letters, by connections and by HTTP requests."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from pika import spec

from capacity.connection import Connection, method_frame
from capacity.crowds import raise_file_limit
from capacity.full_size import BOTH_TOPOLOGIES, LONG, SMALL_LIMIT
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.client import Client
from support.waiting import until

pytestmark = LONG


def bind_to_fanout(deployment, count, arguments=None):
    queues = declare_queues(deployment, count, arguments=arguments)
    with Connection(deployment.pod(0)) as connection:
        connection.call_all(spec.Queue.Bind(queue=queue, exchange="amq.fanout") for queue in queues)
    return queues


def broadcast(pod, count, size, is_persistent=True, is_transacted=False):
    channel = pod.channel(confirms=False)
    if is_transacted:
        channel.tx_select()
    for _ in range(count):
        channel.basic_publish("amq.fanout", "", bytes(size), pika.BasicProperties(delivery_mode=1 + is_persistent))
    if is_transacted:
        channel.tx_commit()
    channel.close()


def await_depth(deployment, queues, depth):
    with Connection(deployment.pod(0)) as connection:
        deployment.until(lambda: connection.depth(queues) == depth, f"the queues have {depth} messages", deadline=240)


@BOTH_TOPOLOGIES
def test_a_burst_of_small_messages_reaches_5000_queues(deploy, nodes):
    with deploy(SMALL_LIMIT, nodes) as deployment:
        queues = bind_to_fanout(deployment, 5000)
        deployment.run(broadcast, deployment.pod(0), 60, 3000)
        await_depth(deployment, queues, 60 * 5000)


@pytest.mark.parametrize(("nodes", "messages", "is_persistent"), [(1, 5000, True), (1, 5000, False), (3, 1500, True)])
def test_a_transaction_reaches_100_queues_and_a_wider_one_is_refused(deploy, nodes, messages, is_persistent):
    with deploy(SMALL_LIMIT, nodes) as deployment:
        queues = bind_to_fanout(deployment, 100)
        deployment.run(broadcast, deployment.pod(0), messages, 1000, is_persistent, True)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="transaction"):
            broadcast(deployment.pod(0), 20_000, 10, is_persistent, True)
        await_depth(deployment, queues, messages * 100)


@BOTH_TOPOLOGIES
@pytest.mark.parametrize("is_complete", [False, True], ids=["during the commit", "after the commit"])
def test_a_wide_transaction_is_recovered_after_a_crash(deploy, nodes, is_complete):
    """Each queue has its own record of a message of this size, so 2 MB become 430 MB."""
    with deploy(SMALL_LIMIT, nodes) as deployment, ThreadPoolExecutor(1) as pool:
        queues, pod = bind_to_fanout(deployment, 190), deployment.pod(0)
        commit = pool.submit(broadcast, pod, 600, 3800, True, True)
        if is_complete:
            commit.result()
        until(lambda: commit.done() or pod.metrics()["fairlead_journal_written_bytes_total"] > 300_000_000, "most of the records", pause=0.005)
        pod.restart(signal.SIGKILL)
        outcomes = [600 * 190, 0] if commit.exception() else [600 * 190]
        deployment.until(pod.is_ready, "the restart")
        with Connection(pod) as connection:
            deployment.until(lambda: connection.depth(queues) in outcomes, "all messages or none")


@pytest.mark.parametrize(("count", "messages", "size"), [(500, 30, 60_000), (20, 2, 20_000_000)])
def test_many_queues_dead_letter_at_once(deploy, count, messages, size):
    with deploy(SMALL_LIMIT) as deployment:
        dead = declare_queues(deployment, 1, "dead")
        bind_to_fanout(deployment, count, {"x-message-ttl": 5000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead[0]})
        deployment.run(broadcast, deployment.pod(0), messages, size)
        await_depth(deployment, dead, count * messages)


def test_a_worker_leaves_with_large_messages_that_become_dead_letters(deploy):
    with deploy(SMALL_LIMIT) as deployment:
        dead = declare_queues(deployment, 1, "dead")
        arguments = {"x-queue-type": "quorum", "x-delivery-limit": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead[0]}
        queues = declare_queues(deployment, 40, arguments=arguments)
        publish_loads(deployment, uniform(queues, 80, 8_000_000))
        worker = deployment.pod(0).channel()
        for queue in queues * 2:
            assert worker.basic_get(queue)[0]
        worker.basic_nack(0, multiple=True, requeue=False)
        await_depth(deployment, dead, 80)


def test_1500_connections_publish_at_once(deploy):
    raise_file_limit()
    with deploy(SMALL_LIMIT) as deployment:
        queues = declare_queues(deployment, 10)
        drain(deployment, publish_loads(deployment, *(uniform(queues, 2, 500_000) for _ in range(1500))), queues)


@pytest.mark.parametrize(
    ("route", "size", "options"), [("browse", 30_000_000, {"truncate": 100}), ("get", 7_000_000, {"ackmode": "ack_requeue_true"})]
)
def test_eight_operators_look_at_large_messages(deploy, route, size, options):
    def look():
        for _ in range(2):
            # A request that finds no free slot is told to try again.
            status, _ = Client(deployment.pod(0)).request("POST", f"queues/%2F/q0/{route}", {"count": 10, **options})
            statuses.append(status)

    with deploy(SMALL_LIMIT) as deployment:
        queues, statuses = declare_queues(deployment, 1), []
        ledger = publish_loads(deployment, uniform(queues, 12, size))
        for _ in range(8):
            deployment.start(look)
        deployment.finish()
        assert 200 in statuses and set(statuses) <= {200, 503}
        drain(deployment, ledger, queues)


@pytest.mark.parametrize(
    ("nodes", "count", "consumers", "messages", "size"), [(1, 1, 4000, 8000, 60_000), (3, 100, 1, 200, 3_000_000)], ids=["broker", "cluster"]
)
def test_many_consumers_stop_reading(deploy, nodes, count, consumers, messages, size):
    with deploy(SMALL_LIMIT, nodes) as deployment:
        queues, others = declare_queues(deployment, count), declare_queues(deployment, 1, "other")
        ledger, pod = publish_loads(deployment, uniform(queues, messages, size)), deployment.pod(1)
        with Connection(pod) as stalled:
            frames = [method_frame(spec.Basic.Consume(queue=queue, nowait=True)) for queue in queues * consumers]
            stalled.socket.settimeout(30)
            stalled.socket.sendall(b"".join(frames))
            deployment.until(lambda: Client(pod).get("memory")["holders"]["deliveries"] > SMALL_LIMIT // 10, "the deliveries are buffered", 60)
            # Queues send more once consumers have stalled for a second, so the stall itself is the load.
            end = time.monotonic() + 6
            deployment.until(lambda: time.monotonic() > end, "the consumers have stalled for 6 s")
            drain(deployment, publish_loads(deployment, uniform(others, 100, 100)), others)
        drain(deployment, ledger, queues)
