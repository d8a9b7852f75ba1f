"""Libraries that send and receive messages, over AMQP 0-9-1 and with their defaults: they come back by themselves when the
broker has been stopped, and killed, and started again.

Each program publishes the lines of its input, and prints what its receivers get."""

import os
import signal
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from support.waiting import until

pytestmark = pytest.mark.long
FOLDER = Path(__file__).parent


def spring(port):
    # A program that runs for seconds starts sooner without the compiler that optimises.
    quick = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
    archives = f"{os.environ['SPRING']}/*"
    return ["java", *quick, f"-Dport={port}", "-cp", archives, str(FOLDER / "spring/Shop.java")]


def watermill(kind):
    return lambda port: [os.environ["WATERMILL"], kind, f"amqp://guest:guest@127.0.0.1:{port}/"]


# What is published, and the lines that it leads to.
SPRING = {
    "{}": ["confirmed {}", "taken {}"],
    "later {}": ["confirmed later {}", "taken later {} after 300 ms"],
    # Tried three times, then a dead letter.
    "bad {}": ["confirmed bad {}", *["taken bad {}"] * 3, "dead bad {}: rejected from orders"],
}
WATERMILL_QUEUE = {"{}": ["published {}", "one took {}"]}
WATERMILL_PUBSUB = {"{}": ["published {}", "one took {}", "other took {}"]}


@pytest.fixture
def start(tmp_path):
    """Starts a program; it is ended after the test, and what it logged is shown if that failed."""
    started = []
    with open(tmp_path / "program.log", "w+") as log:

        def start(command):
            pipe = subprocess.PIPE
            started.append(subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True, bufsize=1))
            return started[-1]

        try:
            yield start
        finally:
            for program in started:
                program.kill()
                program.communicate()
            log.seek(0)
            print(log.read())


def exchange(program, texts, name):
    """Publishes each text with a name in it, and waits until all that it leads to has been printed."""
    for text, lines in texts.items():
        program.stdin.write(text.format(name) + "\n")
        awaited, printed = Counter(line.format(name) for line in lines), Counter()
        while awaited - printed:
            line = program.stdout.readline().rstrip("\n")
            assert line, "the program has ended"
            # Messages with other names may come again: their acknowledgements went down with the broker.
            if name in line:
                printed[line] += 1
        assert printed == awaited


def clients(node):
    """How many connections and consumers the broker has."""
    return len(node.ask("/api/connections")), len(node.ask("/api/consumers"))


@pytest.mark.parametrize(
    ("command", "texts", "connections", "consumers"),
    [
        pytest.param(spring, SPRING, 1, 2, id="spring"),
        pytest.param(watermill("queue"), WATERMILL_QUEUE, 2, 1, id="watermill-queue"),
        pytest.param(watermill("pubsub"), WATERMILL_PUBSUB, 3, 2, id="watermill-pubsub"),
    ],
)
def test_messages_arrive_before_and_after_restarts(node, start, command, texts, connections, consumers):
    program = start(command(node.port))
    for how, name in ((None, "ann"), (signal.SIGTERM, "bob"), (signal.SIGKILL, "eve")):
        if how:
            node.restart(how)
        until(lambda: clients(node) == (connections, consumers), "the connections of all clients")
        exchange(program, texts, name)
