"""What qpid-stat shows is exact."""

from support.publishing import publish
from support.waiting import pump_until


def row(rows, name, at=0):
    found = [row for row in rows if len(row) > at and row[at] == name]
    assert found, f"{name} is not in {rows}"
    return found[0]


def test_queues(node, config, stat):
    config("add", "queue", "q")
    publish(node.channel(), "q", *[b"0123456789"] * 3)
    method, _, body = node.channel(confirms=False).basic_get("q", auto_ack=True)
    assert (method.message_count, body) == (2, b"0123456789")
    # Name; messages: now, in, out; bytes; consumers and bindings.
    shown = row(stat("-q"), "q")
    assert shown[1:4] == ["2", "3", "1"]
    assert shown[-2:] == ["0", "1"]
    details = stat("-q", "q")
    assert row(details, "queue-depth")[1] == "2"
    assert row(details, "total-enqueues")[1] == "3"
    assert row(details, "acquires")[1] == "1"


def test_exchanges(node, config, stat):
    config("add", "queue", "q")
    config("bind", "amq.direct", "q", "k")
    publish(node.channel(), "k", *[b"0123456789"] * 4, exchange="amq.direct")
    publish(node.channel(), "nowhere", b"0123456789", exchange="amq.direct")
    shown = row(stat("-e"), "amq.direct")
    assert shown[1:7] == ["direct", "Y", "1", "5", "4", "1"]


def test_the_broker(node, config, stat):
    before = {row[0]: row[1] for row in stat("-g") if len(row) > 1}
    config("add", "queue", "q")
    publish(node.channel(), "q", *[b"x"] * 2)
    publish(node.channel(), "none", b"x")
    after = {row[0]: row[1] for row in stat("-g") if len(row) > 1}
    for name, more in [("discards-no-route", 1), ("queue-depth", 2)]:
        assert int(after[name]) - int(before[name]) == more, name


def test_connections_and_subscriptions(node, config, stat):
    config("add", "queue", "q")
    channel = node.channel()
    received = []
    channel.basic_consume("q", lambda *each: received.append(each), auto_ack=True, consumer_tag="mine")
    publish(node.channel(), "q", *[b"x"] * 3)
    pump_until(channel.connection, lambda: len(received) == 3, "three deliveries")
    address = channel.connection._impl._transport._sock.getsockname()
    client = f"127.0.0.1:{node.port}-{address[0]}:{address[1]}"
    assert any("PLAIN" in row and client in row[0] for row in stat("-c"))
    shown = [row for row in stat("-u") if "q" in row]
    assert len(shown) == 1 and "mine" in shown[0] and shown[0][-2] == "3"
    channel.basic_cancel("mine")
    assert not [row for row in stat("-u") if "mine" in row]


def test_memory_and_acl_are_answered(stat):
    assert any("malloc_uordblks" in row for row in stat("-m"))
    assert "ACL Policy Module is not installed".split() in stat("--acl")
