"""The suite's own instruments. If they missed the sockets or the cgroup, every other test would still pass."""

import os
import socket
import subprocess
import sys
from contextlib import closing, suppress

import pytest

from capacity import cgroups, sockets
from capacity.pod import Pod
from support.memory import MIB
from support.waiting import until

# Opens this many connections to the port, and reads nothing until its input ends.
IDLE_READER = """
import socket, sys
connections = [socket.create_connection(("127.0.0.1", int(sys.argv[1]))) for _ in range(int(sys.argv[2]))]
sys.stdin.read()
"""


@pytest.fixture
def pod(tmp_path):
    with closing(Pod(tmp_path / "pod", {"name": ""})) as pod:
        yield pod


@pytest.fixture
def without_cgroups(monkeypatch):
    def refuse():
        raise cgroups.Unavailable("the test withholds them")

    monkeypatch.setattr(cgroups, "find_parent", refuse)
    monkeypatch.delenv("CI", raising=False)


@pytest.mark.parametrize("has_cgroup", [True, False], ids=["cgroup", "sock_diag"])
def test_unread_data_counts_towards_the_peak(request, pod, has_cgroup):
    if not has_cgroup:
        request.getfixturevalue("without_cgroups")
    limit, count, size = 32 * MIB, 600, 50_000
    # The real limit is higher, so that the kernel does not restrain the sockets.
    pod.confine(8 * limit)
    pod.limit = limit
    with socket.create_server(("127.0.0.1", 0), backlog=count) as server:
        command = [*pod.wrapper, sys.executable, "-c", IDLE_READER, str(server.getsockname()[1]), str(count)]
        pod.process = subprocess.Popen(command, stdin=subprocess.PIPE)
        with pod.process.stdin:
            for _ in range(count):
                with server.accept()[0] as connection:
                    connection.sendall(bytes(size))
            until(lambda: pod.sockets_at_peak >= count * size, "the peak includes the unread data")
            assert pod.cgroup.socket_bytes() == pytest.approx(sockets.socket_bytes(pod.process.pid), rel=0.2)
    with pytest.raises(AssertionError, match="with its sockets peaked"):
        pod.check_peak()


def test_sock_diag_counts_unsent_data_and_only_the_given_process():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as sender:
        sender.setblocking(False)
        sent = 0
        with suppress(BlockingIOError):
            while True:
                sent += sender.send(bytes(MIB))
        assert sockets.socket_bytes(os.getpid()) >= sent // 2
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as other:
            assert sockets.socket_bytes(other.pid) == 0


@pytest.mark.usefixtures("without_cgroups")
def test_ci_fails_without_a_real_cgroup(pod, monkeypatch):
    monkeypatch.setenv("CI", "true")
    with pytest.raises(AssertionError, match="CI needs a real memory cgroup: the test withholds them"):
        pod.confine(256 * MIB)
