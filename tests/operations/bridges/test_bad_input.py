"""Remotes, targets and messages that do not work. The bridge names the cause, and loses nothing."""

import re
import socket
import threading

import pytest

from cluster.members import free_address
from operations.bridges.parts import Relay, numbers
from support.certificates import Authority, files
from support.waiting import until

LOCAL = {"queue": "q", "declare": True}
PROTOCOLS = ["0-9-1", "0-10", "1.0"]


def test_a_remote_that_is_down_is_retried(here, there):
    there.declare("q")
    there.send("q", "waiting")
    there.terminate()
    here.bridge("b", {"remote": there.remote(), "queue": "q"}, LOCAL, wait="retrying")
    here.wait("b", error="Connection refused")
    assert here.ask("/health/ready")["status"] == "ok"
    there.start()
    assert here.bodies("q", 1) == ["waiting"]
    assert here.wait("b", state="running")["error"] is None


def test_the_second_url_is_tried(here, there):
    here.bridge("b", {"remote": {"urls": [f"amqp://{free_address()}", there.url()]}, **LOCAL}, LOCAL)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_wrong_password_is_reported_as_such(here, there, protocol):
    here.bridge("b", {"remote": {"urls": [there.url("guest:wrong")], "protocol": protocol}, "queue": "q"}, LOCAL, wait="retrying")
    here.wait("b", error="the broker refused the login")


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_bytes_of_a_peer_that_does_not_speak_amqp_are_not_shown(here, protocol):
    with socket.create_server(("127.0.0.1", 0)) as server:

        def greet():
            with server.accept()[0] as connection:
                connection.sendall(b"SSH-2.0-private-banner\r\n" * 10)
                while connection.recv(100):
                    pass

        threading.Thread(target=greet, daemon=True).start()
        here.bridge("b", {"remote": here.remote(server.getsockname()[1], protocol=protocol), "queue": "q"}, LOCAL, wait=None)
        until(lambda: f"the peer does not speak AMQP {protocol}" in here.log(), "the error")
    assert "SSH" not in here.log()


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_peer_that_falls_silent_is_noticed(here, there, protocol):
    with Relay(there.port) as relay:
        here.bridge("b", LOCAL, {"remote": there.remote(relay.port, heartbeat_seconds=1, protocol=protocol), **LOCAL})
        relay.silent = True
        here.send("q", "one")
        here.wait("b", state="retrying", error="has been silent for 2 s")
        relay.cut()
        assert there.bodies("q", 1) == ["one"]


@pytest.mark.extended
def test_tls_verifies_the_peer(broker, tmp_path):
    authority, stranger = Authority(tmp_path), Authority(tmp_path, "stranger")
    here = broker(bridges={"files": tmp_path})
    there = broker(tls={"amqp": "127.0.0.1:0", "http": "127.0.0.1:0", **files(authority.server())})
    urls = [f"amqps://guest:guest@localhost:{re.search(r'TLS on TCP/TCP6 port ([0-9]+)', there.log())[1]}"]
    for name, fields, error in [
        ("issuer", {"ca_pem": stranger.file.read_text()}, "UnknownIssuer"),
        ("name", {"ca_pem": authority.file.read_text(), "server_name": "other.example"}, "not valid for name"),
    ]:
        here.bridge(name, {"remote": {"urls": urls, **fields}, **LOCAL}, LOCAL, wait=None)
        assert "TLS handshake failed" in here.wait(name, error=error)["error"]
    for protocol in PROTOCOLS:
        here.bridge("good", {"remote": {"urls": urls, "ca_file": authority.file.name, "protocol": protocol}, **LOCAL}, LOCAL)
        there.send("q", "x" * 100_000)
        assert here.bodies("q", 1) == ["x" * 100_000]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_missing_target_makes_the_bridge_wait(here, there, protocol):
    here.bridge("b", LOCAL, {"remote": there.remote(protocol=protocol), "queue": "q"}, wait=None)
    here.declare("q")
    here.send("q", "before")
    assert "target" in here.wait("b", state="retrying", error="'q'")["error"]
    there.declare("q")
    assert there.bodies("q", 1) == ["before"]
    there.api.delete("queues/%2F/q")
    here.send("q", "after")
    here.wait("b", state="retrying", error="'q'")
    there.declare("q")
    assert there.bodies("q", 1) == ["after"]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_full_target_leaves_the_backlog_at_the_source(here, there, protocol):
    there.declare("q", arguments={"x-max-length": 10, "x-overflow": "reject-publish"})
    here.declare("q")
    here.send("q", *numbers(60))
    here.bridge("b", LOCAL, {"remote": there.remote(protocol=protocol), "queue": "q"}, wait=None, prefetch=20)
    until(lambda: (it := here.api.get("bridges/%2F/b"))["error"] and it["unconfirmed"], "the refusals")
    assert here.depth("q") >= 30
    got = set()
    until(lambda: got.update(there.bodies("q", 1)) or len(got) == 60, "all messages", pause=0)
    here.wait("b", state="running", unconfirmed=0, parked=0)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_message_that_is_too_large_is_parked_and_the_others_pass(here, broker, protocol):
    there = broker(limits={"message_size": "64 KiB"})
    here.declare("q")
    here.send("q", "before", "x" * 100_000, "after")
    here.bridge("b", LOCAL, {"remote": there.remote(protocol=protocol), **LOCAL}, wait=None)
    here.wait("b", parked=1, unconfirmed=0, state="running")
    ((_, properties, body),) = here.receive("bridge.b.parked", 1)
    assert len(body) == 100_000
    assert "size" in str(properties.headers)
    assert set(there.bodies("q", there.depth("q"))) == {"before", "after"}


