"""The WebSocket binding. test_logins.py also runs JMS over it, with and without TLS."""

import subprocess
from pathlib import Path

import pytest

from operations.security.broker import PASSWORD
from protocols.amqp_1_0.administration.checks import assert_works, refusal
from protocols.amqp_1_0.administration.wire import BINARY, CLOSE, PING, PONG, SASL_HEADER, Sasl, WebSocket, masked
from support.waiting import TIMEOUT

PAGE = {"Origin": "https://page.example"}
REBOUND = {"Origin": "http://page.example:1", "Host": "page.example:1"}
PROXIED = {"X-Forwarded-For": "192.0.2.7"}


def upgrade(node, headers=None, context=None):
    return WebSocket(node.socket(context, port=node.https_port if context else node.http_port), headers)


def test_rhea_uses_the_api_of_browsers(secured):
    program = ["node", "--experimental-websocket", Path(__file__).with_name("round_trip.cjs")]
    output = subprocess.check_output([*program, f"ws://127.0.0.1:{secured.http_port}/ws", "admin", PASSWORD], text=True, timeout=TIMEOUT)
    assert output.split() == ["hello", "1000"]


def test_websockets_do_not_occupy_http_slots(secured, log_in):
    peer = log_in(secured.http_port, wrap=WebSocket)
    others = [upgrade(secured) for _ in range(300)]
    assert {other.status for other in others} == {101}
    assert_works(peer, "x" * 300_000)


def test_fragments_pings_and_the_closing_handshake(secured):
    client = upgrade(secured)
    client.sendall(masked(0x02, SASL_HEADER[:3]) + masked(PING, b"early"))
    assert client.frame() == (PONG, b"early")
    client.sendall(masked(0x00) + masked(0x80, SASL_HEADER[3:]))
    assert client.frame() == (BINARY, SASL_HEADER)
    assert b"PLAIN" in client.frame()[1]
    client.sendall(masked(PING))
    assert client.frame() == (PONG, b"")
    client.sendall(masked(CLOSE))
    assert client.frame() == (CLOSE, (1000).to_bytes(2, "big"))
    assert client.socket.recv(1) == b""


def test_a_huge_message_is_not_buffered(secured):
    client = upgrade(secured)
    client.sendall(masked(BINARY, SASL_HEADER, length=2**62))
    assert client.frame() == (BINARY, SASL_HEADER)


@pytest.mark.parametrize(
    ("frame", "code"),
    [
        pytest.param(masked(0x81, b"text"), 1003, id="text"),
        pytest.param(b"\x82\x01x", 1002, id="unmasked"),
        pytest.param(masked(0xC2), 1002, id="compressed"),
        pytest.param(masked(0x83), 1002, id="unknown opcode"),
        pytest.param(masked(0x80), 1002, id="stray continuation"),
        pytest.param(masked(PING, length=2**40), 1002, id="huge ping"),
    ],
)
def test_an_invalid_frame_closes_the_websocket(secured, frame, code):
    client = Sasl(upgrade(secured)).stream
    client.sendall(frame)
    kind, payload = client.frame()
    assert kind == CLOSE and payload.startswith(code.to_bytes(2, "big") + b"expected")


def test_only_amqp_1_0_is_served(secured):
    client = upgrade(secured)
    client.send(b"AMQP\x00\x00\x09\x01")
    assert client.frame() == (BINARY, SASL_HEADER)
    assert client.frame()[0] == CLOSE


@pytest.mark.parametrize(
    ("headers", "status", "words"),
    [
        ({"Origin": "http://localhost:1"}, 101, ""),
        ({"Sec-WebSocket-Protocol": "chat"}, 400, "expected 'amqp'"),
        ({"Sec-WebSocket-Version": "8"}, 400, "13"),
        (PAGE, 403, "listeners.websocket_origins"),
        ({"Origin": "null"}, 403, "listeners.websocket_origins"),
        ({"Origin": "http://localhost:3000"}, 403, "listeners.websocket_origins"),
        (REBOUND, 403, "listeners.websocket_origins"),
        (PROXIED, 403, "listeners.websocket is all"),
    ],
)
def test_the_default_admits_only_local_programs(secured, headers, status, words):
    client = upgrade(secured, headers)
    assert client.status == status and words in client.reason


def test_foreign_pages_and_proxied_clients_have_no_privileges(start, authority):
    node = start(listeners={"websocket": "all", "websocket_origins": ["*", "http://localhost:3000"]}, tls={"client_authorities": authority.file})
    for headers in (PAGE, REBOUND, PROXIED):
        assert "PLAIN" not in Sasl(upgrade(node, headers)).offered
    assert "PLAIN" in Sasl(upgrade(node, {"Origin": "http://localhost:3000"})).offered
    offered = Sasl(upgrade(node, PAGE, authority.context(authority.issue("CN=admin")))).offered
    assert "PLAIN" in offered and "EXTERNAL" not in offered


def test_settings_that_refuse_websockets(start, authority):
    assert upgrade(start(listeners={"websocket": "none"})).status == 403
    assert upgrade(start(management={"trust_loopback": False})).status == 403
    node = start(listeners={"websocket": "all"}, tls={"client_authorities": authority.file, "require_client_certificate": True})
    assert "tls.require_client_certificate" in upgrade(node, PROXIED, authority.context()).reason
    node.logged("tls.require_client_certificate", audit="refusal")


def test_the_connection_limit_is_shared_with_the_amqp_port(start, log_in):
    node = start(limits={"connections": 1})
    first = log_in(node.port)
    assert refusal(log_in, node.http_port, wrap=WebSocket) == ("connection", "amqp:resource-limit-exceeded")
    first.close()
    assert_works(log_in(node.http_port, wrap=WebSocket))


@pytest.mark.parametrize("listeners", ["{}", "{websocket: all}", "{stomp_websocket: '127.0.0.1:0'}"])
@pytest.mark.parametrize("authentication", ["{}", "{required: false}", "{mechanisms: [PLAIN, ANONYMOUS]}"])
def test_the_log_warns_if_any_page_can_connect_without_credentials(make_node, listeners, authentication):
    node = make_node(f"listeners: {listeners}\nauthentication: {authentication}").start()
    assert ("any web page can use this broker" in node.log()) == ("{}" not in (listeners, authentication))
