"""Bridges that read or copy streams, and the migration of streams."""

import pika
import pytest

from cluster.members import start, together
from cluster.replicas import leader_of
from operations.bridges.migration import api_of, migrate
from operations.bridges.parts import LARGE, SMALL_LIMITS, ClusterNode, Relay, numbers
from support.streams import OFFSET, STREAM, Reader, append
from support.waiting import until


def append_numbers(side, first, count, size=0):
    with side.open() as connection:
        channel = connection.channel()
        append(channel, "log", (f"{number:<{size}}" for number in range(first, first + count - 1)))
        channel.confirm_delivery()
        append(channel, "log", [first + count - 1])


def read(side, offset, last, stream="log"):
    """Pairs of the offset and the number of each message up to `last`."""
    with side.open() as connection:
        reader = Reader(connection, stream, offset, prefetch=1000)
        found = reader.through(last)
        return list(zip(reader.offsets, found, strict=True))


@pytest.mark.parametrize("protocol", [None, "0-9-1", "1.0"])
def test_a_copy_keeps_its_offsets_and_continues_after_a_kill(here, there, protocol):
    source = there if protocol else here
    source.declare("log", arguments=STREAM | {"x-max-length-bytes": 20_500, "x-stream-max-segment-size-bytes": 1})
    append_numbers(source, 0, 20, 1000)
    here.declare("copy", arguments=STREAM)
    here.bridge("b", {"queue": "log", **({"remote": there.remote(protocol=protocol)} if protocol else {})}, {"queue": "copy"}, copy_stream=True)
    here.wait("b", forwarded=20)
    here.kill()
    here.start()
    append_numbers(source, 20, 3, 1000)
    assert read(here, "first", 22, "copy") == [(number, number) for number in range(23)]
    origin = {"queue": "log", **({"remote": there.remote(protocol=protocol)} if protocol else {})}
    here.bridge("c", origin, {"queue": "late", "declare": True}, copy_stream=True)
    assert read(here, "first", 22, "late") == read(source, "first", 22) == [(number, number) for number in range(2, 23)]
    here.api.delete(here.path("c"))
    until(lambda: source.queue("log")["consumers"] == 1, "the deleted bridge to stop")
    append_numbers(source, 23, 25, 1000)
    here.bridge("c", origin, {"queue": "late"}, copy_stream=True)
    until(lambda: "first=23" in here.log(), "the warning about the missed offsets")


def test_a_copy_stops_at_what_it_cannot_copy(broker, there):
    here = broker(limits={"message_size": "64 KiB"})
    for side, name, arguments in [(there, "log", STREAM), (here, "log", STREAM), (there, "plain", None), (here, "plain", None)]:
        side.declare(name, arguments=arguments)
    there.send("log", "0", "x" * 100_000, "2")
    there.send("plain", "kept")
    for name, source, target, error in [
        ("large", "log", "log", "the copy stops at"),
        ("source", "plain", "log", "the source is not a stream"),
        ("target", "log", "plain", "expected a stream"),
    ]:
        here.bridge(name, {"remote": there.remote(), "queue": source}, {"queue": target}, wait=None, copy_stream=True)
        here.wait(name, error=error)
        here.api.delete(here.path(name))
    assert (here.depth("log"), here.depth("plain"), there.bodies("plain", 1)) == (1, 0, ["kept"])
    definition = {"from": {"queue": "log"}, "to": {"exchange": "amq.fanout"}, "copy_stream": True}
    assert "expected a source queue and a local target queue" in here.api.refused(400, "PUT", here.path("bad"), **definition)


def test_an_ordinary_bridge_from_a_local_stream_misses_nothing_while_it_is_gone(here):
    here.declare("log", arguments=STREAM)
    append_numbers(here, 0, 3)
    for total in (3, 6):
        here.bridge("b", {"queue": "log"}, {"queue": "out", "declare": True})
        until(lambda total=total: [it["offset"] for it in here.api.get("queues/%2F/log/offsets")["readers"]] == [total], pause=0.05)
        here.api.delete(here.path("b"))
        until(lambda: here.queue("log")["consumers"] == 0)
        append_numbers(here, total, 3)
    assert here.bodies("out", here.depth("out")) == numbers(6)


def take(side, last):
    """The numbers that a slow consumer of the queue `out` gets, up to `last`."""
    with side.open() as connection:
        return Reader(connection, "out", prefetch=2).through(last)


