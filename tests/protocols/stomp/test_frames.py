"""Versions, escapes, receipts, heartbeats and errors."""

import pytest

from protocols.stomp.wire import VERSIONS, encode
from support.client import Client
from support.steps import get_bodies, get_one
from support.waiting import until


@pytest.mark.parametrize(("offer", "chosen"), [("1.0", "1.0"), ("1.1", "1.1"), ("1.0,1.1", "1.1"), ("1.2,1.0", "1.2"), ("1.1,1.2,9.9", "1.2")])
def test_the_highest_common_version_is_chosen(connect, name, offer, chosen):
    client = connect(offer)
    assert client.version == chosen
    assert client.connected["session"] and client.connected["server"]
    client.check(name)


def test_stomp_is_another_name_for_connect(connect, name):
    connect(command="STOMP").check(name)


@pytest.mark.parametrize(
    ("headers", "cause"), [({"accept-version": "9.9"}, "version"), ({"passcode": "wrong"}, "login|password")], ids=["version", "password"]
)
def test_connect_is_refused(unopened, headers, cause):
    unopened().greet(headers=headers).error(cause)


def test_host_selects_a_virtual_host(broker, connect, name, queue):
    api = Client(broker)
    api.put(f"vhosts/{name}")
    api.put(f"permissions/{name}/guest", configure=".*", write=".*", read=".*")
    connect(headers={"host": name}).send(queue, b"one")
    assert [api.request("GET", f"queues/{vhost}/{name}")[0] for vhost in (name, "%2F")] == [200, 404]


@pytest.mark.fairlead_only("RabbitMQ refuses a host that is not a virtual host")
def test_an_unknown_host_selects_the_default_virtual_host(connect, channel, name, queue):
    connect(headers={"host": "broker.example"}).send(queue, b"one")
    assert get_one(channel, name).body == b"one"


@pytest.mark.parametrize(
    ("version", "wire", "key", "value"),
    [
        ("1.1", rb"a\cb:c\cd\ne\\n", "a:b", "c:d\ne\\n"),
        ("1.2", rb"a\cb:c\cd\ne\\n\rf", "a:b", "c:d\ne\\n\rf"),
        ("1.2", "größe: 5 € ".encode(), "größe", " 5 € "),
        ("1.2", b"empty:", "empty", ""),
        ("1.0", b"plain:text", "plain", "text"),
    ],
    ids=["1.1", "1.2", "spaces and UTF-8", "empty", "1.0"],
)
def test_headers_have_the_escapes_of_their_version(connect, channel, name, queue, version, wire, key, value):
    channel.queue_declare(name, durable=True)
    client = connect(version).write(b"SEND\ndestination:%s\n%s\n\n\0" % (queue.encode(), wire) * 2)
    assert get_one(channel, name).properties.headers[key] == value
    assert wire in client.subscribe(queue).message().wire.split(b"\n")


@pytest.mark.fairlead_only("RabbitMQ applies the escapes of version 1.2 to all versions")
def test_version_1_0_has_no_escapes(connect, queue):
    old, new, path = connect("1.0"), connect("1.2"), r"c:\new\cat"
    old.send(queue, b"", headers={"path": path})
    assert new.subscribe(queue).message().headers["path"] == path
    old.subscribe(f"{queue}-old")
    new.send(f"{queue}-old", b"one", headers={"path": path, "lines": "a\nforged:b"})
    message = old.message()
    assert (message.headers["path"], message.body) == (path, b"one")
    assert "forged" not in message.headers


def test_the_first_of_a_repeated_header_counts(client, queue):
    client.subscribe(queue).write(f"SEND\ndestination:{queue}\ndestination:/queue/other\nk:first\nk:second\n\n\0".encode())
    assert client.message().headers["k"] == "first"


def test_lines_may_end_with_a_carriage_return(unopened, queue):
    client = unopened().write(b"CONNECT\r\naccept-version:1.2\r\nhost:/\r\nlogin:guest\r\npasscode:guest\r\n\r\n\0")
    client.version = client.expect("CONNECTED").headers["version"]
    message = client.subscribe(queue).write(f"\r\n\nSEND\r\ndestination:{queue}\r\nk:v\r\n\r\none\r\n\0\r\n".encode()).message()
    assert (message.headers["k"], message.body) == ("v", b"one\r\n")


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(
    ("body", "headers"),
    [(b"", {}), (b"a\n\nb", {"content-length": None}), (bytes(range(256)) * 4000, {}), (b"x" * 1_000_000, {"content-length": None})],
    ids=["empty", "up to the null byte", "large and binary", "large without a length"],
)
def test_a_body_arrives_unchanged(connect, queue, version, body, headers):
    message = connect(version).send(queue, body, headers=headers).subscribe(queue).message()
    assert message.body == body


def test_frames_may_be_split_anywhere(unopened, queue):
    client = unopened()
    login = encode("CONNECT", {"accept-version": "1.2", "host": "/", "login": "guest", "passcode": "guest"})
    for byte in login + encode("SUBSCRIBE", {"destination": queue, "id": "0"}) + encode("SEND", {"destination": queue}, b"a\0b"):
        client.write(bytes([byte]))
    client.expect("CONNECTED")
    assert client.bodies(1) == [b"a\0b"]


