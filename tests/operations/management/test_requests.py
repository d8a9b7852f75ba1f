"""What one request or one client can take from the broker: memory, file descriptors, and the connection itself."""

import http.client
import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from types import SimpleNamespace

import pika
import pytest
from pika import spec

from support.client import Client
from support.raw import Raw, encode_frame
from support.waiting import TIMEOUT, until

MIB = 1 << 20


def limited(make_node, limit):
    """A broker under a limit of `ulimit`. Its threads have stacks, which count as data, so their number is fixed."""
    return make_node("journal: {segment_size: 8 MiB}\n", ["sh", "-c", f'ulimit {limit} && TOKIO_WORKER_THREADS=2 exec "$@"', "sh"]).start()


def memory(node, name):
    return int(re.search(name + r":\s+(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10


def connect(node):
    return closing(http.client.HTTPConnection(node.http.removeprefix("http://"), timeout=TIMEOUT))


def filled(before, item, after, size):
    return before + item * ((size - len(before) - len(after)) // len(item)) + after


def numbered(size):
    return b'{"queues":[' + b",".join(b'{"name":"%x"}' % number for number in range(size // 19)) + b"]}"


SHAPES = {
    "objects": ("PUT", "queues/%2F/a", lambda: filled(b'{"arguments":{"a":[', b'{"a":0},', b"0]}}", MIB)),
    "most objects": ("PUT", "queues/%2F/a", lambda: b'{"arguments":{"a":[' + b'{"a":[0,0,0,0,0,0,0]},' * 1990 + b"0]}}"),
    "payload": ("POST", "exchanges/%2F/amq.direct/publish", lambda: filled(b'{"routing_key":"","payload":"', b"x", b'"}', 12 * MIB)),
    "unknown section": ("POST", "definitions", lambda: filled(b'{"queues":[],"a":[', b'{"a":0},', b"0]}", 16 * MIB)),
    "one large object": ("POST", "definitions", lambda: filled(b'{"queues":[{"a":[', b'{"a":0},', b"0]}]}", 64 * MIB)),
    "brackets": ("POST", "definitions", lambda: filled(b'{"queues":', b"[", b"", 64 * MIB)),
    "queues": ("POST", "definitions/%2F?dry_run=true", lambda: numbered(64 * MIB)),
    "fewer queues": ("POST", "definitions/%2F?dry_run=true", lambda: numbered(2 * MIB)),
}


@pytest.mark.parametrize("shape", [name if name in ("objects", "most objects") else pytest.param(name, marks=pytest.mark.long) for name in SHAPES])
def test_16_requests_of_the_worst_shape_fit_into_256_mib(make_node, shape, capsys):
    node, (method, path, body) = limited(make_node, "-d 262144"), SHAPES[shape]
    api, body = Client(node), body()

    def send(_):
        with connect(node) as connection:
            # A refusal may come before the whole body is sent.
            with suppress(ConnectionError):
                connection.request(method, f"/api/{path}", body, api.login)
            return connection.getresponse().status

    with ThreadPoolExecutor(16) as pool:
        statuses = list(pool.map(send, range(16)))
    with capsys.disabled():
        print(f"\nmeasured: {shape}: statuses {sorted(set(statuses))}, peak {memory(node, 'VmHWM') // MIB} MiB")
    assert set(statuses) <= {200, 201, 204, 400, 503}
    assert api.get("overview")["product_name"] == "Fairlead"


@pytest.mark.long
@pytest.mark.memory_limit(None, reason="the import of 200,000 objects needs more than the third of the default limit that requests may use")
def test_a_large_import_needs_little_more_memory_than_its_result(node, api, capsys):
    names = [f"orders.region-{number}" for number in range(100_000)]
    queues = [{"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": {"x-queue-type": "classic"}} for name in names]
    binding = {"vhost": "/", "source": "amq.direct", "destination_type": "queue", "arguments": {}}
    bindings = [binding | {"destination": name, "routing_key": name} for name in names]
    with connect(node) as connection:
        connection.timeout = 600
        connection.request("POST", "/api/definitions", json.dumps({"queues": queues, "bindings": bindings}), api.login)
        assert len(json.loads(connection.getresponse().read())["made"]) == 200_000
    peak, after = memory(node, "VmHWM"), memory(node, "VmRSS")
    with capsys.disabled():
        print(f"\nmeasured: an import of 100,000 queues and bindings peaks at {peak // 10**6} MB, and leaves {after // 10**6} MB")
    assert peak - after < 100 * 10**6


def test_messages_that_are_arriving_have_one_bound_for_all_users(make_node):
    node = limited(make_node, "-d 262144")
    api, senders = Client(node), []

    def send(number):
        """Sends all but the end of a message of 60 MiB."""
        api.add_user(f"user{number}")
        raw = Raw.open(SimpleNamespace(host="127.0.0.1", port=node.port, user=f"user{number}", password="secret", vhost="/"))
        senders.append(raw)
        raw.open_channel()
        raw.send(pika.frame.Method(1, spec.Basic.Publish(routing_key="none")).marshal())
        raw.send(pika.frame.Header(1, 60 * MIB, spec.BasicProperties()).marshal())
        with suppress(ConnectionError):
            for _ in range(600):
                raw.send(encode_frame(spec.FRAME_BODY, 1, bytes(100_000)))

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(send, range(6)))
    until(lambda: node.log().count("incomplete messages of all connections") >= 5)
    channel = node.channel()
    channel.basic_publish("", "none", b"small")
    with pytest.raises(pika.exceptions.AMQPError, match="67108864"):
        channel.basic_publish("", "none", bytes(64 * MIB + 1))
    for raw in senders:
        raw.close()


def test_a_probe_gets_the_file_descriptor_of_an_idle_client(make_node):
    node = limited(make_node, "-n 400")
    with ExitStack() as held:
        with pytest.raises(pika.exceptions.AMQPConnectionError):
            for _ in range(400):
                node.connect()
        for path in ["/api/overview"] * 100 + ["/health/live"]:
            connection = held.enter_context(connect(node))
            connection.request("GET", path)
            with connection.getresponse() as answer:
                assert (answer.status, bool(answer.read())) == (200, True)


@pytest.mark.parametrize("body", [b"{}", b"{", b" " * 17 * MIB], ids=["late", "never", "large"])
def test_a_refused_request_leaves_its_connection_usable_or_says_that_it_closes(node, body):
    with connect(node) as connection:
        connection.putrequest("PUT", "/api/queues/%2F/x")
        connection.putheader("Content-Length", max(len(body), 2))
        connection.endheaders()
        # The broker has seen the head when it has logged the refusal.
        until(lambda: "access refused" in node.log())
        with suppress(ConnectionError):
            connection.send(body)
        with connection.getresponse() as answer:
            assert answer.status == 401 and answer.read()
            assert body == b"{}" or answer.getheader("Connection") == "close"
        connection.request("GET", "/api/overview")
        assert connection.getresponse().status == 200


def test_a_route_without_a_dry_run_refuses_one(api):
    assert "dry_run" in api.refused(400, "PUT", "queues/%2F/q?dry_run=true", durable=True)
    assert api.get("queues") == []