def check_pacing(here, source, protocol, **pacing):
    """The target's consumer leaves and returns, and then the connection breaks. Each message must arrive once."""
    source.declare("log", arguments=STREAM)
    here.declare("out", arguments={"x-max-length": 20, "x-overflow": "reject-publish"} if "wait_for_room" in pacing else None)
    with Relay(source.port) as relay:
        origin = {"queue": "log", **({"remote": source.remote(relay.port, protocol=protocol)} if protocol else {})}
        with here.open() as connection:
            reader = Reader(connection, "out", prefetch=2)
            here.bridge("b", origin, {"queue": "out"}, **pacing)
            until(lambda: source.api.get("queues/%2F/log").get("consumers"), pause=0.05)
            append_numbers(source, 0, 200)
            assert reader.through(199) == list(range(200))
        here.wait("b", state="idle" if "when" in pacing else "running")
        append_numbers(source, 200, 50)
        assert take(here, 249) == list(range(200, 250))
        relay.cut()
        append_numbers(source, 250, 50)
        assert take(here, 299) == list(range(250, 300))
        here.wait("b", forwarded=300, backlog=None if protocol else 0)


@pytest.mark.parametrize("protocol", ["0-9-1", *(pytest.param(it, marks=pytest.mark.long) for it in (None, "0-10", "1.0"))])
def test_a_bridge_that_follows_consumers_forwards_each_message_of_a_stream_once(here, there, protocol):
    check_pacing(here, there if protocol else here, protocol, when="consumers")


def test_a_bridge_that_waits_for_room_forwards_each_message_of_a_stream_once(here, there):
    check_pacing(here, there, "0-9-1", wait_for_room=True)


@pytest.mark.long
def test_a_bridge_recognises_a_stream_whose_leader_is_on_another_node(here, members):
    nodes = members.started(3, kind=ClusterNode)
    nodes[0].declare("log", arguments=STREAM)
    leader = until(lambda: leader_of(nodes[0], "log"))
    check_pacing(here, next(node for node in nodes if node.name != leader), "0-9-1", when="consumers")


@pytest.mark.parametrize("protocol", [None, *(pytest.param(it, marks=pytest.mark.long) for it in ("0-9-1", "0-10", "1.0"))])
def test_a_bridge_that_wants_nothing_leaves_no_deliveries_of_a_stream_unread(here, there, protocol):
    source = there if protocol else here
    source.declare("log", arguments=STREAM)
    here.declare("out")
    origin = {"queue": "log", **({"remote": there.remote(protocol=protocol)} if protocol else {})}
    with here.open() as connection:
        Reader(connection, "out", prefetch=1, acks=False)
        here.bridge("b", origin, {"queue": "out"}, when="consumers")
        until(lambda: source.queue("log")["consumers"])
        append_numbers(source, 0, 100, 20_000)
        until(lambda: here.depth("out"), "a backlog")
        until(lambda: not source.queue("log")["consumers"], "the bridge to leave while its target has a backlog", pause=0.05)
    assert take(here, 99) == list(range(100))
    append_numbers(source, 100, 50, 20_000)
    until(lambda: not source.queue("log")["consumers"], "the idle bridge to leave", pause=0.05)
    here.wait("b", state="idle", source_consumers=0)
    assert take(here, 149) == list(range(100, 150))
    here.wait("b", forwarded=150, failures=0)


@pytest.mark.long
def test_an_idle_bridge_takes_one_message_to_learn_its_position(here, there):
    there.declare("log", arguments=STREAM)
    here.declare("out")
    with here.open() as connection:
        Reader(connection, "out")
        here.bridge("b", {"queue": "log", "remote": there.remote(protocol="1.0")}, {"queue": "out"}, when="consumers")
        here.wait("b", source_consumers=1)
    here.wait("b", state="idle")
    append_numbers(there, 0, 10)
    here.wait("b", forwarded=1, source_consumers=0, failures=0)
    assert take(here, 9) == list(range(10))


def test_bridges_of_one_name_in_different_virtual_hosts_have_their_own_offsets(here):
    here.declare("log", arguments=STREAM)
    append_numbers(here, 0, 5)
    here.bridge("b", {"queue": "log"}, {"queue": "out", "declare": True})
    here.api.put("vhosts/other")
    here.api.put("permissions/other/guest", configure=".*", read=".*", write=".*")
    here.api.put("bridges/other/b", **{"from": {"queue": "log", "vhost": "/"}, "to": {"queue": "out", "declare": True}})
    until(lambda: [here.api.get(f"bridges/{vhost}/b").get("forwarded") for vhost in ("%2F", "other")] == [5, 5], pause=0.05)
    assert {it["name"] for it in here.api.get("queues/%2F/log/offsets")["readers"]} == {"bridge.b", "bridge.b@other"}


