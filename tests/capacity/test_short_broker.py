"""Loads that exceed the memory of a single broker. Their messages are large, so that they need little CPU time."""

from contextlib import ExitStack
from itertools import chain

from capacity import devices
from capacity.consumer import Consumer
from capacity.crowds import StalledConsumer
from capacity.ledger import Ledger, Receipts
from capacity.scenarios import hold_deliveries
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.client import Client
from support.memory import MIB
from support.waiting import TIMEOUT

LIMIT = 256 * MIB


def test_a_consumer_without_prefetch_holds_more_than_the_limit(deploy):
    with deploy(LIMIT) as deployment:
        queues = declare_queues(deployment, 1)
        ledger = publish_loads(deployment, uniform(queues, 300, MIB))
        hold_deliveries(deployment, ledger, queues, workers=1, prefetch=0)
        drain(deployment, ledger, queues)


def test_idle_queues_with_a_large_message_each_raise_no_alarm(deploy):
    with deploy(LIMIT) as deployment:
        queues = declare_queues(deployment, 300)
        drain(deployment, publish_loads(deployment, uniform(queues, len(queues), MIB)), queues)


def test_a_transient_backlog_exceeds_the_limit_without_an_alarm(deploy):
    with deploy(LIMIT) as deployment:
        queues = declare_queues(deployment, 1, "durable") + declare_queues(deployment, 1, "transient", durable=False)
        drain(deployment, publish_loads(deployment, uniform(queues, 640, MIB // 2, is_persistent=False)), queues)


def test_four_connections_send_the_largest_message(deploy):
    with deploy(LIMIT, permits_alarms=True) as deployment:
        queues = declare_queues(deployment, 4)
        drain(deployment, publish_loads(deployment, *(uniform([queue], 1, LIMIT // 4) for queue in queues)), queues)


def test_offline_mqtt_sessions_do_not_block_publishers(deploy):
    with deploy(LIMIT) as deployment:
        sessions, ledger = devices.leave_sessions(deployment, 20), Ledger()
        images, commands = uniform(sessions, 600, MIB // 2, is_persistent=False), uniform(sessions, 200, 100_000)
        deployment.run(devices.publish_mqtt, deployment.pod(0), ledger.open_book(), chain(images, commands))
        assert ledger.count() == 200
        devices.bring_back(deployment, ledger, sessions)


def test_paused_consumers_whose_output_stays_in_memory_leave_room_for_smaller_messages(deploy):
    with deploy(LIMIT, settings={"timeouts": {"unread": "10 min"}, "memory": {"spill_transient": False}}) as deployment:
        queues, others = declare_queues(deployment, 16), declare_queues(deployment, 1, "other")
        large = publish_loads(deployment, uniform(queues, 16, 5 * MIB))
        small = publish_loads(deployment, uniform(others, 200, 20_000))
        with ExitStack() as connections:
            pod = deployment.pod(0)
            for queue in queues:
                connections.enter_context(StalledConsumer(pod, queue, no_ack=False))
            deployment.until(lambda: Client(pod).get("memory")["holders"]["deliveries"] > LIMIT * 3 // 16, "the deliveries are buffered", TIMEOUT)
            drain(deployment, small, others)
        drain(deployment, large, queues)


def test_busy_workers_keep_their_prefetched_messages_although_the_memory_for_sockets_is_used_up(deploy):
    with deploy(LIMIT, settings={"timeouts": {"unread": "1 s"}}) as deployment:
        pod, queues, others = deployment.pod(0), declare_queues(deployment, 1), declare_queues(deployment, 1, "other")
        jobs, backlog = publish_loads(deployment, uniform(queues, 40 * 100, 10_000)), publish_loads(deployment, uniform(others, 30, MIB))
        receipts = Receipts(jobs, is_ordered=False)
        with ExitStack() as connections:
            workers = [connections.enter_context(Consumer(pod, receipts, queues, prefetch=100)) for _ in range(40)]
            connections.enter_context(StalledConsumer(pod, others[0], no_ack=False))
            deployment.until(lambda: "timeouts.unread" in pod.log(), "the end of the consumer with the large backlog", TIMEOUT)
            deployment.until(lambda: pod.queue(others[0])["consumers"] == 0, "the return of that backlog", TIMEOUT)
            for worker in workers:
                while worker.count < 100:
                    worker.read()
            for worker in workers:
                worker.consume(receipts.count)
        receipts.check_complete()
        drain(deployment, backlog, others)
