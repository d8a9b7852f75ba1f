"""Crashes, full queues, alarms, and clients that misbehave."""

import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from protocols.stomp.wire import encode
from support.steps import depth
from support.waiting import TIMEOUT, until

PERSISTENT = {"persistent": "true"}
DURABLE = {"durable": "true", "auto-delete": "false"}
SEND = b"SEND\ndestination:/queue/bad\n"


def assert_logged(node, client, cause):
    """Waits for a line with the client's address and the pattern `cause`."""
    address = re.escape(client.address) + r"\b"
    until(lambda: any(re.search(address, line) and re.search(cause, line, re.I) for line in node.log().splitlines()), f"a line with {cause!r}")


def test_receipts_survive_a_kill(start, dial):
    node = start()
    client = dial(node.port).log_in().subscribe("/topic/news", DURABLE).request("UNSUBSCRIBE", {"id": "0"})
    client.send("/topic/news", b"topic", headers=PERSISTENT).send("/queue/q", b"queue", headers={**PERSISTENT, "colour": "red"})
    for name in ("open", "committed"):
        client.request("BEGIN", {"transaction": name}).post("SEND", {"destination": "/queue/q", "transaction": name, **PERSISTENT}, name.encode())
    client.request("COMMIT", {"transaction": "committed"}).send("/queue/q", b"last", headers=PERSISTENT)
    node.restart(signal.SIGKILL)
    client = dial(node.port).log_in().subscribe("/queue/q", {"id": "1"})
    first = client.message()
    assert (first.body, first.headers["colour"], client.bodies(2)) == (b"queue", "red", [b"committed", b"last"])
    assert client.subscribe("/topic/news", DURABLE).bodies(1) == [b"topic"]


@pytest.mark.fairlead_only("RabbitMQ has another text")
def test_the_error_for_a_number_states_its_range(client, name):
    client.post("SEND", {"destination": f"/topic/{name}", "priority": "999", "receipt": "r"})
    assert client.error("from 0 to 255").headers["receipt-id"] == "r"


def test_a_shutdown_is_reported_as_an_error(start, dial):
    node = start(timeouts={"drain": "1 s"})
    client = dial(node.port).log_in().subscribe("/queue/q")
    node.process.terminate()
    client.error("shut")
    client.socket.close()
    assert node.ended() == 0


