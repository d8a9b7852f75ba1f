"""Certificates whose files change while the broker runs."""

import itertools
import shutil
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from operations.security.faces import PROTOCOLS, Amqp091, round_trip
from support.certificates import Authority
from support.waiting import until


class Secret:
    """A folder as the kubelet keeps it: each file is a link through `..data`, which is swapped by one rename."""

    def __init__(self, folder, pair):
        self.folder, self.generation = folder, 0
        self.swap(pair)
        self.files = {"certificate": folder / "tls.crt", "key": folder / "tls.key"}
        for file in self.files.values():
            file.symlink_to(f"..data/{file.name}")

    def swap(self, pair):
        old, new = self.folder / f"..{self.generation}", self.folder / f"..{self.generation + 1}"
        self.generation += 1
        new.mkdir(parents=True)
        shutil.copy(pair.certificate, new / "tls.crt")
        shutil.copy(pair.key, new / "tls.key")
        (self.folder / "..data_tmp").symlink_to(new.name)
        (self.folder / "..data_tmp").replace(self.folder / "..data")
        shutil.rmtree(old, ignore_errors=True)


def shown(broker, port=None):
    """The serial number that a new connection gets."""
    with broker.socket(broker.authority.context(), port=port) as sock:
        return int(sock.getpeercert()["serialNumber"], 16)


def await_certificate(broker, pair):
    for port in (broker.tls_port, broker.https_port):
        until(lambda port=port: shown(broker, port) == pair.serial, "the new certificate", pause=0.03)


def work(client, queue, stop):
    """Sends and receives until it is stopped; the number of messages."""
    round_trip(client, queue)
    numbers = itertools.count()
    while not stop.is_set():
        body = f"{next(numbers):01000}"
        client.publish("", queue, body)
        assert client.receive(queue) == body
    return next(numbers)


@pytest.mark.parametrize("swaps", [20, pytest.param(100, marks=pytest.mark.long)])
def test_swaps_under_load_lose_no_connection(start, connect, authority, tmp_path, swaps):
    secret = Secret(tmp_path / "secret", authority.server())
    broker = start(tls=secret.files)
    busy = [connect(face, broker, "admin", tls=True) for face in PROTOCOLS]
    idle, stop = [], threading.Event()
    with ThreadPoolExecutor() as threads:
        loads = [threads.submit(work, client, f"busy.{number}", stop) for number, client in enumerate(busy)]
        try:
            for _ in range(swaps):
                pair = authority.server()
                secret.swap(pair)
                await_certificate(broker, pair)
                idle.append(connect(Amqp091, broker, "admin", tls=True))
        finally:
            stop.set()
        counts = [load.result() for load in loads]
    print(f"messages during the swaps: {counts}")
    assert min(counts) >= 100
    for number, client in enumerate(idle):
        round_trip(client, f"idle.{number}")
    until(lambda: len(broker.lines("certificates reloaded", audit="change")) == swaps, "a line for each swap")


@pytest.mark.parametrize("fault", ["other_key", "half_a_certificate", "no_key"])
def test_files_that_cannot_be_used_leave_the_old_pair(start, authority, tmp_path, fault):
    old, new = authority.server(), authority.server()
    secret = Secret(tmp_path / "secret", old)
    broker = start(tls=secret.files)
    if fault == "other_key":
        secret.swap(new._replace(key=old.key))
    elif fault == "half_a_certificate":
        secret.files["certificate"].write_bytes(new.certificate.read_bytes()[:300])
    else:
        secret.files["key"].resolve().unlink()
    assert ("tls.key" if "key" in fault else "tls.crt") in str(broker.logged("certificates not reloaded"))
    assert shown(broker) == shown(broker, broker.https_port) == old.serial
    # In place and one after the other, as by hand.
    secret.files["key"].write_bytes(new.key.read_bytes())
    secret.files["certificate"].write_bytes(new.certificate.read_bytes())
    await_certificate(broker, new)


def test_an_expired_certificate_is_warned_of(start, authority, tmp_path):
    secret = Secret(tmp_path / "secret", authority.server(days=(-3, -2)))
    broker = start(tls=secret.files)
    broker.logged("has expired", level="WARN")
    good = authority.server()
    secret.swap(good)
    broker.logged("certificates reloaded")
    assert (shown(broker), len(broker.lines("has expired"))) == (good.serial, 1)
    secret.swap(authority.server(days=(-2, -1)))
    until(lambda: len(broker.lines("has expired")) == 2, "a warning for the new certificate")


def test_an_authority_that_is_replaced_lets_nobody_in_not_even_by_a_resumed_session(start, authority, tmp_path):
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    broker = start(tls={"client_authorities": old.file, "require_client_certificate": True})
    context = authority.context(old.issue("CN=admin"), ssl.TLSVersion.TLSv1_2)
    with broker.greeted(context) as raw:
        session = raw.sock.session
        new.file.replace(old.file)
        broker.logged("certificates reloaded")
        with pytest.raises((ssl.SSLError, ConnectionError)):
            context.wrap_socket(broker.socket(port=broker.tls_port), server_hostname="localhost", session=session)
    with broker.greeted(authority.context(new.issue("CN=admin"))) as raw:
        assert "EXTERNAL" in raw.offered
