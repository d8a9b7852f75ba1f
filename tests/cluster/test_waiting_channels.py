"""A request that waits for another node holds up only its own channel."""

import signal
import socket
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from support.steps import Inbox, depth, get_bodies, wait_depth
from support.waiting import pump_until, until


@pytest.fixture
def silent(members):
    """A node with the queue `near`, and a paused node with the queue `far` that is not declared down."""
    c1, c2, _ = members.started(3, replicate="none", node_timeout="5 min")
    c1.channel().queue_declare("near", durable=True)
    c2.channel().queue_declare("far", durable=True)
    c2.channel().basic_publish("", "far", "one")
    c2.pause()
    yield c1, c2
    c2.process.send_signal(signal.SIGCONT)


def ask_for_depth(channel, queue, answers):
    """Sends a passive declaration without waiting for its reply. Returns pika's asynchronous channel."""
    channel._impl.queue_declare(queue, passive=True, callback=lambda frame: answers.append(frame.method.message_count))
    return channel._impl


def test_other_channels_continue_while_several_wait_for_a_silent_node(silent):
    c1, c2 = silent
    connection, answers = c1.connect(), []
    consumer, *waiting = (connection.channel() for _ in range(4))
    consumer.basic_qos(prefetch_count=1)
    inbox = Inbox(consumer, "near")
    for number, channel in enumerate(waiting):
        ask_for_depth(channel, "far", answers).basic_publish("", "near", f"after the reply {number}")
    for number in range(5):
        consumer.basic_publish("", "near", str(number))
        assert inbox.wait(number + 1)[-1] == str(number).encode()
        consumer.basic_ack(inbox.messages[-1].method.delivery_tag)
    assert (depth(connection.channel(), "near"), len(inbox.settled()), answers) == (0, 5, [])
    c2.process.send_signal(signal.SIGCONT)
    pump_until(connection, lambda: answers == [1, 1, 1], "the replies")
    wait_depth(c1.channel(), "near", 2)


@pytest.mark.parametrize("count", [3, 3000], ids=["few", "more than are stored"])
def test_the_publishes_of_a_waiting_channel_arrive_in_order_although_the_socket_closes(silent, count):
    c1, c2 = silent
    connection = c1.connect()
    waiting, other = ask_for_depth(connection.channel(), "far", []), connection.channel()
    bodies = [str(number).encode().ljust(500) for number in range(count)]
    for body in bodies[:3]:
        waiting.basic_publish("", "near", body)
    assert depth(other, "near") == 0
    for body in bodies[3:]:
        waiting.basic_publish("", "near", body)
    transport = connection._impl._transport
    pump_until(connection, lambda: transport.get_write_buffer_size() == 0, "everything is sent")
    transport._sock.shutdown(socket.SHUT_WR)
    c2.process.send_signal(signal.SIGCONT)
    wait_depth(c1.channel(), "near", count)
    assert Inbox(c1.channel(), "near", auto_ack=True).wait(count) == bodies


def test_a_partitioned_node_answers_declarations_of_its_own_queues(members):
    c1, *others = members.started(3, replicate="none")
    channel = c1.channel()
    channel.queue_declare("near", durable=True)
    channel.basic_publish("", "near", "before")
    for node in others:
        node.kill()
    until(lambda: "cut_off" in c1.reasons(), "the node is partitioned")
    channel = c1.channel()
    assert depth(channel, "near") == 1
    assert channel.queue_declare("near", durable=True).method.message_count == 1
    assert get_bodies(channel, "near", 1) == [b"before"]


@pytest.mark.extended
def test_a_commit_on_a_partitioned_node_waits_for_the_majority(members):
    c1, *others = members.started(3)
    channel = c1.channel(confirms=False)
    channel.queue_declare("own")
    channel.tx_select()
    channel.basic_publish("", "own", b"waited")
    for node in others:
        node.pause()
    until(lambda: c1.status()["cut_off"], "the node is partitioned")
    with ThreadPoolExecutor(1) as pool:
        commit = pool.submit(channel.tx_commit)
        assert not wait([commit], timeout=1).done
        for node in others:
            node.process.send_signal(signal.SIGCONT)
        commit.result()
    assert channel.basic_get("own")[2] == b"waited"
