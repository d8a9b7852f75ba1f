"""docs/operating/tls.md: versions, ports, keys, client certificates, much data, and handshakes that go wrong."""

import os
import random
import select
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import PrivateFormat
from pika import spec

from operations.security.broker import ALL, PASSWORD, Broker, basic, user
from operations.security.faces import DONE, PROTOCOLS, Amqp010, Amqp091, outcome, round_trip
from operations.security.issuers import rsa_key
from support.certificates import SERVER, Authority, files
from support.raw import PROTOCOL_HEADER, Raw
from support.waiting import until

each_protocol = pytest.mark.parametrize("face", PROTOCOLS)
each_version = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
# By TLS 1.3, a client hears that its certificate is refused only when it reads.
TURNED_AWAY = (ssl.SSLError, ConnectionError, EOFError)
USER_FROM = {"common_name": "ann", "subject": "CN=ann,O=Shop", "dns": "ann.test", "email": "ann@shop.test", "uri": "spiffe://shop.test/ann"}


@pytest.fixture(scope="module")
def settings():
    return {"users": [{"name": "billing", "passwordless": True, "tags": ["monitoring"], "permissions": [{"configure": r"^billing\."}]}]}


@each_version
def test_both_ports_speak_the_version(broker, authority, version):
    for port in (broker.tls_port, broker.https_port):
        with broker.socket(authority.context(version=version), port=port) as sock:
            assert sock.version() == version.name.replace("_", ".")


@each_version
def test_messages_of_each_size_come_back_whole(broker, connect, name, version):
    client = connect(Amqp091, broker, "admin", tls=True, version=version)
    client.declare_queue(name)
    for size in (0, 1, 2**14 - 1, 2**14, 2**14 + 1, 2**17, 2**24 + 1):
        body = random.randbytes(size)
        client.publish("", name, body)
        same = client.get(name) == body
        assert same, size


def test_a_large_message_over_0_10(broker, connect, name):
    round_trip(connect(Amqp010, broker, "admin", tls=True), name, random.randbytes(2**18).hex())


def test_a_slow_reader_gets_everything_and_holds_up_nobody(broker, connect, name):
    reader, writer = (connect(Amqp091, broker, "admin", tls=True) for _ in range(2))
    reader.declare_queue(name)
    reader.subscribe(name)
    filling = random.randbytes(50_000).hex()
    # Much more than the sockets hold, while the reader reads nothing.
    for number in range(300):
        writer.publish("", name, f"{number}{filling}")
    assert broker.admin("GET", "queues", "/", name)["messages_ready"] > 0
    round_trip(writer, name + ".other")
    assert [reader.receive(name).removesuffix(filling)[:9] for _ in range(300)] == [str(number) for number in range(300)]


@each_protocol
def test_on_plain_port_takes_both_kinds(start, connect, face):
    broker = start(tls={"on_plain_port": True}, users=[user(who, permissions=[ALL]) for who in ("plain", "tls")])
    for who, tls in (("plain", False), ("tls", True)):
        round_trip(connect(face, broker, who, tls=tls, port=broker.port), who)
        assert broker.connection_of(who)["ssl"] is tls


def test_the_log_explains_the_wrong_port(broker, authority):
    with pytest.raises(TURNED_AWAY):
        broker.greeted(authority.context(), port=broker.port)
    broker.logged("connection rejected: TLS on a plaintext port; set tls.certificate and connect to tls.amqp")
    with Raw(broker.socket(port=broker.tls_port), 30) as raw:
        raw.send(PROTOCOL_HEADER)
        assert b"PLAIN" not in raw.drain()
    broker.logged("connection rejected: the client did not start TLS, which this port requires")


@pytest.mark.parametrize("kind", ["rsa", "ec", "ed25519"])
def test_kinds_of_keys_behind_an_intermediate_authority(start, connect, authority, tmp_path, kind):
    intermediate, old_form = Authority(tmp_path, "intermediate", authority), {"form": PrivateFormat.TraditionalOpenSSL}
    key = {"rsa": {"key": rsa_key(), **old_form}, "ec": old_form, "ed25519": {"key": ed25519.Ed25519PrivateKey.generate()}}[kind]
    broker = start(tls={**files(intermediate.server(**key)), "client_authorities": authority.file})
    connect(Amqp091, broker, "", tls=True, pair=intermediate.issue("CN=admin", **key), mechanism="EXTERNAL")