def test_version_1_0_needs_no_subscription_id(connect, channel, name, queue):
    client = connect("1.0").subscribe(queue, {"id": None})
    assert client.send(queue, b"one").bodies(1) == [b"one"]
    client.request("UNSUBSCRIBE", {"destination": queue}).send(queue, b"two")
    assert get_one(channel, name).body == b"two"


def test_receipts_of_sends_to_one_queue_keep_their_order(client, queue):
    client.write(b"".join(encode("SEND", {"destination": queue, "persistent": "true", "receipt": number}) for number in range(60)))
    assert [client.expect("RECEIPT").headers["receipt-id"] for _ in range(60)] == list(map(str, range(60)))


@pytest.mark.fairlead_only("RabbitMQ sends receipts in the order of its confirms")
def test_receipts_of_fast_and_slow_sends_keep_their_order(client, queue):
    """Only the persistent messages wait for the disk, and the unroutable ones wait for nothing."""
    kinds = [{"destination": queue, "persistent": "true"}, {"destination": queue}, {"destination": "/topic/unbound"}]
    client.write(b"".join(encode("SEND", {**kinds[number % 3], "receipt": number}) for number in range(60)))
    assert [client.expect("RECEIPT").headers["receipt-id"] for _ in range(60)] == list(map(str, range(60)))


@pytest.mark.fairlead_only("RabbitMQ drops the outstanding receipts at DISCONNECT")
def test_receipts_of_other_frames_wait_for_those_of_earlier_sends(client, queue):
    send = ("SEND", {"destination": queue, "persistent": "true"})
    frames = [send, ("BEGIN", {"transaction": "t"}), send, ("SUBSCRIBE", {"destination": f"{queue}-b", "id": "0"}), send, ("DISCONNECT", {})]
    client.write(b"".join(encode(command, {**headers, "receipt": number}) for number, (command, headers) in enumerate(frames)))
    assert [client.expect("RECEIPT").headers["receipt-id"] for _ in frames] == list("012345")


def test_disconnect_completes_the_earlier_sends(client, channel, name, queue, product):
    if product == "rabbit":
        # It can answer the DISCONNECT before it has declared the queue.
        channel.queue_declare(name, durable=True)
    bodies = [b"%d" % number for number in range(50)]
    client.write(b"".join(encode("SEND", {"destination": queue}, body) for body in bodies)).request("DISCONNECT")
    assert not client.rest().strip()
    assert get_bodies(channel, name, 50) == bodies


@pytest.mark.parametrize(("offer", "answer"), [(None, "0,0"), ("0,0", "0,0"), ("10,20", "1000,1000"), ("5000,0", "0,5000"), ("0,7000", "7000,0")])
def test_heartbeats_are_negotiated(connect, offer, answer):
    assert connect(headers={"heart-beat": offer}).connected["heart-beat"] == answer


def test_heartbeats_keep_a_connection_open_and_silence_closes_it(connect, name):
    """The silent client connects last, so the others have been idle for longer when it is closed."""
    without, listening, beating, silent = (connect(headers={"heart-beat": offer}) for offer in ("0,0", "0,1000", "1000,0", "1000,0"))
    silent.socket.setblocking(False)

    def is_closed():
        beating.write(b"\n")
        try:
            return silent.rest() is not None
        except BlockingIOError:
            return False

    until(is_closed, "the end of the silent connection", pause=0.1)
    listening.buffer.clear()
    listening.fill()
    assert set(listening.buffer) == set(b"\n")
    for client in (beating, listening, without):
        client.check(name)


ERRORS = {
    "unknown destination": ("SEND", {"destination": "/nowhere/x"}, "/nowhere/x"),
    "unknown source": ("SUBSCRIBE", {"destination": "/nowhere/x", "id": "1"}, "/nowhere/x"),
    "empty queue name": ("SEND", {"destination": "/queue/"}, "destination|name"),
    "send to a temporary queue": ("SEND", {"destination": "/temp-queue/x"}, "temp"),
    "subscribe to a temporary queue": ("SUBSCRIBE", {"destination": "/temp-queue/x", "id": "1"}, "temp"),
    "send without a destination": ("SEND", {}, "destination"),
    "subscribe without a destination": ("SUBSCRIBE", {"id": "1"}, "destination"),
    "message-id": ("SEND", {"destination": "/topic/x", "message-id": "m"}, "message-id"),
    "repeated subscription id": ("SUBSCRIBE", {"destination": "/topic/x", "id": "taken"}, "taken"),
    "unknown subscription id": ("UNSUBSCRIBE", {"id": "missing"}, "missing"),
    "unknown id in ACK": ("ACK", {"id": "missing"}, "missing"),
    "unknown id in NACK": ("NACK", {"id": "missing"}, "missing"),
    "unknown transaction in SEND": ("SEND", {"destination": "/topic/x", "transaction": "missing"}, "missing"),
    "unknown transaction in COMMIT": ("COMMIT", {"transaction": "missing"}, "missing"),
    "unknown transaction in ABORT": ("ABORT", {"transaction": "missing"}, "missing"),
    "begin without a name": ("BEGIN", {}, "transaction"),
    "unknown command": ("FETCH", {}, "FETCH"),
    "another user's id": ("SEND", {"destination": "/topic/x", "user-id": "mallory"}, "mallory"),
}


@pytest.mark.parametrize(("command", "headers", "cause"), ERRORS.values(), ids=ERRORS)
def test_an_error_names_its_cause(client, name, command, headers, cause):
    client.subscribe(f"/topic/{name}", {"id": "taken"}).post(command, headers).error(cause)
