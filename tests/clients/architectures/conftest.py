"""Fixtures: a broker that can be restarted, and peers of either protocol, each a process of its own."""

import sys
from pathlib import Path

import pytest

from support import qpid_clients

PEERS = Path(__file__).parent / "peers"
# What an application's broker says besides the defaults: a message may be a whole file.
CONFIGURATION = """
authentication: {required: false}
limits: {message_size: 2 GiB, incomplete_message_bytes: 3 GiB}
"""


class Peers:
    """Starts peers of one protocol, and ends those that are left."""

    def __init__(self, node, protocol):
        self.node = node
        self.protocol = protocol
        self.running = []

    def start(self, *words):
        """Starts a peer; behind it there is a process."""
        words = [str(word) for word in words]
        program = PEERS / f"{self.protocol}.py"
        if self.protocol == "amqp_0_10":
            peer = qpid_clients.start(self.node.port, program, *words)
        else:
            variables = qpid_clients.broker_at(self.node.port)
            peer = qpid_clients.start_as([sys.executable, str(program), *words], variables)
        self.running.append(peer)
        return peer

    def ready(self, *words):
        """Starts a peer that reads, and waits until it does."""
        peer = self.start(*words)
        line = peer.stdout.readline()
        assert line == "ready\n", line + peer.stdout.read()
        return peer

    def ended(self, peer):
        """Waits for its good end; the lines that it printed and nobody has read yet."""
        out, _ = peer.communicate(timeout=150)
        assert peer.returncode == 0, out
        return out.splitlines()

    def run(self, *words):
        """Runs a peer to its good end; its lines."""
        return self.ended(self.start(*words))

    def run_all(self, commands):
        """Runs peers side by side to their good ends."""
        for peer in [self.start(*words) for words in commands]:
            self.ended(peer)

    def close(self):
        for peer in self.running:
            peer.kill()
            peer.communicate()


@pytest.fixture(scope="session")
def configuration():
    return CONFIGURATION


@pytest.fixture(params=["amqp_0_10", "amqp_0_9_1"])
def peers(request, node):
    """Peers of each protocol in turn."""
    peers = Peers(node, request.param)
    try:
        yield peers
    finally:
        peers.close()