@pytest.mark.parametrize(
    ("protocol", "offset"), [("0-9-1", 1), *(pytest.param(*it, marks=pytest.mark.long) for it in [("0-9-1", 0), ("0-10", 1), ("1.0", 2)])]
)
def test_a_skipped_message_of_a_stream_is_still_reported_after_a_reconnect(broker, there, protocol, offset):
    here = broker(limits=SMALL_LIMITS)
    there.declare("log", arguments=STREAM)
    with Relay(there.port) as relay:
        here.bridge("b", {"queue": "log", "remote": there.remote(relay.port, protocol=protocol)}, {"queue": "out", "declare": True})
        until(lambda: there.queue("log")["consumers"])
        there.send("log", *numbers(2)[:offset], LARGE, *numbers(2)[offset:])
        here.wait("b", forwarded=2, held=1, error=f"skipped at offset {offset}")
        relay.cut()
        there.send("log", "2")
        here.wait("b", forwarded=3, held=1, error=f"skipped at offset {offset}")
    assert here.bodies("out", 3) == numbers(3)


def test_a_queue_that_begins_with_a_held_message_is_not_taken_for_a_stream(broker, there):
    here = broker(limits=SMALL_LIMITS)
    there.declare("q", arguments={"x-queue-type": "quorum"})
    there.send("q", LARGE, "0")
    here.bridge("b", {"queue": "q", "remote": there.remote(protocol="0-9-1")}, {"queue": "out", "declare": True}, prefetch=1)
    here.wait("b", forwarded=1, held=1, failures=0, error="stays unacknowledged")


def shovel(here, arguments, delete_after="never"):
    ends = {"src-uri": "amqp://", "dest-uri": "amqp://", "src-queue": "log", "dest-queue": "out"}
    here.api.put("parameters/shovel/%2F/b", value=ends | {"src-consumer-args": arguments, "src-delete-after": delete_after})


@pytest.mark.parametrize(("start_at", "first"), [("first", 0), ("next", 5)])
def test_a_shovel_with_consumer_arguments_continues_in_a_local_stream_after_a_pause(here, start_at, first):
    here.declare("log", arguments=STREAM)
    append_numbers(here, 0, 5)
    shovel(here, {OFFSET: start_at})
    until(lambda: here.queue("log")["consumers"])
    here.wait("b", forwarded=5 - first)
    here.ctl("bridges", "pause", "b")
    until(lambda: not here.queue("log")["consumers"])
    append_numbers(here, 5, 5)
    here.ctl("bridges", "resume", "b")
    assert take(here, 9) == list(range(first, 10))


@pytest.mark.long
def test_a_shovel_with_a_filter_finishes_although_it_forwards_less_than_its_lag(here):
    here.declare("log", arguments=STREAM)
    for value in "aba":
        here.send("log", value, properties=pika.BasicProperties(headers={"x-stream-filter-value": value}))
    shovel(here, {"x-stream-filter": "b"}, "queue-length")
    until(lambda: here.api.request("GET", "parameters/shovel/%2F/b")[0] == 404, "the shovel to finish", pause=0.05)
    assert here.bodies("out", here.depth("out")) == ["b"]


def check_moved_messages(here, source, protocol, kind):
    """All messages have the same offset, as if they came from different streams."""
    source.declare(kind, arguments={"x-queue-type": kind})
    source.send(kind, *numbers(50), properties=pika.BasicProperties(headers={OFFSET: 7}))
    here.declare("out")
    here.bridge(kind, {"queue": kind, "remote": source.remote(protocol=protocol)}, {"queue": "out"}, wait="idle", when="consumers")
    assert take(here, 49) == list(range(50))
    here.wait(kind, forwarded=50, failures=0, backlog=0, source_consumers=0)


def test_a_queue_whose_messages_have_offsets_is_not_taken_for_a_stream(here, there):
    check_moved_messages(here, there, "0-9-1", "classic")


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_a_bridge_tells_the_streams_of_rabbitmq_from_its_queues(here, rabbit, protocol):
    try:
        for kind in ("classic", "quorum"):
            check_moved_messages(here, rabbit, protocol, kind)
        check_pacing(here, rabbit, protocol, when="consumers")
    finally:
        rabbit.api.request("DELETE", "queues/%2F/log")


