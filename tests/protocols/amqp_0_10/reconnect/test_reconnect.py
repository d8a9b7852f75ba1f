"""Clients whose connections are cut, and which replay into new sessions: nothing is lost, and doubles are flagged."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from support import qpid_clients

HERE = Path(__file__).parent
# A message takes 100 bytes and more of a connection: all of them exceed the room of all the cut connections.
COUNT = 2000
NUMBERS = list(range(COUNT))
CUTS = 4
# Bytes of a connection, at least and beyond. JMS gives up a call that is cut off, so what opens its session is spared.
ROOM = {"py": (4_000, 30_000), "java": (20_000, 20_000)}


def room(program):
    return ROOM[program.rpartition(".")[2]]


def run(port, program):
    return qpid_clients.run(port, HERE / program, str(COUNT))


def together(*runs):
    """Runs programs at the same time: of each, what it printed."""
    with ThreadPoolExecutor(len(runs)) as pool:
        return [run.result() for run in [pool.submit(run) for run in runs]]


def first_and_again(lines):
    """The numbers as they came first, and the lines of those that had come before."""
    first, again = [], []
    seen = set()
    for line in lines:
        number = int(line.rstrip("*"))
        (again if number in seen else first).append(line if number in seen else number)
        seen.add(number)
    return first, again


@pytest.mark.parametrize("receiver", ["receive.py", "Receive.java"])
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.long)])
def test_a_receiver_that_is_cut_off_gets_all_and_doubles_are_flagged(node, cutting, receiver, seed):
    proxy = cutting(seed, CUTS, *room(receiver))
    _, received = together(lambda: run(node.port, "send.py"), lambda: run(proxy.port, receiver))
    first, again = first_and_again(received)
    assert sorted(first) == NUMBERS
    assert all(line.endswith("*") for line in again), again
    assert proxy.connections > CUTS
    assert node.queue("q")["messages"] == 0


@pytest.mark.parametrize("sender", ["send.py", "Send.java"])
@pytest.mark.parametrize("seed", [3, pytest.param(4, marks=pytest.mark.long)])
def test_a_sender_that_is_cut_off_loses_nothing(node, cutting, sender, seed):
    proxy = cutting(seed, CUTS, *room(sender))
    sent, received = together(lambda: run(proxy.port, sender), lambda: run(node.port, "receive.py"))
    assert sent == ["sent"]
    first, again = first_and_again(received)
    assert sorted(first) == NUMBERS
    # qpid.messaging sends again without a word; over JMS the sender says so.
    if sender == "Send.java":
        assert all(line.endswith("*") for line in again), again
    assert proxy.connections > CUTS
