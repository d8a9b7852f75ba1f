"""MQTT sessions whose clients are offline, and retained messages. Neither may block publishers."""

import resource
import signal
import threading
from contextlib import ExitStack
from itertools import chain

from pika import spec

from capacity import devices
from capacity.connection import Connection
from capacity.full_size import BOTH_TOPOLOGIES, DEFAULT_LIMIT, LONG, SMALL_LIMIT, scaled
from capacity.ledger import CONFIRMED, REFUSED, Ledger, Receipts
from capacity.publisher import Publisher
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.client import Client
from support.memory import MIB
from support.mqtt import PUBACK
from support.waiting import TIMEOUT

pytestmark = LONG
QUOTA_EXCEEDED = 0x97


def collect_and_return(deployment, count, readings, commands, size):
    """All sessions share the readings, which have QoS 0. Each has its own commands, which have QoS 1."""
    sessions, ledger = devices.leave_sessions(deployment, count, "readings"), Ledger()
    load = chain(uniform(["readings"], readings, 10, is_persistent=False), uniform(sessions, count * commands, size))
    deployment.run(devices.publish_mqtt, deployment.pod(0), ledger.open_book(), load)
    assert ledger.count() == count * commands
    devices.bring_back(deployment, ledger, sessions)


@BOTH_TOPOLOGIES
def test_5000_sessions_are_offline_and_return(deploy, nodes):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 6000), hard))
    with deploy(DEFAULT_LIMIT, nodes) as deployment:
        collect_and_return(deployment, scaled(5000), readings=100, commands=40, size=4000)


def test_100_abandoned_sessions_collect_readings(deploy):
    with deploy(DEFAULT_LIMIT) as deployment:
        collect_and_return(deployment, 100, readings=scaled(30_000), commands=1, size=10)


def test_50_sessions_collect_small_messages_with_qos_1(deploy):
    with deploy(DEFAULT_LIMIT, settings={"memory": {"stop_publishers_above": "64 MiB"}}) as deployment:
        collect_and_return(deployment, 50, readings=0, commands=scaled(16_000), size=10)


def test_devices_that_publish_first_can_drain_during_an_alarm(deploy):
    memory = {"stop_publishers_above": "32 MiB", "spill_transient": False}
    with deploy(DEFAULT_LIMIT, permits_alarms=True, settings={"memory": memory}) as deployment:
        pod, sessions, commands = deployment.pod(0), devices.leave_sessions(deployment, 30), Ledger()
        # Each session has more messages than `mqtt.in_flight`, so it stands still unless its PUBACKs are read.
        deployment.run(devices.publish_mqtt, pod, commands.open_book(), uniform(sessions, 30 * 600, 100))
        queues, ballast = declare_queues(deployment, 1, durable=False), Ledger()
        # This publisher stays blocked, so it cannot be one of the clients that the deployment waits for.
        publisher = Publisher(pod, ballast)
        publishing = threading.Thread(target=publisher.publish, args=[uniform(queues, 64, MIB, is_persistent=False)], daemon=True)
        publishing.start()
        deployment.until(lambda: "memory_alarm" in pod.reasons(), "the memory alarm", TIMEOUT)
        devices.bring_back(deployment, commands, sessions)
        assert "memory_alarm" in pod.reasons()
        with Connection(pod) as connection:

            def is_unblocked():
                connection.call(spec.Queue.Purge(queue=queues[0]))
                return not publishing.is_alive()

            deployment.until(is_unblocked, "the blocked publisher has finished", TIMEOUT)
        ballast.check_all_confirmed()


def test_retained_messages_are_refused_before_they_raise_an_alarm(deploy):
    with deploy(DEFAULT_LIMIT) as deployment:
        pod, ledger = deployment.pod(0), Ledger()
        book = ledger.open_book()

        def retain_until_refused():
            with devices.connect(pod) as client:
                while (reason := client.publish(topic := f"images/{len(book)}", book.body(topic, 100_000), retain=True)) < 0x80:
                    book.settle(len(book) - 1, len(book), CONFIRMED)
            book.settle(0, len(book), REFUSED)
            return reason

        assert deployment.run(retain_until_refused) == QUOTA_EXCEEDED and ledger.count()
        deployment.check_alarms()
        pod.restart(signal.SIGTERM)
        queues, receipts = declare_queues(deployment, 1), Receipts(ledger, is_ordered=False)
        drain(deployment, publish_loads(deployment, uniform(queues, 100, MIB)), queues)
        with devices.connect(pod) as client:
            assert client.subscribe("images/#") == [1]
            while receipts.count < ledger.count():
                devices.record(receipts, client.receive())
        receipts.check_complete()


@BOTH_TOPOLOGIES
def test_a_burst_of_retained_messages_reaches_1000_sessions(deploy, nodes):
    def burst():
        with devices.connect(deployment.pod(1)) as client:
            client.send(*(client.encode.publish("news", bytes(100), 1, retain=True, id=id) for id in range(1, 1001)))
            return {client.expect(PUBACK, id=id).reason for id in range(1, 1001)}

    with deploy(SMALL_LIMIT, nodes) as deployment:
        sessions = devices.leave_sessions(deployment, 1000, "news")
        assert deployment.run(burst) == {0}
        with devices.connect(deployment.pod(0), sessions[-1], stored=True) as client:
            assert len(client.payloads()) == 1000


@BOTH_TOPOLOGIES
def test_20_clients_retain_large_messages_at_once(deploy, nodes):
    def retain(number):
        with devices.connect(deployment.pod(number)) as client:
            assert client.publish("firmware", bytes(15_000_000), retain=True) < 0x80

    with deploy(DEFAULT_LIMIT, nodes) as deployment:
        for number in range(20):
            deployment.start(retain, number)
        deployment.finish()


def test_stalled_downloads_do_not_stop_other_retained_messages(deploy):
    with deploy(DEFAULT_LIMIT, settings={"timeouts": {"unread": "1 h"}, "memory": {"spill_transient": False}}) as deployment, ExitStack() as stack:
        pod = deployment.pod(0)
        publisher, *readers = [stack.enter_context(devices.connect(pod)) for _ in range(21)]
        assert publisher.publish("firmware", bytes(15_000_000), retain=True) < 0x80
        for reader in readers:
            reader.send(reader.encode.subscribe("firmware"))
        deployment.until(lambda: Client(pod).get("memory")["holders"]["deliveries"] > DEFAULT_LIMIT * 3 // 16, "the share is used up", TIMEOUT)
        assert publisher.publish("image", bytes(100_000), retain=True) < 0x80
