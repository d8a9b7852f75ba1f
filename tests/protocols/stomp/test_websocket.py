"""STOMP over WebSocket on the HTTP port."""

import mmap
import socket
from pathlib import Path

import pytest

from protocols.stomp.wire import BINARY, CLOSE, TEXT, WebSocket, encode

PING, PONG = 0x89, 0x8A


@pytest.fixture
def upgrade(fairlead, dial):
    """Creates clients that have not logged in. It takes the arguments of `WebSocket`."""
    port = int(fairlead.http.rsplit(":", 1)[1])
    return lambda *arguments, **keywords: dial(port, lambda plain: WebSocket(plain, *arguments, **keywords))


@pytest.mark.parametrize("kind", [TEXT, BINARY], ids=["text", "binary"])
@pytest.mark.parametrize(("protocol", "version"), [("v10.stomp", "1.0"), ("v11.stomp", "1.1"), ("v12.stomp", "1.2"), (None, "1.2")])
def test_a_client_connects_with_or_without_a_subprotocol(upgrade, name, protocol, version, kind):
    client = upgrade(protocol, kind)
    assert (client.socket.status, client.socket.protocol) == (101, protocol)
    client.log_in(version).check(name)


def test_a_known_subprotocol_is_chosen_from_a_list(upgrade):
    assert upgrade("chat, v12.stomp, v11.stomp, v10.stomp").socket.protocol == "v12.stomp"


@pytest.mark.parametrize("protocol", ["v12.stomp", None])
def test_a_page_from_another_origin_is_refused(upgrade, protocol):
    assert upgrade(protocol, headers={"Origin": "https://other.example"}).socket.status == 403


def test_each_frame_is_one_message_which_is_text_if_it_is_valid_utf_8(upgrade, queue):
    """The large bodies span several of the broker's buffers, and one is invalid only at its end."""
    large = "€".encode() * 70_000
    kinds = {b"one": TEXT, b"\xff\0": BINARY, b"": TEXT, large: TEXT, large + b"\xc3": BINARY, "zwölf".encode(): TEXT}
    client = upgrade("v12.stomp", BINARY).log_in().send(queue, *kinds).subscribe(queue)
    assert client.bodies(len(kinds)) == list(kinds)
    messages = [(kind, *payload.split(b"\n\n", 1)) for kind, payload in client.socket.received]
    assert [(kind, rest.rstrip(b"\n")) for kind, head, rest in messages if head.startswith(b"MESSAGE\n")] == [
        (kind, body + b"\0") for body, kind in kinds.items()
    ]
    assert {(kind, rest.rstrip(b"\n")) for kind, head, rest in messages if not head.startswith(b"MESSAGE\n")} == {(TEXT, b"\0")}


def resident_bytes(node):
    return int(Path(f"/proc/{node.process.pid}/statm").read_text().split()[1]) * mmap.PAGESIZE


@pytest.mark.extended
def test_stalled_subscribers_share_a_large_message(make_node, dial):
    node, body = make_node().start(), bytes(8 << 20)
    port = int(node.http.rsplit(":", 1)[1])
    subscribers = [dial(port, lambda plain: WebSocket(plain, "v12.stomp")).log_in().subscribe("/topic/large") for _ in range(8)]
    before = resident_bytes(node)
    dial(node.port).log_in().send("/topic/large", body)
    for subscriber in subscribers:
        assert subscriber.socket.socket.recv(1, socket.MSG_PEEK) == bytes([TEXT])
    assert resident_bytes(node) - before < len(subscribers) * len(body) // 2
    # The pong must not interrupt the frame that has begun.
    reader = subscribers[0]
    reader.socket.sendall(b"ping", first_byte=PING)
    assert reader.bodies(1) == [body]
    reader.fill()
    assert reader.socket.received[-1] == (PONG, b"ping")


def test_the_frames_of_a_client_need_not_align_with_its_messages(upgrade, queue):
    client, frame = upgrade("v12.stomp").log_in().subscribe(queue), encode("SEND", {"destination": queue}, "€".encode())
    client.write(frame * 2 + frame[:9]).write(frame[9:]).write(b"\n")
    # These two fragments of one text message divide a character.
    client.socket.sendall(frame[:-2], first_byte=TEXT & 0x0F)
    client.socket.sendall(frame[-2:], first_byte=0x80)
    assert client.bodies(4) == ["€".encode()] * 4


def test_a_heartbeat_is_a_text_message(upgrade):
    client = upgrade("v12.stomp").log_in(headers={"heart-beat": "0,1000"})
    client.fill()
    assert client.socket.received[-1] == (TEXT, b"\n")


def test_an_error_arrives_before_the_websocket_closes(upgrade):
    client = upgrade("v12.stomp").log_in()
    client.post("SEND", {"destination": "/nowhere/x"}).error("/nowhere/x")
    assert [kind for kind, _ in client.socket.received] == [TEXT, TEXT, CLOSE]
