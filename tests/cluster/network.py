"""Nodes in network namespaces, on a bridge in one more. Links can be cut by nftables, and slowed by wirefilter.

A namespace is held by an open file and has no name, so nothing stays behind. Clients open their sockets inside their node's
namespace, and no fault touches them.
"""

import ctypes
import os
import subprocess
from contextlib import ExitStack, contextmanager

from cluster.members import Member
from support.waiting import until

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x40000000
OWN = "/proc/thread-self/ns/net"


def checked(result):
    assert result == 0, f"network namespaces need root: {os.strerror(ctypes.get_errno())}"


@contextmanager
def inside(namespace):
    """This thread is in that namespace meanwhile; in a new one for None."""
    with open(OWN) as before:
        checked(LIBC.setns(namespace.fileno(), CLONE_NEWNET) if namespace else LIBC.unshare(CLONE_NEWNET))
        try:
            yield
        finally:
            checked(LIBC.setns(before.fileno(), CLONE_NEWNET))


def run(namespace, *commands):
    with inside(namespace):
        for command in commands:
            subprocess.run(command.split(), check=True)


class Host(Member):
    """A node in its `namespace`."""

    namespace = None

    def spawn(self):
        with inside(self.namespace):
            super().spawn()

    def connect(self, **overrides):
        with inside(self.namespace):
            return super().connect(**overrides)

    def fetch(self, path):
        with inside(self.namespace):
            return super().fetch(path)

    def ctl(self, *arguments, **keywords):
        with inside(self.namespace):
            return super().ctl(*arguments, **keywords)

    def cut(self, *others):
        """Drops all that comes from these nodes."""
        run(self.namespace, *(f"nft add rule ip faults input ip saddr {other.ip} drop" for other in others))

    def reject(self, *others):
        """Resets all connections from and to these nodes, as a firewall does."""
        run(self.namespace, *(f"nft add rule ip faults input ip saddr {other.ip} meta l4proto tcp reject with tcp reset" for other in others))

    def mend(self):
        run(self.namespace, "nft flush chain ip faults input")

    @property
    def ip(self):
        return self.section["listen"].split(":")[0]


class Network(ExitStack):
    def new_namespace(self):
        with inside(None):
            return self.enter_context(open(OWN))

    def hosts(self, members, count, **keys):
        """Nodes that are not started. Each one's cable has its name at the bridge."""
        self.switch = self.new_namespace()
        run(self.switch, "ip link add name lan up type bridge")
        peers = {f"c{number}": f"192.0.2.{number}:5680" for number in range(1, count + 1)}
        hosts = [members.one(name, peers, Host, **keys) for name in peers]
        for host in hosts:
            host.namespace, host.amqp = self.new_namespace(), "127.0.0.1:5672"
            path = f"/proc/{os.getpid()}/fd/{host.namespace.fileno()}"
            run(self.switch, f"ip link add name {host.name} up master lan type veth peer name eth0 netns {path}")
            run(host.namespace, "ip link set lo up", f"ip address add {host.ip}/24 dev eth0", "ip link set eth0 up")
            run(host.namespace, "nft add table ip faults", "nft add chain ip faults input { type filter hook input priority 0 ; }")
        return hosts

    def slow_down(self, host, milliseconds, jitter):
        """Delays a node's cable both ways. Not every kernel has netem, so it leads through a hub and a filter."""
        near, far, bridge, hub = f"{host.name}-near", f"{host.name}-far", f"{host.name}-own", host.folder / "hub"
        run(self.switch, f"ip link add name {bridge} up type bridge", f"ip link set {host.name} master {bridge}")
        for tap, master in ((near, bridge), (far, "lan")):
            run(self.switch, f"ip tuntap add {tap} mode tap", f"ip link set {tap} up master {master}")
        self.serve("vde_switch", "--hub", "--tap", near, "--sock", hub)
        until((hub / "ctl").exists, "the hub is there")
        self.serve("wirefilter", "-v", f"{hub}:tap://{far}", "-d", f"{milliseconds}+{jitter}")

    def serve(self, *command):
        with inside(self.switch):
            process = self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL))
        self.callback(process.kill)
