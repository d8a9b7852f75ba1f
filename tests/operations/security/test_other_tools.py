"""Keys, certificates and PROXY headers as other tools write them."""

import base64
import struct

import pika
import pytest
from cryptography.hazmat.primitives import hashes
from pika import spec

from operations.security.broker import Broker, proxy_header
from support.certificates import Authority, files, new_key
from support.raw import PROTOCOL_HEADER, Raw
from support.waiting import TIMEOUT, until

# The DER in front of a P-256 key's 32 bytes and behind them, without a public point: Java's PKCS #8, and SEC 1.
WITHOUT_POINT = {
    "PRIVATE KEY": ("3041020100301306072a8648ce3d020106082a8648ce3d030107042730250201010420", ""),
    "EC PRIVATE KEY": ("30310201010420", "a00a06082a8648ce3d030107"),
}


def write_without_point(path, key, label):
    before, behind = map(bytes.fromhex, WITHOUT_POINT[label])
    der = before + key.private_numbers().private_value.to_bytes(32, "big") + behind
    path.write_text(f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n")


def refusal(make_node, authority, **tls):
    broker = make_node(authority, kind=Broker, tls=tls)
    broker.spawn()
    assert broker.ended() == 2
    return broker.log()


@pytest.mark.parametrize("label", WITHOUT_POINT)
def test_an_ec_key_without_its_public_point_gets_that_of_the_certificate(start, make_node, authority, label):
    key = new_key()
    pair = authority.server(key=key)
    write_without_point(pair.key, key, label)
    start(tls=files(pair)).greeted(authority.context()).close()
    write_without_point(pair.key, new_key(), label)
    assert "does not have that point" in refusal(make_node, authority, **files(pair))


def test_joined_and_trusted_certificates_are_named(make_node, authority, tmp_path):
    pair, trusted = authority.server(), tmp_path / "trusted.pem"
    pair.certificate.write_text(pair.certificate.read_text().rstrip() + authority.file.read_text())
    assert "no line break" in refusal(make_node, authority, **files(pair))
    trusted.write_text(authority.file.read_text().replace(" CERTIFICATE", " TRUSTED CERTIFICATE"))
    assert "-clrtrust" in refusal(make_node, authority, client_authorities=trusted)


def test_a_client_that_only_offers_p384_is_served(broker, authority):
    context = authority.context()
    context.set_ecdh_curve("secp384r1")
    broker.greeted(context).close()
    broker.socket(context, port=broker.https_port).close()


def test_a_certificate_signed_with_sha512_is_refused_in_words(start, authority, tmp_path):
    signer = Authority(tmp_path)
    signer.digest = hashes.SHA512()
    broker = start(tls={"client_authorities": signer.file})
    with pytest.raises((OSError, EOFError)):
        broker.greeted(authority.context(signer.issue("CN=ann")))
    until(lambda: "ECDSA with SHA-512" in broker.log())


def with_extensions(header, length):
    return header[:14] + struct.pack(">H", length) + header[16:].ljust(length, b"\x04")


HEADERS = {
    "192.0.2.7": b"PROXY TCP4 192.0.2.7 127.0.0.1 40000 5672\r\n",
    "2001:db8::7": b"PROXY TCP6 2001:db8::7 ::1 40000 5672\r\n",
    "127.0.0.1": b"PROXY UNKNOWN\r\n",
    "192.0.2.8": with_extensions(proxy_header("192.0.2.8"), 65535),
}


def test_both_versions_of_the_proxy_protocol_name_the_client(start):
    """The addresses are only text in the headers."""
    broker = start(listeners={"proxy_protocol": True}, authentication={"plain_without_tls": True})
    for address, header in HEADERS.items():
        raw = Raw(broker.socket(), TIMEOUT)
        raw.send(header + PROTOCOL_HEADER)
        raw.expect(0, spec.Connection.Start)
        raw.send(pika.frame.Method(0, spec.Connection.StartOk({}, "PLAIN", f"\0from {address}\0wrong")).marshal())
        assert address in broker.logged("login refused", user=f"from {address}")["peer"]
        raw.close()
    for header in (b"PROXY TCP4 nobody 127.0.0.1 1 2\r\n", b"PROXY " + b"x" * 200):
        with broker.socket() as client:
            client.sendall(header)
            until(lambda header=header: header[:15].decode() in broker.log())