def test_a_chain_may_be_as_long_as_the_setting_says(start, authority, tmp_path):
    broker = start(tls={"client_authorities": authority.file, "max_intermediates": 0})
    direct = authority.issue("CN=admin")
    direct.certificate.write_bytes(direct.certificate.read_bytes() + authority.file.read_bytes())
    with broker.greeted(authority.context(direct)) as raw:
        assert "EXTERNAL" in raw.offered
    with pytest.raises(TURNED_AWAY):
        broker.greeted(authority.context(Authority(tmp_path, "intermediate", authority).issue("CN=admin")))
    broker.logged("expected at most 0 (tls.max_intermediates)")


def test_a_key_that_does_not_fit_stops_the_start(tmp_path, authority):
    key = authority.server().key
    broker = Broker(tmp_path / "broker", authority, tls={"key": key})
    try:
        broker.spawn()
        assert broker.ended() != 0
        assert key.name in broker.log()
    finally:
        broker.close()


@pytest.mark.parametrize("rule", USER_FROM)
def test_user_from(start, connect, authority, rule):
    users = [{"name": name, "passwordless": True, "permissions": [ALL]} for name in USER_FROM.values()]
    broker = start(users=users, tls={"client_authorities": authority.file, "user_from": rule})
    names = [x509.RFC822Name(USER_FROM["email"]), x509.DNSName("ann.test"), x509.DNSName("admin"), x509.UniformResourceIdentifier(USER_FROM["uri"])]
    for face in PROTOCOLS:
        connect(face, broker, "", tls=True, pair=authority.issue("CN=ann,O=Shop", names), mechanism="EXTERNAL")
    shown = [(one["user"], one["auth_mechanism"], one["ssl"]) for one in broker.admin("GET", "connections")]
    assert shown == [(USER_FROM[rule], "EXTERNAL", True)] * 2
    # One attribute that only looks like two, and no alternative name.
    lookalike = authority.issue(r"CN=ann\,O=Shop")
    assert outcome(connect, Amqp010, broker, "", tls=True, pair=lookalike, mechanism="EXTERNAL") == Amqp010.NO_LOGIN


@each_protocol
def test_a_certificate_gives_the_permissions_of_its_user(broker, connect, authority, face):
    client = connect(face, broker, "", tls=True, pair=authority.issue("CN=billing"), mechanism="EXTERNAL")
    client.declare_queue("billing.in")
    assert outcome(client.declare_queue, "orders") == face.FORBIDDEN


def test_external_does_not_take_the_name_that_a_client_claims(broker, connect, authority):
    def declare(**way):
        connect(Amqp010, broker, "admin", mechanism="EXTERNAL", **way).declare_queue("orders")

    assert outcome(declare, tls=True, pair=authority.issue("CN=billing")) in (Amqp010.NO_LOGIN, Amqp010.FORBIDDEN)
    assert outcome(declare, tls=True) == outcome(declare) == Amqp010.NO_LOGIN
    for context in (None, authority.context()):
        with broker.greeted(context) as raw:
            assert "EXTERNAL" not in raw.offered
            raw.login(None, mechanism="EXTERNAL", response="admin")
            assert_no_login(raw)


def assert_no_login(raw):
    with suppress(ssl.SSLError):
        assert not any(frame.payload.startswith(spec.Connection.Tune.INDEX.to_bytes(4, "big")) for frame in raw.frames_until_end())


@pytest.mark.parametrize("subject", ["CN=stranger", "CN=Billing", r"CN=billing\00.other", "O=billing"])
def test_a_certificate_of_another_name_is_nobody(broker, connect, authority, subject):
    pair = authority.issue(subject)
    assert outcome(connect, Amqp010, broker, "", tls=True, pair=pair, mechanism="EXTERNAL") == Amqp010.NO_LOGIN
    with broker.greeted(authority.context(pair)) as raw:
        raw.login(None, mechanism="EXTERNAL", response="")
        assert_no_login(raw)


def test_the_log_explains_a_certificate_without_a_name(start, authority):
    broker = start(tls={"client_authorities": authority.file})
    with broker.greeted(authority.context(authority.issue("O=billing"))) as raw:
        assert "EXTERNAL" not in raw.offered
    broker.logged("tls.user_from finds no name")