def test_each_run_of_a_once_bridge_forwards_what_a_local_stream_has_gained(here):
    here.declare("log", arguments=STREAM)
    append_numbers(here, 0, 300)
    here.bridge("b", {"queue": "log"}, {"queue": "out", "declare": True}, wait="finished", when="once", prefetch=100)
    append_numbers(here, 300, 10)
    here.ctl("bridges", "restart", "b")
    assert take(here, 309) == list(range(310))
    here.wait("b", state="finished")


@pytest.mark.parametrize("declare", [True, False])
def test_a_copy_begins_again_after_its_target_is_deleted(here, declare):
    for name in ("log", "copy"):
        here.declare(name, arguments=STREAM)
    append_numbers(here, 0, 10)
    here.bridge("b", {"queue": "log"}, {"queue": "copy", "declare": declare}, copy_stream=True)
    here.wait("b", forwarded=10)
    here.api.delete("queues/%2F/copy")
    if not declare:
        here.declare("copy", arguments=STREAM)
    here.wait("b", forwarded=20)
    append_numbers(here, 10, 10)
    here.wait("b", forwarded=30, state="running")
    assert read(here, "first", 19, "copy") == [(number, number) for number in range(20)]


@pytest.mark.parametrize(("count", "error"), [(15, "has another message"), pytest.param(5, "delivers no message", marks=pytest.mark.long)])
def test_a_copy_stops_at_a_source_with_another_history(here, there, count, error):
    for side, first, length in [(there, 0, 10), (here, 100, count)]:
        side.declare("log", arguments=STREAM)
        append_numbers(side, first, length)

    def copy_from(side, protocol):
        origin = {"queue": "log", "remote": side.remote(protocol=protocol)}
        here.bridge("b", origin, {"queue": "copy", "declare": True}, wait=None, copy_stream=True)

    copy_from(there, "0-9-1")
    here.wait("b", forwarded=10)
    copy_from(here, "0-9-1")
    here.wait("b", state="retrying", error=f"{error} at offset 9")
    copy_from(there, "1.0")
    append_numbers(there, 10, 1)
    assert read(here, "first", 10, "copy") == [(number, number) for number in range(11)]


@pytest.mark.long
def test_an_ordinary_bridge_stops_at_a_stream_with_another_history(here, there):
    for side in (here, there):
        side.declare("log", arguments=STREAM)
    append_numbers(here, 100, 15)
    with Relay(there.port) as relay:
        here.bridge("b", {"queue": "log", "remote": there.remote(relay.port)}, {"queue": "out", "declare": True})
        until(lambda: there.queue("log")["consumers"])
        append_numbers(there, 0, 10)
        here.wait("b", forwarded=10, backlog=None)
        relay.destination = here.port
        relay.cut()
        here.wait("b", forwarded=10, error="has another message at offset 9")


def check_migration(here, old, count):
    """Kills the new broker during the copy. Every message must get the offset that it has on the old broker."""
    old.declare("log", arguments=STREAM | {"x-stream-max-segment-size-bytes": 1_000_000})
    append_numbers(old, 0, count, 500)
    here.api.post("definitions", **old.api.get("definitions"))
    assert "keeps its offsets only if" in migrate(here, "--from", old.url(), *api_of(old))
    until(lambda: here.queue("log")["next_offset"] > 0)
    here.kill()
    append_numbers(old, count, 100, 500)
    together(*start(here)) if isinstance(here, ClusterNode) else here.start()
    assert "the migration is finished" in migrate(here, "--finish", *api_of(old))
    original = read(old, "first", count + 99)
    assert read(here, "first", count + 99) == original
    stopped_at = original[count // 2][0]
    assert read(here, stopped_at + 1, count + 99)[0] == original[count // 2 + 1]


def test_a_migration_copies_a_stream(here, there):
    check_migration(here, there, 5000)


@pytest.mark.long
def test_a_migration_copies_a_stream_of_rabbitmq(here, rabbit):
    check_migration(here, rabbit, 100_000)


@pytest.mark.long
def test_a_migration_copies_a_stream_into_a_cluster(members, there):
    check_migration(members.started(3, kind=ClusterNode)[0], there, 50_000)
