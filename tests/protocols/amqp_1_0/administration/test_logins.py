"""SASL mechanisms, TLS, tokens and their audit trail."""

import base64
import hashlib
import hmac
import subprocess
from pathlib import Path
from socket import create_connection

import pytest
from proton import SSLDomain, symbol

from operations.security.broker import PASSWORD
from operations.security.issuers import from_now
from protocols.amqp_1_0.administration.checks import UNAUTHORIZED, assert_works, ending, refusal
from protocols.amqp_1_0.administration.wire import AMQP_HEADER, CHALLENGE, INIT, OUTCOME, RESPONSE, SASL_HEADER, Sasl, WebSocket, read
from protocols.amqp_1_0.peer import Management
from support import java, provided
from support.waiting import TIMEOUT, until

SCRAM = ["SCRAM-SHA-256", "SCRAM-SHA-1"]


def tls(authority, pair=None):
    domain = SSLDomain(SSLDomain.MODE_CLIENT)
    domain.set_trusted_ca_db(str(authority.file))
    domain.set_peer_authentication(SSLDomain.VERIFY_PEER)
    if pair:
        domain.set_credentials(str(pair.certificate), str(pair.key), None)
    return domain


def test_a_password_over_tls(secured, log_in, authority, name):
    secured.add_user(name)
    assert_works(log_in(secured.tls_port, name, tls=tls(authority)), "x" * 500_000)
    secured.logged(audit="login", user=name, mechanism="PLAIN", tls=True)
    assert refusal(log_in, secured.tls_port, name, "wrong", tls=tls(authority)) == ("transport", UNAUTHORIZED)
    secured.logged("wrong password", audit="refusal", user=name)


@pytest.mark.parametrize("mechanisms", ["EXTERNAL", None], ids=["with SASL", "without SASL"])
def test_a_certificate_names_the_user(secured, log_in, authority, name, mechanisms):
    options = {"mechanisms": mechanisms, "tls": tls(authority, authority.issue(f"CN={name}"))}
    refusal(log_in, secured.tls_port, **options)
    secured.add_user(name)
    assert_works(log_in(secured.tls_port, **options))
    assert secured.connection_of(name).items() >= {"ssl": True, "auth_mechanism": "EXTERNAL"}.items()


def test_sasl_may_be_skipped_only_where_anonymous_is_offered(secured, start, log_in):
    with secured.socket() as socket:
        socket.send(AMQP_HEADER)
        assert read(socket, 8) == SASL_HEADER
    node = start(authentication={"required": False})
    for mechanisms in (None, "ANONYMOUS", "PLAIN"):
        assert_works(log_in(node.port, "anybody", mechanisms=mechanisms))


def test_anonymous_stands_for_the_default_login_of_a_default_broker(make_node, secured, log_in):
    node, chosen = make_node().start(), make_node("authentication: {mechanisms: [PLAIN]}").start()
    assert_works(log_in(node.port, mechanisms="ANONYMOUS"))
    page = WebSocket(create_connection(("127.0.0.1", int(node.http.rsplit(":", 1)[1])), TIMEOUT))
    for stream in [page, secured.socket(), create_connection(("127.0.0.1", chosen.port), TIMEOUT)]:
        assert "ANONYMOUS" not in Sasl(stream).offered
    node.put("/api/users/guest", {"password": "changed"})
    assert refusal(log_in, node.port, mechanisms="ANONYMOUS") == ("transport", UNAUTHORIZED)


def scram(node, bits, password, user=b"admin"):
    """The fields of the outcome, and the server's last message that RFC 5802 requires."""
    digest, first = f"sha{bits}", b"n=%s,r=abcdefgh" % user
    sasl = Sasl(node.socket()).send(INIT, symbol(f"SCRAM-SHA-{bits}"), b"n,," + first)
    [challenge] = sasl.expect(CHALLENGE)
    nonce, salt, rounds = (part[2:] for part in challenge.split(b","))
    salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(salt), int(rounds))
    client_key, server_key = (hmac.digest(salted, label, digest) for label in (b"Client Key", b"Server Key"))
    final = b"c=biws,r=" + nonce
    transcript = b",".join([first, challenge, final])
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), transcript, digest)
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(client_key, signature, strict=True)))
    return sasl.send(RESPONSE, final + b",p=" + proof).expect(OUTCOME), b"v=" + base64.b64encode(hmac.digest(server_key, transcript, digest))


