"""A deleted queue's messages go to its alternate exchange: kills on the way lose none, keep the order and double few."""

import re
import subprocess
import urllib.request

import pika

from support.node import binary
from support.waiting import TIMEOUT, until

MESSAGES = 20_000
BODY = "{:0>1000}"
# The first kill comes as soon as the deletion is answered, the others as soon as the broker runs again.
KILLS = 3
# Messages that are on their way at a time: a kill may leave them in both queues.
STEP = 1024


def declare_source_and_heir(node):
    """A durable queue whose alternate exchange leads to its heir; what it holds is on the disk."""
    channel = node.channel(confirms=False)
    channel.queue_declare("heir", durable=True)
    channel.queue_bind("heir", "amq.fanout")
    words = ["add", "queue", "source", "--durable", "--alternate-exchange", "amq.fanout"]
    command = [binary(), "config", "--broker", f"guest/guest@127.0.0.1:{node.port}", *words]
    subprocess.run(command, check=True, timeout=TIMEOUT)
    channel.tx_select()
    persistent = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
    for number in range(MESSAGES):
        channel.basic_publish("", "source", BODY.format(number), persistent)
    channel.tx_commit()
    return channel


def bequests(node):
    """Deleted queues that have not given all away."""
    with urllib.request.urlopen(node.http + "/metrics", timeout=TIMEOUT) as answer:
        found = re.search(r"^fairlead_queues_bequeathing (\d+)$", answer.read().decode(), re.M)
    return int(found[1])


def drained(channel, queue):
    """The numbers of all messages of a queue, in its order."""
    left = channel.queue_declare(queue, passive=True).method.message_count
    numbers = []
    for _, _, body in channel.consume(queue, auto_ack=True):
        numbers.append(int(body))
        if len(numbers) == left:
            break
    channel.cancel()
    return numbers


def test_a_bequest_comes_whole_through_kills(node):
    channel = declare_source_and_heir(node)
    channel.queue_delete("source")
    half_way = 0
    for _ in range(KILLS):
        node.kill()
        node.start()
        half_way += node.queue("heir")["messages"] < MESSAGES
    assert half_way > 0, "no kill came while messages were on their way"
    until(lambda: bequests(node) == 0, "the end of the bequest")
    numbers = drained(node.channel(), "heir")
    firsts = list(dict.fromkeys(numbers))
    assert firsts == list(range(MESSAGES)), "all have come, and in their order"
    assert len(numbers) - MESSAGES <= KILLS * STEP, "at most those that were on their way are there twice"
    assert node.channel().queue_declare("source").method.message_count == 0, "its name is free"