@pytest.mark.fairlead_only("RabbitMQ does not report a refused message")
@pytest.mark.parametrize("transaction", [None, "t"])
def test_a_full_queue_gives_an_error_and_no_receipt(client, channel, name, transaction):
    queue = f"/amq/queue/{name}"
    channel.queue_declare(name, durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    client.send(queue, b"fits").request("BEGIN", {"transaction": "t"})
    if transaction:
        client.post("SEND", {"destination": queue, "transaction": "t"}, b"refused").post("COMMIT", {"transaction": "t", "receipt": "r"})
    else:
        client.post("SEND", {"destination": queue, "receipt": "r"}, b"refused")
    assert client.error("full|refus|reject|cannot hold").headers["receipt-id"] == "r"
    assert depth(channel, name) == 1


def test_an_alarm_blocks_a_publisher_until_a_subscriber_frees_memory(start, dial):
    node, count = start(memory={"page_out_above": "16 MiB", "stop_publishers_above": "16 MiB", "spill_transient": False}), 400
    publisher = dial(node.port).log_in(headers={"heart-beat": "1000,0"}).send("/queue/q", b"first")
    frames = encode("SEND", {"destination": "/queue/q"}, bytes(100_000)) * count + encode("DISCONNECT", {"receipt": "end"})
    with ThreadPoolExecutor() as threads:
        writing = threads.submit(publisher.write, frames)
        until(lambda: node.connection_of("guest")["state"] == "blocked", "the blocking of the publisher", pause=0.05)
        # The broker cannot read the publisher's heartbeats now, so the publisher must outlast a silent client.
        dial(node.port).log_in(headers={"heart-beat": "1000,0"}).rest()
        assert node.queue("q")["messages"] < count
        assert len(dial(node.port).log_in().subscribe("/queue/q").bodies(count + 1)[-1]) == 100_000
        writing.result(TIMEOUT)
    assert publisher.expect("RECEIPT").headers["receipt-id"] == "end"


BAD_FRAMES = {
    "header without a colon": (SEND + b"nonsense\n\n\0", "colon|header"),
    "unknown escape": (SEND + b"k:a\\tb\n\n\0", "escape"),
    "length that is not a number": (SEND + b"content-length:-1\n\n\0", "content-length"),
    "body longer than its length": (SEND + b"content-length:1\n\nab\0", "content-length|null|NUL"),
    "binary noise": (bytes(range(128, 256)) + b"\n\n\0", "command"),
    "endless command": (b"S" * 100_000, "command|header"),
    "endless header": (SEND + b"k:" + b"v" * 100_000, "header"),
    "too many headers": (SEND + b"k:v\n" * 20_000, "header"),
    "announced body above the limit": (SEND + b"content-length:1048577\n\n", "size|large"),
    "length above 64 bits": (SEND + b"content-length:99999999999999999999999\n\n", "size|large|content-length"),
    "endless body": (SEND + b"\n" + b"x" * 1_300_000, "size|large"),
    "second CONNECT": (encode("CONNECT", {"accept-version": "1.2", "login": "guest", "passcode": "guest"}), "CONNECT"),
}


@pytest.mark.parametrize(("data", "cause"), BAD_FRAMES.values(), ids=BAD_FRAMES)
def test_a_bad_frame_closes_only_its_connection(start, dial, data, cause):
    node = start(limits={"message_size": "1 MiB"})
    bystander, client = dial(node.port).log_in().subscribe("/queue/bad"), dial(node.port).log_in()
    with suppress(ConnectionError):
        client.write(data)
    client.error(cause)
    client.socket.close()
    assert_logged(node, client, cause)
    assert bystander.send("/queue/bad", b"good").bodies(1) == [b"good"]


def test_a_frame_at_the_limits_is_accepted(start, dial):
    client, value = dial(start(limits={"message_size": "1 MiB"}).port).log_in(), "v" * 65_000
    message = client.send("/queue/q", bytes(2**20), headers={"k": value}).subscribe("/queue/q").message()
    assert (message.headers["k"], message.body) == (value, bytes(2**20))


def test_an_oversized_connect_is_refused(start, dial):
    node = start()
    client = dial(node.port).write(b"CONNECT\nlogin:" + b"x" * 20_000)
    assert b"CONNECTED" not in client.rest()
    client.socket.close()
    assert_logged(node, client, "pre_authentication_bytes|large|exceed")
    dial(node.port).log_in().check()


def test_unfinished_frames_time_out_and_publish_nothing(start, dial):
    node = start()
    bystander = dial(node.port).log_in().subscribe("/queue/bad")
    leaving = dial(node.port).log_in().write(SEND + b"\nhalf")
    silent = dial(node.port).log_in(headers={"heart-beat": "1000,0"}).write(SEND + b"content-length:9\n\nhalf")
    leaving.socket.shutdown(socket.SHUT_WR)
    node.settings["timeouts"] = {"handshake": "1 s"}
    node.reload()
    node.logged("reloaded")
    anonymous = dial(node.port).write(b"CONNECT\nlogin:gu")
    for client, cause in ((leaving, "lost"), (anonymous, "handshake"), (silent, "heart-?beat")):
        client.rest()
        client.socket.close()
        assert_logged(node, client, cause)
    assert bystander.send("/queue/bad", b"good").bodies(1) == [b"good"]


def test_a_subscriber_that_never_reads_is_closed_and_its_messages_return(start, dial):
    node, count = start(timeouts={"unread": "1 s"}), 200
    bystander, stalled = dial(node.port).log_in(), dial(node.port).log_in()
    stalled.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    stalled.subscribe("/queue/q", {"ack": "client"})
    bystander.send("/queue/q", *[bytes(100_000)] * count).check()
    assert_logged(node, stalled, "unread")
    until(lambda: node.queue("q")["messages_ready"] == count, "the return of the messages")
    bystander.check()
