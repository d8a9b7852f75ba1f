"""What 10,000 connections cost that never log in, each after the most that it may send."""

import re
import resource
import ssl
import struct
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from cryptography import x509

from operations.security.faces import Amqp091, round_trip
from support.raw import METHOD, PROTOCOL_HEADER, encode_frame
from support.waiting import until

CONNECTIONS = 10_000
# A little less than `limits.pre_authentication_bytes`, and than the 10 KiB of a TLS handshake.
LOGIN_BYTES, HELLO_BYTES = 8150, 10_200
# Logins that lack their last bytes.
LOGIN_0_9_1 = PROTOCOL_HEADER + encode_frame(METHOD, 0, b"\x00\x0a\x00\x0b".ljust(LOGIN_BYTES, b"x"))[:-2]
LOGIN_0_10 = b"AMQP\x01\x01\x00\x0a" + struct.pack(">BBH8x", 0x0F, 0, LOGIN_BYTES + 12) + b"\x01\x02".ljust(LOGIN_BYTES - 1, b"x")


def plain_0_9_1(sock, _):
    sock.sendall(LOGIN_0_9_1)


def plain_0_10(sock, _):
    sock.sendall(LOGIN_0_10)


def tls_in_the_hello(sock, _):
    sock.sendall(struct.pack(">BHHBBH", 22, 0x0301, HELLO_BYTES + 4, 1, 0, HELLO_BYTES) + b"\x03" * (HELLO_BYTES - 1))


def last_flight(sock, context, data=b""):
    """Does a handshake of TLS 1.3 up to the client's certificate and its end; these and the data, encrypted and not sent."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
    while True:
        with suppress(ssl.SSLWantReadError):
            tls.do_handshake()
            if data:
                tls.write(data)
            return outgoing.read()
        sock.sendall(outgoing.read())
        answer = sock.recv(65536)
        assert answer, "the broker has ended the handshake"
        incoming.write(answer)


def tls_before_the_end_of_the_handshake(sock, context):
    sock.sendall(last_flight(sock, context)[:-1])


def tls_in_a_record_of_the_login(sock, context):
    sock.sendall(last_flight(sock, context, LOGIN_0_9_1)[:-1])


def tls_in_the_login(sock, context):
    sock.sendall(last_flight(sock, context, LOGIN_0_9_1))


def peak_megabytes(broker):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[1]) * 1024 / 1e6


def open_and_read(port):
    """The number of the broker's sockets at the port that are established and have nothing unread."""
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    return len({row[2] for row in rows if row[1] == f"0100007F:{port:04X}" and row[3] == "01" and row[4].endswith(":00000000")})


@pytest.mark.long
@pytest.mark.timeout(550)
@pytest.mark.parametrize(
    "stall", [plain_0_9_1, plain_0_10, tls_in_the_hello, tls_before_the_end_of_the_handshake, tls_in_a_record_of_the_login, tls_in_the_login]
)
def test_connections_that_never_log_in(start, connect, authority, capsys, stall):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, CONNECTIONS + 1000), hard))
    broker = start(timeouts={"handshake": "10 min"}, tls={"client_authorities": authority.file})
    tls = stall.__name__.startswith("tls")
    port = broker.tls_port if tls else broker.port
    # A certificate of 8 KB, which leaves room for the hello of any OpenSSL.
    context = authority.context(authority.issue("CN=admin", [x509.DNSName(f"{number:043}.test") for number in range(150)]), ssl.TLSVersion.TLSv1_3)
    before = peak_megabytes(broker)
    with ExitStack() as sockets:
        for _ in range(CONNECTIONS):
            stall(sockets.enter_context(broker.socket(port=port)), context)
        until(lambda: open_and_read(port) == CONNECTIONS, "all being open and read", pause=0.5)
        # A refused connection stays open for a moment, and would cost less.
        assert broker.lines("connection")[:1] == []
        round_trip(connect(Amqp091, broker, "admin", tls=tls), "orders")
        peak = peak_megabytes(broker)
    with capsys.disabled():
        print(f"\nmeasured: {CONNECTIONS} connections, {stall.__name__}: {peak:.0f} MB resident at most, {before:.0f} MB before")
    assert peak < (400 if tls else 200)
