"""Messages and ids that no prefetch limit and no blocked publisher holds back."""

import threading

import pika
from pika import spec

from capacity.connection import Connection, method_frame
from capacity.full_size import DEFAULT_LIMIT, LONG, SMALL_LIMIT
from capacity.steps import declare_queues, drain, publish_loads, stall, uniform
from support.memory import MIB
from support.raw import BODY, HEADER, encode_frame
from support.steps import depth
from support.waiting import TIMEOUT

pytestmark = LONG


def test_dead_letters_wait_for_a_queue_that_keeps_them_in_memory(deploy):
    with deploy(SMALL_LIMIT, permits_alarms=True) as deployment:
        pod, count = deployment.pod(0), 4000
        channel = pod.channel()
        channel.queue_declare("dead", durable=True, arguments={"x-last-value-key": "key"})
        channel.queue_declare("source", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
        for number in range(count):
            channel.basic_publish("", "source", bytes(100_000), pika.BasicProperties(delivery_mode=2, headers={"key": str(number)}))
        pod.api.put("policies/%2F/ttl", pattern="^source$", definition={"message-ttl": 1})
        deployment.until(lambda: "memory_alarm" in pod.reasons(), "the dead letters have raised the alarm", TIMEOUT)
        stall(deployment, 5)
        assert depth(channel, "dead") < count
        keys = set()
        channel.basic_qos(prefetch_count=50)
        for method, properties, _ in channel.consume("dead", inactivity_timeout=TIMEOUT):
            assert method, f"only {len(keys)} dead letters have arrived"
            keys.add(properties.headers["key"])
            channel.basic_ack(method.delivery_tag)
            if len(keys) == count:
                break


def test_45_workers_get_large_messages_from_a_cluster_at_once(deploy):
    with deploy(DEFAULT_LIMIT, 3) as deployment:
        (queue,), workers = declare_queues(deployment, 1), 45
        publish_loads(deployment, uniform([queue], workers, 16 * MIB))
        together = threading.Barrier(workers)

        def work(channel):
            together.wait()
            method, _, body = channel.basic_get(queue)
            channel.basic_ack(method.delivery_tag)
            return len(body)

        for channel in [deployment.pod(number).channel() for number in range(workers)]:
            deployment.start(work, channel)
        assert deployment.finish() == [16 * MIB] * workers


def test_slow_readers_of_a_stream_do_not_each_hold_its_next_large_message(deploy):
    with deploy(SMALL_LIMIT) as deployment:
        (stream,), readers = declare_queues(deployment, 1, arguments={"x-queue-type": "stream"}), 40
        sizes = [100, 100, 8 * MIB] * 2
        publish_loads(deployment, [(stream, size, True) for size in sizes])
        together = threading.Barrier(readers, timeout=4 * TIMEOUT)

        def read(channel):
            channel.basic_qos(prefetch_count=1)
            lengths, deliveries = [], channel.consume(stream, arguments={"x-stream-offset": "first"})
            for _, (method, _, body) in zip(sizes, deliveries, strict=False):
                lengths.append(len(body))
                # Every reader holds a message while the broker reads ahead for it.
                together.wait()
                channel.basic_ack(method.delivery_tag)
            return lengths

        for _ in range(readers):
            deployment.start(read, deployment.pod(0).channel())
        assert deployment.finish() == [sizes] * readers


def test_publishers_wait_while_returned_messages_are_not_read(deploy):
    with deploy(SMALL_LIMIT) as deployment:
        pod, size, may_read = deployment.pod(0), 16 * MIB, threading.Event()
        header = b"\0\x3c\0\0" + size.to_bytes(8, "big") + b"\0\0"
        frames = method_frame(spec.Basic.Publish(routing_key="nowhere", mandatory=True)) + encode_frame(HEADER, 1, header)
        frames += encode_frame(BODY, 1, bytes(1 << 16)) * (size >> 16)

        def publish(connection):
            with connection:
                connection.socket.settimeout(2 * TIMEOUT)
                connection.socket.sendall(frames)
                may_read.wait()
                returned = 0
                while returned < size:
                    received = connection.socket.recv(MIB)
                    assert received, "the broker closed the socket"
                    returned += len(received)

        for connection in [Connection(pod) for _ in range(24)]:
            deployment.start(publish, connection)
        deployment.until(lambda: pod.api.get("memory")["holders"]["deliveries"] > SMALL_LIMIT // 4, "the returns wait", TIMEOUT)
        stall(deployment, 5)
        may_read.set()


def test_deduplication_ids_do_not_raise_the_alarm(deploy):
    with deploy(SMALL_LIMIT) as deployment:
        pod, arguments = deployment.pod(0), {"x-deduplication-window": 3_600_000, "x-max-length": 10}
        channel = pod.channel(confirms=False)
        for queue in declare_queues(deployment, 40, arguments=arguments):
            channel.queue_bind(queue, "amq.fanout")

        def publish():
            for number in range(100_000):
                channel.basic_publish("amq.fanout", "", b"", pika.BasicProperties(message_id=str(number)))
            # The newest ids are still known.
            channel.queue_purge("q0")
            channel.basic_publish("amq.fanout", "", b"", pika.BasicProperties(message_id="99999"))
            return depth(channel, "q0")

        assert deployment.run(publish) == 0
        deployment.until(lambda: "ids_forgotten" in [it["code"] for it in pod.api.get("findings")], "the finding", TIMEOUT)
        others = declare_queues(deployment, 1, "other")
        drain(deployment, publish_loads(deployment, uniform(others, 1000, 1000)), others)
