"""Replicated queues on three nodes: what clients see when a leader, a follower or a disk is lost."""

import pika
import pytest

from cluster.members import start, together
from support.publishing import publish_numbers
from support.waiting import until


@pytest.fixture
def nodes(members):
    return members.started(3)


def confirming(connection):
    channel = connection.channel()
    channel.confirm_delivery()
    return channel


def drain(channel, queue):
    """The numbers of the messages in a queue, each with its redelivered flag."""
    found = []
    while (got := channel.basic_get(queue, auto_ack=True))[0]:
        found.append((int(got[2]), got[0].redelivered))
    return found


def unflagged(numbers):
    return [(number, False) for number in numbers]


class Consumer:
    def __init__(self, connection, queue, prefetch=0):
        self.connection, self.channel, self.got = connection, connection.channel(), []
        self.channel.basic_qos(prefetch_count=prefetch)
        self.channel.basic_consume(queue, lambda _, method, __, body: self.got.append((int(body), method.redelivered, method.delivery_tag)))

    def wait_for(self, count):
        until(lambda: self.connection.process_data_events(0.02) or len(self.got) >= count, f"{count} deliveries")
        return [(number, redelivered) for number, redelivered, _ in self.got]


def test_confirmed_messages_survive_the_leader(nodes):
    c1, c2, _ = nodes
    with c1.connect() as first:
        first.channel().queue_declare("q", durable=True)
    with c2.connect() as connection:
        channel = confirming(connection)
        publish_numbers(channel, "q", range(10))
        c1.kill()
        publish_numbers(channel, "q", range(10, 20))
        assert drain(channel, "q") == unflagged(range(20))


def test_a_consumer_keeps_its_deliveries_and_its_window_across_a_failover(nodes):
    c1, c2, c3 = nodes
    with c1.connect() as first:
        first.channel().queue_declare("q", durable=True)
    with c2.connect() as consuming, c3.connect() as publishing:
        publisher = confirming(publishing)
        publish_numbers(publisher, "q", range(5))
        consumer = Consumer(consuming, "q", prefetch=3)
        assert consumer.wait_for(3) == unflagged(range(3))
        c1.kill()
        assert publisher.queue_declare("q", passive=True).method.message_count == 2
        consumer.channel.basic_ack(consumer.got[2][2], multiple=True)
        assert [number for number, _ in consumer.wait_for(5)] == [0, 1, 2, 3, 4]
        consumer.channel.basic_ack(consumer.got[4][2], multiple=True)
        consumer.channel.close()
        assert drain(publisher, "q") == []


def test_a_planned_stop_flags_nothing(nodes):
    c1, c2, _ = nodes
    with c1.connect() as first:
        first.channel().queue_declare("q", durable=True)
    with c2.connect() as connection:
        channel = confirming(connection)
        publish_numbers(channel, "q", range(10))
        assert channel.basic_get("q", auto_ack=True)[2] == b"0"
        c1.end("term")
        assert drain(channel, "q") == unflagged(range(1, 10))


@pytest.mark.parametrize("end", ["kill", "term"])
def test_messages_survive_a_restart_of_all_nodes(nodes, end):
    with nodes[0].connect() as connection:
        channel = confirming(connection)
        channel.queue_declare("q", durable=True)
        publish_numbers(channel, "q", range(50), size=5000)
        channel.basic_publish("", "q", b"50".ljust(3 << 20))
    for node in nodes:
        node.end(end)
    together(*start(*nodes))
    with nodes[1].connect() as connection:
        assert drain(connection.channel(), "q") == unflagged(range(51))


def test_a_returning_node_catches_up_from_a_snapshot(nodes):
    c1, c2, c3 = nodes
    with c1.connect() as connection:
        channel = confirming(connection)
        channel.queue_declare("q", durable=True)
        publish_numbers(channel, "q", range(10), size=200_000)
        c3.kill()
        publish_numbers(channel, "q", range(10, 100), size=200_000)
        assert [int(channel.basic_get("q", auto_ack=True)[2]) for _ in range(5)] == [0, 1, 2, 3, 4]
        start(c3)
        c3.logs("caught up from a snapshot")
        c2.kill()
        publish_numbers(channel, "q", [100])
    c1.kill()
    c3.kill()
    together(*start(c2, c3))
    with c3.connect() as connection:
        assert [number for number, _ in drain(connection.channel(), "q")] == list(range(5, 101))


def test_a_deleted_queue_does_not_return_with_a_replica(nodes):
    c1, c2, c3 = nodes
    with c1.connect() as connection:
        channel = confirming(connection)
        channel.queue_declare("q", durable=True)
        publish_numbers(channel, "q", range(3))
        c3.kill()
        assert channel.queue_delete("q").method.message_count == 3
    together(c1, c2, *start(c3))
    c1.kill()
    with c3.connect() as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker, match="404"):
        connection.channel().queue_declare("q", passive=True)