def test_a_passwordless_user_has_no_empty_password(broker, connect):
    assert outcome(connect, Amqp091, broker, "billing", "") == Amqp091.NO_LOGIN
    assert outcome(connect, Amqp010, broker, "billing", "", mechanism="SCRAM-SHA-256") == Amqp010.NO_LOGIN
    assert broker.request("GET", "/api/whoami", headers=basic("billing", ""))[0] == 401


@each_protocol
def test_deleting_the_user_revokes_a_certificate(broker, connect, authority, name, face):
    broker.add_user(name)
    way = {"tls": True, "pair": authority.issue(f"CN={name}"), "mechanism": "EXTERNAL"}
    client = connect(face, broker, "", **way)
    broker.admin("DELETE", "users", name)
    assert client.await_close() == face.CLOSED
    assert outcome(connect, face, broker, "", **way) == face.NO_LOGIN


@each_version
@pytest.mark.parametrize("fault", ["expired", "early", "for_servers", "other_authority", "huge"])
def test_a_bad_certificate_is_turned_away(broker, authority, tmp_path, version, fault):
    options = {
        "expired": {"days": (-2, -1)},
        "early": {"days": (1, 2)},
        "for_servers": {"usage": SERVER},
        "other_authority": {},
        "huge": {"names": [x509.DNSName(f"name-{number}.test") for number in range(3000)]},
    }
    pair = (Authority(tmp_path) if fault == "other_authority" else authority).issue("CN=billing", **options[fault])
    with pytest.raises(TURNED_AWAY):
        broker.greeted(authority.context(pair, version))


def test_a_required_certificate_is_required_on_both_amqp_ports_and_not_by_https(start, authority):
    broker = start(tls={"client_authorities": authority.file, "require_client_certificate": True, "on_plain_port": True})
    for port in (broker.tls_port, broker.port):
        with pytest.raises(TURNED_AWAY):
            broker.greeted(authority.context(), port=port)
        with broker.greeted(authority.context(authority.issue("CN=admin")), port=port) as raw:
            assert raw.offered[0] == "EXTERNAL"
    broker.logged("certificate", audit="refusal")
    assert broker.request("GET", "/api/whoami", headers=basic("admin"), tls=True)[1]["name"] == "admin"


def test_handshakes_that_never_end_are_ended(start, authority):
    broker = start(timeouts={"handshake": "2 s"}, tls={"on_plain_port": True})
    begun = b"\x16\x03\x01\x10\x00\x01\x00\x0f\xfc"
    silent = [broker.socket(port=port) for port in (broker.port, broker.tls_port) * 2] + [broker.socket(authority.context())]
    with broker.socket(port=broker.tls_port) as dripping:
        for sock in (dripping, *silent[:2]):
            sock.sendall(begun)

        def drip():
            with suppress(ConnectionError):
                dripping.sendall(b"\x03")
            return select.select([dripping], [], [], 0)[0]

        until(drip, "the end of a client that keeps sending", deadline=9, pause=0.1)
    for sock in silent:
        with Raw(sock, 7) as raw:
            raw.drain()


def test_https_handshakes_that_never_end_leave_room_for_others(broker):
    silent = [broker.socket(port=broker.https_port) for _ in range(300)]
    try:
        for tls in (False, True):
            assert broker.request("GET", "/api/whoami", headers=basic("admin"), tls=tls)[0] == 200
    finally:
        for sock in silent:
            sock.close()


def test_a_damaged_record_ends_only_its_connection(broker, connect, authority, name):
    other = connect(Amqp091, broker, "admin", tls=True)
    with broker.greeted(authority.context()) as raw:
        os.write(raw.sock.fileno(), b"\x17\x03\x03\x00\x40" + bytes(64))
        raw.timeout = 8
        with suppress(ssl.SSLError):
            raw.expect_end()
    round_trip(other, name)


def test_many_log_in_at_once(broker):
    def visit(_):
        return outcome(lambda: Amqp091(broker, "admin", PASSWORD, tls=True).close())

    with ThreadPoolExecutor(20) as threads:
        assert list(threads.map(visit, range(60))) == [DONE] * 60
