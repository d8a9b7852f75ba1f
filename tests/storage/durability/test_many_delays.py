"""Delayed messages whose entries are on disk, in runs of pages."""

import time

import pika
import pytest
from pika.frame import Body, Header, Method

from storage.durability.schedules import COUNT, PATH, SMALL_MEMORY, schedule, waiting
from support.backups import Backups
from support.client import Client
from support.delays import HOUR, TIME, now, receive, send
from support.messages import transfer
from support.processes import peak_memory
from support.publishing import declare
from support.steps import depth, get_one
from support.waiting import until


@pytest.fixture(scope="module")
def configuration():
    return str(SMALL_MEMORY)


@pytest.mark.parametrize("spread", [1, 2000], ids=["same_time", "random_times"])
def test_messages_arrive_in_the_order_of_their_due_times_after_a_restart(node, how, spread):
    declare(node).queue_declare("q", passive=True)
    Client(node).put(f"{PATH}/pause")
    due = schedule(node, now() + 2500, spread)
    late = {number for number, at in due.items() if at <= now()}
    node.restart(how)
    Client(node).put(f"{PATH}/resume")
    arrived = [int(body) for body, _ in receive(node.channel(), "q", COUNT)]
    # A message that was due before it was published has not waited.
    assert [number for number in arrived if number not in late] == sorted(due.keys() - late, key=due.get)


def test_cancellations_a_backup_and_a_purge(node, make_node, how, tmp_path):
    declare(node)
    due, api = schedule(node, now() + HOUR, HOUR), Client(node)
    assert waiting(node) == due and node.queue("q")["memory"] < COUNT * 100
    assert transfer(api, f"{PATH}/discard", state="delayed", selector="seventh = 0") == len(due) // 7 + 1
    assert transfer(api, f"{PATH}/deliver", selector="seventh = 1", include_scheduled=True) == until(lambda: node.queue("q")["messages"])
    assert node.queue("q")["memory"] < COUNT * 150
    node.restart(how)
    kept = {number: at for number, at in due.items() if number % 7 > 1}
    backups, restored = Backups(tmp_path / "backups"), make_node()
    backups.create(node, "--name", "first")
    backups.restore(restored)
    assert waiting(node) == waiting(restored.start()) == kept
    assert api.delete(f"{PATH}/contents")["messages"] == COUNT - COUNT // 7 - 1
    node.restart(how)
    assert (waiting(node), node.queue("q")["messages_delayed"]) == ({}, 0)


@pytest.mark.long
def test_a_million_messages_become_due_in_one_millisecond(make_node):
    """Run with `-s` to see the measurements."""
    node, due, longest = make_node("{}").start(), now() + 20_000, 0
    other, channel = declare(node), node.channel(confirms=False)
    other.queue_declare("other")
    properties = pika.BasicProperties(delivery_mode=2, headers={TIME: due})
    frames = [Method(1, pika.spec.Basic.Publish(exchange="", routing_key="q")), Header(1, 1, properties), Body(1, b"x")]
    # pika would take minutes to encode these.
    socket = channel.connection._impl._transport._sock
    socket.setblocking(True)
    socket.sendall(b"".join(frame.marshal() for frame in frames) * 1_000_000)
    socket.setblocking(False)

    def are_ready():
        nonlocal longest
        began = time.monotonic()
        send(other, "other", "passes")
        get_one(other, "other", auto_ack=True)
        longest = max(longest, time.monotonic() - began) if now() >= due else 0
        ready = depth(other, "q")
        assert not ready or now() >= due
        return ready == 1_000_000

    until(are_ready, deadline=300)
    print(f"all were ready after {now() - due} ms, another queue took {longest * 1000:.0f} ms at most")
    assert peak_memory(node) < 100e6
