"""The TLS record layer against OpenSSL: ciphers, key updates and renegotiation."""

import random
import shutil
import socket
import ssl
import subprocess
from contextlib import contextmanager

import pytest
from pika import spec

from operations.security.broker import PASSWORD
from support.raw import BODY, PROTOCOL_HEADER, Raw
from support.waiting import TIMEOUT

TLS_1_2 = ["ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-CHACHA20-POLY1305"]
TLS_1_3 = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"]


@contextmanager
def s_client(broker, cipher, *options):
    """A raw client behind `openssl s_client`, and that process. Python's ssl can neither choose a cipher of TLS 1.3 nor update a key."""
    if not shutil.which("openssl"):
        pytest.skip("needs the program openssl")
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{broker.tls_port}", "-CAfile", broker.authority.file, "-verify_return_error"]
    command += ["-tls1_3", "-ciphersuites", cipher] if cipher in TLS_1_3 else ["-tls1_2", "-cipher", cipher]
    ours, its = socket.socketpair()
    ours.settimeout(TIMEOUT)
    with its:
        # -quiet alone would turn the commands off.
        process = subprocess.Popen([*command, "-quiet", "-no_ign_eof", *options], stdin=its, stdout=its, stderr=subprocess.PIPE, text=True)
    with process, Raw(ours, TIMEOUT) as raw:
        try:
            yield raw, process
        finally:
            process.kill()


class InPieces:
    """A TLS socket that sends its encrypted bytes `size` at a time, from the handshake on."""

    def __init__(self, plain, context, size):
        self.plain, self.size = plain, size
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")
        self.complete(self.tls.do_handshake)

    def complete(self, action, *arguments):
        while True:
            try:
                return action(*arguments)
            except ssl.SSLWantReadError:
                while piece := self.outgoing.read(self.size):
                    self.plain.sendall(piece)
                assert self.incoming.write(self.plain.recv(65536)), "closed by the broker"

    def sendall(self, data):
        """The bytes leave with the next read, so a piece can have the end of one record and the start of the next."""
        self.tls.write(data)

    def recv(self, size):
        return self.complete(self.tls.read, size)


def log_in(raw):
    """Also opens channel 1, and returns the name of a new queue."""
    raw.send(PROTOCOL_HEADER)
    raw.expect(0, spec.Connection.Start)
    raw.login(None, "admin", PASSWORD)
    raw.tune = raw.expect(0, spec.Connection.Tune)
    raw.tune_ok()
    raw.call(0, spec.Connection.Open("/"), spec.Connection.OpenOk)
    return raw.call(raw.open_channel(), spec.Queue.Declare(exclusive=True), spec.Queue.DeclareOk).queue


def assert_comes_back(raw, queue, body=b"two apples"):
    raw.method(1, spec.Basic.Publish(routing_key=queue))
    raw.header(1, len(body))
    step = raw.tune.frame_max - 8
    for start in range(0, len(body), step):
        raw.frame(BODY, 1, body[start : start + step])
    raw.method(1, spec.Basic.Get(queue=queue, no_ack=True))
    same = raw.expect_content(1, spec.Basic.GetOk).body == body
    assert same, len(body)


@pytest.mark.parametrize("cipher", TLS_1_2 + TLS_1_3)
def test_each_cipher_carries_small_and_large_messages(broker, cipher):
    with s_client(broker, cipher, "-nocommands") as (raw, _):
        queue = log_in(raw)
        for size in (1, 2**14, 2**20 + 1):
            assert_comes_back(raw, queue, random.Random(size).randbytes(size))


@pytest.mark.parametrize("cipher", TLS_1_3)
def test_keys_are_updated_and_the_brokers_only_on_request(broker, tmp_path, cipher):
    trace = tmp_path / "messages"
    with s_client(broker, cipher, "-msg", "-msgfile", trace) as (raw, process):
        queue = log_in(raw)
        # Both replace the client's key. K asks the broker to replace its own too.
        for command in (b"k\n", b"K\n", b"K\n", b"k\n"):
            raw.send(command)
            # s_client drops what it reads together with a command, so wait until it has taken this one.
            assert "KEYUPDATE\n" in process.stderr
            assert_comes_back(raw, queue)
        raw.close()
        assert process.wait(TIMEOUT) == 0
    senders = ["client" if line.startswith(">>>") else "broker" for line in trace.read_text().splitlines() if "KeyUpdate" in line]
    assert senders == ["client", "client", "broker", "client", "broker", "client"]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
@pytest.mark.parametrize("size", [1, 7])
def test_bytes_may_arrive_in_tiny_pieces(broker, authority, version, size):
    with broker.socket(port=broker.tls_port) as plain:
        raw = Raw(InPieces(plain, authority.context(version=version), size), TIMEOUT)
        assert_comes_back(raw, log_in(raw), random.Random(size).randbytes(2**14 + 1))


def test_a_renegotiation_is_refused_and_disturbs_nobody_else(broker, authority):
    with Raw(broker.socket(authority.context()), TIMEOUT) as other, s_client(broker, TLS_1_2[0]) as (raw, process):
        queue = log_in(other)
        log_in(raw)
        raw.send(b"R\n")
        raw.expect_end()
        assert "no renegotiation" in process.stderr.read()
        assert_comes_back(other, queue)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def test_the_close_notify_of_a_client_is_answered(broker, authority, version):
    with Raw(broker.socket(authority.context(version=version)), TIMEOUT) as raw:
        log_in(raw)
        raw.call(0, spec.Connection.Close(200, "done", 0, 0), spec.Connection.CloseOk)
        # This fails if the socket ends without close_notify.
        assert raw.sock.unwrap().recv(1) == b""