def test_an_unroutable_message_is_parked_and_an_unroutable_copy_is_dropped(here, there):
    target = {"remote": there.remote(), "exchange": "amq.direct"}
    here.bridge("moves", LOCAL, target)
    here.bridge("copies", {"exchange": "amq.fanout", "keys": [""]}, target)
    here.send("q", "moved")
    here.send("q", "copied", exchange="amq.fanout")
    here.wait("moves", parked=1, forwarded=0)
    here.wait("copies", dropped=1, parked=0)
    assert [(it["name"], it["messages"]) for it in here.api.get("discards")["sources"] if it["reason"] == "bridge"] == [("copies", 1)]
    assert here.bodies("bridge.moves.parked", 1) == ["moved"]


@pytest.mark.parametrize(
    ("definition", "expected"),
    [
        ({"from": LOCAL}, "missing field `to`"),
        ({"from": LOCAL, "to": LOCAL}, "the source is also the target"),
        ({"from": {"qeue": "a"}, "to": LOCAL}, "from.qeue: unknown field"),
        ({"from": {"exchange": "a"}, "to": LOCAL}, "keys is missing"),
        ({"from": {"remote": "nobody", "queue": "a"}, "to": LOCAL}, "bridges.remotes"),
        ({"from": {"remote": {"urls": ["http://localhost"]}, "queue": "a"}, "to": LOCAL}, "HTTP targets are not supported"),
        ({"from": {"queue": "a"}, "to": LOCAL, "prefetch": 1001}, "expected 1 to 1000"),
    ],
)
def test_a_wrong_definition_is_refused(here, definition, expected):
    assert expected in here.api.refused(400, "PUT", "bridges/%2F/b", **definition)
    assert here.api.get("bridges") == []


def test_the_bindings_return_after_the_source_exchange_is_declared_again(here, there):
    there.api.put("exchanges/%2F/x", type="topic")
    here.bridge("b", {"remote": there.remote(), "exchange": "x", "keys": ["k"]}, LOCAL)
    there.api.delete("exchanges/%2F/x")
    here.wait("b", state="retrying", error="'x'")
    there.api.put("exchanges/%2F/x", type="topic")
    until(lambda: there.keys("x") == ["k"], "the binding")


def test_a_migration_from_a_wrong_address_fails_and_moves_nothing(here, there):
    assert "has no migration" in here.ctl("bridges", "migrate", "--finish", code=3)
    assert "import the definitions first" in here.ctl("bridges", "migrate", "--from", there.url(), code=3)
    here.declare("q")
    here.send("q", "stays")
    assert "refused the login" in here.ctl("bridges", "migrate", "--from", there.url("guest:wrong"), code=3)
    assert "it is also the source" in here.ctl("bridges", "migrate", "--from", here.url(), code=3)
    assert "not finished" in here.ctl("bridges", "migrate", "--finish", "--timeout", 1, code=3)
    assert here.depth("q") == 1


@pytest.mark.parametrize("direction", ["pull", "push"])
def test_a_memory_alarm_at_the_target_blocks_the_bridge_and_leaves_the_backlog_at_the_source(here, broker, direction):
    small = broker(memory={"stop_publishers_above": "2 MiB", "spill_transient": False, "page_out_above": "2 MiB"})
    with small.open() as connection:
        connection.channel().queue_declare("q")
    here.declare("q")
    bodies = [number.ljust(100_000) for number in numbers(400)]
    here.send("q", *bodies)
    runner, source, target = (small, {"remote": here.remote()}, {}) if direction == "pull" else (here, {}, {"remote": small.remote()})
    runner.bridge("b", {**source, "queue": "q"}, {**target, "queue": "q"}, wait=None)
    # 16 MiB are 168 of these messages.
    assert runner.wait("b", state="blocked", error="blocks publishers")["unconfirmed"] <= 168
    assert here.queue("q")["messages"] > 300
    assert small.bodies("q", 400) == bodies
    runner.wait("b", state="running", unconfirmed=0)
