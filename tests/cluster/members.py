"""Real brokers as nodes of a cluster."""

import json
import os
import socket
import subprocess
import urllib.error
import urllib.request
from contextlib import ExitStack

from support.client import Client
from support.memory import DEFAULT_POD
from support.node import Node, Nodes, binary
from support.waiting import TIMEOUT, until

PORT_BLOCK = 100


def reserve_ports():
    """Yields ports that no other test process gets, even while their node is down. All are below the ephemeral range."""
    with ExitStack() as locks:
        for first in range(10_000, 30_000, PORT_BLOCK):
            lock = socket.socket(socket.AF_UNIX)
            try:
                # The kernel releases an abstract name when its process ends.
                lock.bind(f"\0fairlead-test-ports-{first}")
            except OSError:
                lock.close()
                continue
            locks.enter_context(lock)
            yield from range(first, first + PORT_BLOCK)


PORTS = reserve_ports()


def is_free(port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def free_address():
    return f"127.0.0.1:{next(filter(is_free, PORTS))}"


class Member(Node):
    """`section` is its section `cluster`, `settings` the rest of its configuration. Both are written at each start."""

    def __init__(self, folder, section):
        super().__init__(folder)
        self.name, self.section = section["name"], section
        self.settings = {"journal": {"segment_size": "8 MiB"}, "timeouts": {"drain": "1 s"}}
        self.api = Client(self)

    def spawn(self):
        self.configure(json.dumps({**self.settings, "cluster": self.section}, default=str))
        super().spawn()

    def fetch(self, path):
        """The status and the text of an answer."""
        try:
            answer = urllib.request.urlopen(self.http + path, timeout=TIMEOUT)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            return answer.status, answer.read().decode()

    def status(self):
        return json.loads(self.fetch("/api/cluster")[1])

    def states(self):
        return {node["name"]: node["state"] for node in self.status()["nodes"]}

    def is_ready(self):
        return self.fetch("/health/ready")[0] == 200

    def reasons(self):
        return [reason["reason"] for reason in json.loads(self.fetch("/health/ready")[1])["reasons"]]

    def metrics(self, path="/metrics"):
        pairs = (line.rsplit(" ", 1) for line in self.fetch(path)[1].splitlines() if not line.startswith("#"))
        return {name: float(value) for name, value in pairs}

    def logs(self, *words):
        """Waits for a line with all of these words."""
        until(lambda: any(all(word in line for word in words) for line in self.log().splitlines()), f"a line with {words}", pause=0.05)

    def ctl(self, *arguments, code=0):
        """What `fairlead ctl cluster` prints. With None as the code, it may fail."""
        command = [binary(), "ctl", "--url", self.http, "--user", "guest:guest", "cluster", *arguments]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
        assert code in (None, ended.returncode), ended.stderr
        return ended.stdout + ended.stderr


class Members(Nodes):
    """Creates the nodes of a cluster, which share a secret."""

    FATAL = (*Nodes.FATAL, "ending at once", "exiting immediately", "stopping to protect")

    def __init__(self, folder, memory_limit=DEFAULT_POD):
        super().__init__(folder, memory_limit)
        self.secret = folder / "secret"
        self.secret.write_text(os.urandom(16).hex() + "\n")

    def one(self, name, peers, kind=Member, **keys):
        """A node with an empty disk that is not started."""
        section = {"name": name, "listen": peers[name], "peers": dict(peers), "secret_file": self.secret, **keys}
        return self.own(kind(self.folder / f"{name}.{len(self.all)}", section))

    def planned(self, count, **keys):
        """c1, c2 and so on, which know each other and are not started."""
        peers = {f"c{number + 1}": free_address() for number in range(count)}
        return [self.one(name, peers, **keys) for name in peers]

    def started(self, count, **keys):
        return together(*start(*self.planned(count, **keys)))


def start(*nodes):
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.await_ready()
    return nodes


def together(*nodes):
    """Waits until these nodes are ready, and each has links to the present runs of the others."""

    def are_linked():
        statuses = [node.status() for node in nodes]
        runs = {status["run"] for status in statuses}
        linked = [{it["run"] for it in status["nodes"] if it["linked"] and it["state"] == "up"} | {status["run"]} for status in statuses]
        return all(runs <= seen for seen in linked) and all(node.is_ready() for node in nodes)

    until(are_linked, "the nodes are together", pause=0.05)
    return nodes


def check_flow(source, target):
    """A subscription on `target` gets what is published on `source`."""
    with source.connect() as publishing, target.connect() as subscribing:
        publisher, subscriber = publishing.channel(), subscribing.channel()
        queue = subscriber.queue_declare("", exclusive=True).method.queue
        subscriber.queue_bind(queue, "amq.direct", queue)
        publisher.confirm_delivery()
        publisher.basic_publish("amq.direct", queue, b"across", mandatory=True)
        assert subscriber.basic_get(queue, auto_ack=True)[2] == b"across"
