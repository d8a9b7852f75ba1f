"""A long stream is rebuilt on a node that has lost its disk, while a publisher continues.

FAIRLEAD_STREAM_MESSAGES sets the number of messages of 1 KiB. Run with `-s` to see the measurements.
"""

import os
import shutil
import time

import pika
import pytest
from pika.frame import Body, Header, Method

from cluster.members import start, together
from cluster.replicas import are_current, leader_first, leader_of
from support.processes import peak_memory
from support.publishing import declare
from support.steps import depth
from support.streams import Reader, append
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
MESSAGES, BATCH = int(os.environ.get("FAIRLEAD_STREAM_MESSAGES", "300000")), 2000


class Publisher:
    """Writes encoded frames to pika's socket, because pika would take minutes. The last body of a batch is its offset."""

    def __init__(self, node):
        self.channel, self.confirmed, self.count = node.channel(confirms=False), node.channel(), 0
        frames = [Method(1, pika.spec.Basic.Publish(exchange="", routing_key="q")), Header(1, 1024, pika.BasicProperties())]
        self.batch = b"".join(frame.marshal() for frame in [*frames, Body(1, b"0".ljust(1024))]) * (BATCH - 1)

    def send_batch(self):
        socket = self.channel.connection._impl._transport._sock
        socket.setblocking(True)
        socket.sendall(self.batch)
        socket.setblocking(False)
        self.count += BATCH
        until(lambda: depth(self.channel, "q") == self.count - 1, pause=0.001)
        append(self.confirmed, "q", [self.count - 1])


def test_an_empty_replica_catches_up_with_a_growing_stream(members):
    nodes = together(*start(*members.planned(3)))
    until(lambda: are_current(nodes), pause=0.05)
    declare(nodes[0], queue_type="stream")
    leader, emptied, other = leader_first(nodes)
    emptied.kill()
    publisher = Publisher(leader)
    while publisher.count < MESSAGES:
        publisher.send_batch()

    shutil.rmtree(emptied.folder / "data")
    until(lambda: leader.states()[emptied.name] == "down", "the node is declared down")
    leader.ctl("forget", emptied.name)
    began, longest = time.monotonic(), 0
    emptied.start()

    def is_rebuilt():
        nonlocal longest
        sent = time.monotonic()
        publisher.send_batch()
        longest = max(longest, time.monotonic() - sent)
        return "caught up from a snapshot" in emptied.log() and are_current(nodes)

    until(is_rebuilt, "the replica has caught up", deadline=1800, pause=0.1)
    memory = [round(peak_memory(node) / 1e6) for node in (leader, emptied)]
    print(f"\n{MESSAGES} messages and {publisher.count - MESSAGES} new ones in {time.monotonic() - began:.0f} s")
    print(f"the longest batch took {longest:.2f} s, and the leader and the new replica peaked at {memory} MB")

    # Only the rebuilt replica has the last batch, so it becomes the leader.
    other.kill()
    publisher.send_batch()
    leader.kill()
    start(other)
    until(lambda: leader_of(emptied, "q") == emptied.name, pause=0.05)
    assert depth(emptied.channel(), "q") == publisher.count
    for end in (BATCH, MESSAGES // 2 // BATCH * BATCH, MESSAGES + BATCH, publisher.count):
        with emptied.connect() as connection:
            assert Reader(connection, "q", end - 2, prefetch=2, acks=False).numbers(2) == [0, end - 1]
