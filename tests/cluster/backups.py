"""Reads backups and damaged journals with `fairlead journal`, and keeps a cluster busy while it is backed up."""
import itertools
import json
import random
import subprocess
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pika

from support.node import Node, binary
from support.publishing import PERSISTENT
from support.steps import Inbox, depth
from support.waiting import TIMEOUT, until

LOCAL = {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1}


def merge(backup, target, *options, code=0):
    """What `fairlead journal merge --json` prints, or its error."""
    command = [binary(), "journal", "merge", "--json", *options, backup, target]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode == code, ended.stderr
    return ended.stderr if code else json.loads(ended.stdout)


def as_single_broker(members, backup):
    single = members.make(kind=Node)
    merge(backup, single.folder / "data")
    return single.start()


def everywhere(nodes, name, arguments=lambda _: {}):
    """A replicated queue and a local one for each node. `arguments` gets the name of the next queue in the ring."""
    places = list(itertools.product(nodes, [{}, LOCAL]))
    queues = [f"{name}.{number}" for number in range(len(places))]
    for (node, kind), queue, following in zip(places, queues, queues[1:] + queues[:1], strict=True):
        node.channel().queue_declare(queue, durable=True, arguments={**kind, **arguments(following)})
    return queues


def contents(node, queue):
    with node.connect() as connection:
        channel = connection.channel()
        count, inbox = depth(channel, queue), Inbox(channel, queue, auto_ack=True)
        inbox.wait(count)
        return inbox.bodies


class Load:
    """Transactions move tokens between queues, rejections move letters around a ring, and a publisher counts."""

    def __init__(self, nodes):
        self.nodes, self.steps, self.confirmed = nodes, Counter(), 0
        self.accounts = everywhere(nodes, "account")
        self.ring = everywhere(nodes, "ring", lambda to: {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": to})
        self.tokens = [f"{number:03}".encode() for number in range(120)]
        channel = nodes[0].channel()
        channel.queue_declare("counted", durable=True)
        for queues in (self.accounts, self.ring):
            for token, queue in zip(self.tokens, itertools.cycle(queues)):
                channel.basic_publish("", queue, token, PERSISTENT)

    def transfer(self, channel):
        for queue in random.sample(self.accounts, 3):
            method, _, body = channel.basic_get(queue)
            if method:
                channel.basic_ack(method.delivery_tag)
                channel.basic_publish("", random.choice(self.accounts), body, PERSISTENT)
        channel.tx_commit()

    def reject(self, channel):
        for queue in self.ring:
            method = channel.basic_get(queue)[0]
            if method:
                channel.basic_reject(method.delivery_tag, requeue=False)

    def count(self, channel):
        channel.basic_publish("", "counted", str(self.confirmed).encode(), PERSISTENT)
        self.confirmed += 1

    def repeat(self, node, work, stop):
        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", node.port, heartbeat=0)) as connection:
            channel = connection.channel()
            (channel.tx_select if work == self.transfer else channel.confirm_delivery)()
            while not stop.is_set():
                work(channel)
                self.steps[node.name, work.__name__] += 1

    @contextmanager
    def running(self):
        jobs = [*itertools.product(self.nodes, [self.transfer, self.transfer, self.reject]), (self.nodes[0], self.count)]
        stop = threading.Event()
        with ThreadPoolExecutor(len(jobs)) as pool:
            clients = [pool.submit(self.repeat, node, work, stop) for node, work in jobs]
            try:
                yield
            finally:
                stop.set()
        # No client may have noticed a backup.
        assert [client.exception() for client in clients] == [None] * len(jobs)

    def await_progress(self):
        before = self.steps.copy()
        until(lambda: len(self.steps - before) == 2 * len(self.nodes) + 1, "all clients work")

    def check(self, node, confirmed):
        assert sorted(body for queue in self.accounts for body in contents(node, queue)) == self.tokens
        # Dead letters arrive at least once.
        assert sorted({body for queue in self.ring for body in contents(node, queue)}) == self.tokens
        counted = [int(body) for body in contents(node, "counted")]
        assert counted == list(range(max(len(counted), confirmed)))


def salvage(node, target, *options, code=0):
    command = [binary(), "journal", "salvage", "--json", *options, "--data-dir", node.folder / "data", target]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode == code, ended.stderr
    return ended.stderr if code else json.loads(ended.stdout)
