"""The kernel's memory for the TCP sockets of one process, from sock_diag(7). It is used where no cgroup counts that memory."""

import os
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import suppress

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, DUMP_REQUEST, NLMSG_ERROR, NLMSG_DONE = 4, 20, 0x301, 2, 3
INET_DIAG_SKMEMINFO = 7
# Every state but TIME_WAIT, which has no buffers.
STATES = 0xFFF & ~(1 << 6)
# `nlmsghdr` with `inet_diag_req_v2`, and `nlmsghdr` with the inode of `inet_diag_msg`.
REQUEST, RESPONSE = struct.Struct("=IHH8xBBBxI48x"), struct.Struct("=IH10x68xI")
MESSAGE_HEADER, ATTRIBUTE_HEADER = struct.Struct("=IH"), struct.Struct("=HH")
# The received, the reserved and the unacknowledged bytes. A cgroup is charged their sum.
CHARGED = struct.Struct("=I12xII")
# The share of the time that measuring may take.
DUTY = 0.05


def socket_inodes(pid: int) -> set[int]:
    inodes = set()
    # The process may exit, or close a descriptor, at any time.
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                if (target := os.readlink(f"/proc/{pid}/fd/{descriptor}")).startswith("socket:["):
                    inodes.add(int(target[8:-1]))
    return inodes


def tcp_sockets(family: int) -> Iterator[memoryview]:
    """One netlink message for each socket of this network namespace."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(REQUEST.pack(REQUEST.size, SOCK_DIAG_BY_FAMILY, DUMP_REQUEST, family, socket.IPPROTO_TCP, 1 << INET_DIAG_SKMEMINFO - 1, STATES))
        while True:
            rest = memoryview(kernel.recv(1 << 16))
            while rest:
                length, kind = MESSAGE_HEADER.unpack_from(rest)
                assert kind != NLMSG_ERROR, "the kernel does not support sock_diag for TCP"
                if kind == NLMSG_DONE:
                    return
                yield rest[:length]
                rest = rest[length:]


def charged_bytes(attributes: memoryview) -> int:
    while attributes:
        length, kind = ATTRIBUTE_HEADER.unpack_from(attributes)
        if kind == INET_DIAG_SKMEMINFO:
            return sum(CHARGED.unpack_from(attributes, ATTRIBUTE_HEADER.size))
        attributes = attributes[length + 3 & ~3 :]
    return 0


def socket_bytes(pid: int) -> int:
    """The memory of the process's open TCP sockets, or 0 if the process has exited."""
    inodes = socket_inodes(pid)
    messages = (message for family in (socket.AF_INET, socket.AF_INET6) for message in tcp_sockets(family))
    return sum(charged_bytes(message[RESPONSE.size :]) for message in messages if RESPONSE.unpack_from(message)[2] in inodes)


class SocketMeter:
    """Repeats its last result for a while, because a measurement takes time for every socket of the machine."""

    def __init__(self) -> None:
        self._bytes, self._expiry = 0, 0.0

    def read(self, pid: int) -> int:
        if time.monotonic() >= self._expiry:
            begun = time.thread_time()
            self._bytes = socket_bytes(pid)
            self._expiry = time.monotonic() + (time.thread_time() - begun) / DUTY
        return self._bytes
