"""Consumers of AMQP 1.0, AMQP 0-10 and STOMP that grant unlimited credit and never acknowledge.

They only count the bytes that they get, so a few fixed frames replace a client library, and they read at full speed.
"""

import socket
import struct
from collections.abc import Callable
from contextlib import suppress

from capacity.consumer import PAUSED_AFTER_SECONDS
from protocols.stomp.wire import encode
from support.node import Node
from support.waiting import TIMEOUT

LOGIN = b"\0guest\0guest"
MOST = 0x7FFF_FFFF


def short(value: bytes) -> bytes:
    return bytes([len(value)]) + value


def amqp_1_0(queue: str) -> list[bytes]:
    null, true = b"\x40", b"\x41"

    def uint(value: int) -> bytes:
        return struct.pack(">BI", 0x70, value)

    def string(value: str) -> bytes:
        return b"\xa1" + short(value.encode())

    def composite(code: int, *fields: bytes) -> bytes:
        return bytes([0, 0x53, code, 0xC0]) + short(bytes([len(fields)]) + b"".join(fields))

    def frame(body: bytes, kind: int = 0) -> bytes:
        return struct.pack(">IBBH", len(body) + 8, 2, kind, 0) + body

    sasl_init = composite(0x41, b"\xa3" + short(b"PLAIN"), b"\xa0" + short(LOGIN))
    opening = composite(0x10, string("holder"))
    begin = composite(0x11, null, uint(0), uint(MOST), uint(MOST))
    attach = composite(0x12, string("holder"), uint(0), true, null, null, composite(0x28, string(f"/queues/{queue}")))
    flow = composite(0x13, uint(0), uint(MOST), uint(0), uint(MOST), uint(0), uint(0), uint(MOST))
    return [b"AMQP\3\1\0\0", frame(sasl_init, kind=1), b"AMQP\0\1\0\0" + frame(opening), frame(begin), frame(attach), frame(flow)]


def amqp_0_10(queue: str) -> list[bytes]:
    def frame(code: bytes, *fields: bytes, is_command: bool = False) -> bytes:
        """The fields are the first ones of the control or command. A command also has an empty session header."""
        body = code + b"\1\0" * is_command + struct.pack("<H", (1 << len(fields)) - 1) + b"".join(fields)
        return struct.pack(">BBHxBH4x", 0x0F, is_command, len(body) + 12, is_command, 0) + body

    destination = short(b"holder")
    start_ok = frame(b"\1\2", struct.pack(">II", 4, 0), short(b"PLAIN"), struct.pack(">I", len(LOGIN)) + LOGIN, short(b"en_US"))
    tune_ok, opening = frame(b"\1\6", b"\0\1", b"\xff\xff", b"\0\0"), frame(b"\1\7", short(b""))
    attach, command_point = frame(b"\2\1", b"\0" + destination), frame(b"\2\7", bytes(4), bytes(8))
    subscribe = frame(b"\4\7", short(queue.encode()), destination, b"\0", b"\0", is_command=True)
    credit_mode = frame(b"\4\x09", destination, b"\0", is_command=True)
    flows = [frame(b"\4\x0a", destination, unit, b"\xff" * 4, is_command=True) for unit in (b"\0", b"\1")]
    return [b"AMQP\1\1\0\x0a", start_ok, tune_ok + opening, attach, b"".join([command_point, subscribe, credit_mode, *flows])]


def resumable(queue: str) -> list[bytes]:
    """The frames of an AMQP 0-10 consumer whose session has the queue's name and a timeout of 120 s."""
    frames, name = amqp_0_10(queue), queue.encode()
    attach, timeout = (
        struct.pack(">BBHxBH4x", 0x0F, 0, len(body) + 12, 0, 0) + body
        for body in (b"\2\1\1\0" + struct.pack(">H", len(name)) + name, b"\2\5\1\0" + struct.pack(">I", 120))
    )
    return [*frames[:3], attach, timeout + frames[4]]


def stomp(queue: str) -> list[bytes]:
    connect = encode("CONNECT", {"accept-version": "1.2", "host": "/", "login": "guest", "passcode": "guest"})
    return [connect, encode("SUBSCRIBE", {"destination": f"/amq/queue/{queue}", "id": "0", "ack": "client-individual"})]


def hold(node: Node, protocol: Callable[[str], list[bytes]], queue: str, size: int) -> None:
    """Subscribes, reads until the deliveries stop, and disconnects. At least one message of this size must arrive."""
    with socket.create_connection(("127.0.0.1", node.port), TIMEOUT) as connection:
        received = b""

        def receive() -> bytes:
            data = connection.recv(1 << 19)
            assert data, f"the broker closed the connection after {received[-300:]}"
            return data

        for request in protocol(queue):
            connection.sendall(request)
            received += receive()
        while len(received) < size:
            received += receive()
        connection.settimeout(PAUSED_AFTER_SECONDS)
        with suppress(TimeoutError):
            while True:
                received = receive()
