"""The brokers that the shop runs on, and the manual's procedures for them."""

import json
import os
import random
import signal
import subprocess
from collections import Counter
from pathlib import Path

from cluster.members import Member, free_address, start, together
from cluster.replicas import are_current
from support.node import Node, binary
from support.waiting import TIMEOUT, until

DISCARDS = 'fairlead_messages_discarded_total{reason="'


class SingleNode(Member):
    """A node without a `cluster` section."""

    def __init__(self, folder):
        super().__init__(folder, {"name": "single"})

    def spawn(self):
        self.configure(json.dumps(self.settings))
        Node.spawn(self)


class Deployment:
    """Clients connect to any of `nodes`. Each keeps its port, so that a client cannot reach the broker of another test."""

    def __init__(self, members):
        self.members = members
        self.nodes = self.plan()

    @property
    def node(self):
        return random.choice(self.nodes)

    @property
    def api(self):
        return self.node.api

    def start(self):
        start(*self.nodes)
        self.await_health()
        return self

    def destroy(self):
        for node in self.nodes:
            node.kill()

    def shell(self, script, code=0):
        """Runs commands as an administrator would type them, and returns their standard output."""
        variables = {
            "PATH": f"{Path(binary()).parent}:{os.environ['PATH']}",
            "FAIRLEAD_URL": self.node.http,
            "FAIRLEAD_USER": "guest",
            "FAIRLEAD_PASSWORD": "guest",
        }
        ended = subprocess.run(["sh", "-ec", script], env=variables, cwd=self.members.folder, capture_output=True, text=True, timeout=3 * TIMEOUT)
        assert ended.returncode == code, f"{script}\n{ended.stdout}{ended.stderr}"
        return ended.stdout

    def discards(self):
        """The messages that the nodes have discarded since they started, by reason."""
        counts = Counter()
        for node in self.nodes:
            counts.update({name[len(DISCARDS) : -2]: int(value) for name, value in node.metrics().items() if name.startswith(DISCARDS)})
        return counts

    def restore(self, backups, name):
        """Replaces the nodes, which are not running, with new ones that start from a backup."""
        nodes = self.plan()
        backups.restore(nodes[0], "--name", name)
        self.nodes = start(*nodes)
        self.await_health()
        return self


class Single(Deployment):
    def plan(self):
        node = self.members.make(kind=SingleNode)
        node.amqp = free_address()
        return [node]

    def await_health(self):
        until(self.nodes[0].is_ready, "the broker is ready", pause=0.1)

    def restart(self):
        self.node.restart(signal.SIGTERM)

    def backup_options(self):
        return []


class Cluster(Deployment):
    def plan(self):
        nodes = self.members.planned(3, adopt=True)
        for node in nodes:
            node.amqp = free_address()
        return nodes

    def await_health(self):
        def is_replicated(status):
            return not status["moving_queues"] and not status["local_durable_queues"]

        together(*self.nodes)
        until(lambda: are_current(self.nodes), "all groups have three replicas", pause=0.2)
        until(lambda: all(is_replicated(node.status()) for node in self.nodes), "all durable queues are replicated", pause=0.2)

    def restart(self):
        for node in random.sample(self.nodes, len(self.nodes)):
            until(lambda node=node: node.fetch("/api/health/checks/node-is-quorum-critical")[0] == 200, "the node may stop", pause=0.2)
            node.restart(signal.SIGTERM)
            until(node.is_ready, "the node is ready", pause=0.1)

    def backup_options(self):
        return [f"--node-url={node.name}={node.http}" for node in self.nodes]

    def add(self, name, address):
        node = self.members.one(name, {node.name: node.section["listen"] for node in self.nodes} | {name: address})
        node.amqp = free_address()
        self.nodes = [*self.nodes, node.start()]
        self.await_health()

    def take_out(self):
        """Returns a node to which clients and commands no longer connect."""
        taken = self.node
        self.nodes = [node for node in self.nodes if node is not taken]
        return taken
