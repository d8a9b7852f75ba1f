"""Bridges that copy streams, and the migration of streams."""

import pytest

from cluster.members import start, together
from operations.bridges.parts import ClusterNode, numbers
from operations.bridges.test_migration import api_of, migrate
from support.streams import STREAM, Reader, append
from support.waiting import until


def fill(side, first, count, size=0):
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
    fill(source, 0, 20, 1000)
    here.declare("copy", arguments=STREAM)
    here.bridge("b", {"queue": "log", **({"remote": there.remote(protocol=protocol)} if protocol else {})}, {"queue": "copy"}, copy_stream=True)
    here.wait("b", forwarded=20)
    here.kill()
    here.start()
    fill(source, 20, 3, 1000)
    assert read(here, "first", 22, "copy") == [(number, number) for number in range(23)]
    origin = {"queue": "log", **({"remote": there.remote(protocol=protocol)} if protocol else {})}
    here.bridge("c", origin, {"queue": "late", "declare": True}, copy_stream=True)
    assert read(here, "first", 22, "late") == read(source, "first", 22) == [(number, number) for number in range(2, 23)]
    here.api.delete(here.path("c"))
    fill(source, 23, 25, 1000)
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
    fill(here, 0, 3)
    for total in (3, 6):
        here.bridge("b", {"queue": "log"}, {"queue": "out", "declare": True})
        until(lambda total=total: [it["offset"] for it in here.api.get("queues/%2F/log/offsets")["readers"]] == [total], pause=0.05)
        here.api.delete(here.path("b"))
        until(lambda: here.queue("log")["consumers"] == 0)
        fill(here, total, 3)
    assert here.bodies("out", here.depth("out")) == numbers(6)


def check_migration(here, old, count):
    """Kills the new broker during the copy. Every message must get the offset that it has on the old broker."""
    old.declare("log", arguments=STREAM | {"x-stream-max-segment-size-bytes": 1_000_000})
    fill(old, 0, count, 500)
    here.api.post("definitions", **old.api.get("definitions"))
    assert "keeps its offsets only if" in migrate(here, "--from", old.url(), *api_of(old))
    until(lambda: here.queue("log")["next_offset"] > 0)
    here.kill()
    fill(old, count, 100, 500)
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