def test_scram_works_with_an_imported_password_and_during_its_overlap(start):
    old, new = (start(authentication={"mechanisms": ["SCRAM-SHA-512", *SCRAM]}) for _ in range(2))
    [user] = [it for it in old.admin("GET", "definitions")["users"] if it["name"] == "admin"]
    new.admin("POST", "definitions", users=[user | {"name": "copy"}])
    for change in ({}, {"password": "next", "previous_password_seconds": 3600}):
        new.admin("PUT", "users", "copy", tags="", **change)
        for bits in (1, 256, 512):
            outcome, expected = scram(new, bits, PASSWORD, user=b"copy")
            assert outcome == [0, expected]


def test_the_outcome_of_scram_has_the_servers_proof(start):
    node = start(authentication={"mechanisms": ["SCRAM-SHA-512", *SCRAM]})
    for bits in (1, 256, 512):
        outcome, expected = scram(node, bits, PASSWORD)
        assert outcome == [0, expected]
        assert scram(node, bits, "wrong")[0] == [1]


def test_scram_is_withheld_while_some_credentials_need_plain(start, log_in, issuer):
    node = start()
    assert Sasl(node.socket()).offered == [*SCRAM, "PLAIN"]
    imported = base64.b64encode(b"salt" + hashlib.sha256(b"salt" + PASSWORD.encode()).digest()).decode()
    node.admin("PUT", "users", "imported", password_hash=imported, tags="")
    node.permit("imported")
    assert Sasl(node.socket()).offered == ["PLAIN"]
    log_in(node.port, "imported")
    assert Sasl(node.socket()).offered == [*SCRAM, "PLAIN"]
    node.settings["token_issuers"] = [issuer.entry()]
    node.reload()
    until(lambda: Sasl(node.socket()).offered == ["PLAIN"], "the reload")


def test_a_remote_client_without_tls_cannot_send_a_password(start, issuer):
    sasl = Sasl(start(listeners={"proxy_protocol": True}, token_issuers=[issuer.entry()]).socket(source="192.0.2.7"))
    assert sasl.offered == SCRAM
    assert sasl.send(INIT, symbol("PLAIN"), f"\0admin\0{PASSWORD}".encode()).expect(OUTCOME) == [1]


@pytest.mark.parametrize(("response", "code"), [(f"\0admin\0{PASSWORD}", 0), ("", 1)], ids=["answered", "empty again"])
def test_a_missing_initial_response_is_requested_once(secured, response, code):
    sasl = Sasl(secured.socket()).send(INIT, symbol("PLAIN"))
    assert sasl.expect(CHALLENGE) == [b""]
    assert sasl.send(RESPONSE, response.encode()).expect(OUTCOME) == [code]


def test_jms_logs_in_with_scram_over_every_transport(start):
    node = start()
    ports = {"amqp": node.port, "amqps": node.tls_port, "amqpws": node.http_port, "amqpwss": node.https_port}
    urls = [f"{scheme}://localhost:{port}?jms.username=admin&jms.password={PASSWORD}&transport.trustAll=true" for scheme, port in ports.items()]
    subprocess.run(java.command(f"{provided('AMQP_1_0_JAVA')}/*", Path(__file__).with_name("RoundTrip.java"), *urls), check=True, timeout=TIMEOUT)
    assert [line["tls"] for line in node.lines(audit="login", mechanism="SCRAM-SHA-256")] == [False, True, False, True]


def test_a_connection_ends_with_its_token_unless_it_is_renewed(secured, log_in, issuer):
    token = issuer.token(exp=from_now(4))
    renewed, expiring = (log_in(secured.port, password=token) for _ in range(2))
    assert Management(renewed)("PUT", "/auth/tokens", issuer.token().encode())[0] == 204
    assert ending(expiring) == ("connection", UNAUTHORIZED)
    assert_works(renewed)
    assert refusal(log_in, secured.port, password=token) == ("transport", UNAUTHORIZED)


def test_only_a_valid_token_of_the_same_user_replaces_the_scopes(secured, log_in, issuer, name):
    peer = log_in(secured.port, password=issuer.token(scope="fairlead.read:*/*"))
    manage = Management(peer)
    for token in (issuer.token(sub="other"), issuer.token(exp=from_now(-600)), PASSWORD):
        assert manage("PUT", "/auth/tokens", token.encode())[0] == 403
        assert manage("PUT", f"/queues/{name}", {})[0] == 403
    assert manage("PUT", "/auth/tokens", issuer.token().encode())[0] == 204
    peer.receiver(f"queue://{name}")
    manage.request("PUT", "/auth/tokens", issuer.token(scope="fairlead.write:*/*").encode())
    assert ending(peer) == ("connection", UNAUTHORIZED)
