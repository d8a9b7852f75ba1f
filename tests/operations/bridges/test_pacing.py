"""Bridges that take only what their target can use, and what that means for their source."""

import pytest

from cluster.members import Members, start, together
from operations.bridges.parts import ClusterNode, numbers
from support.waiting import pump_until, until

LOCAL = {"queue": "q", "declare": True}


def empty_an_auto_delete_queue(here, there, protocol):
    with there.open() as connection:
        connection.channel().queue_declare("jobs", durable=True, auto_delete=True)
    source = {"queue": "jobs", **({"remote": there.remote(protocol=protocol)} if protocol else {})}
    there.send("jobs", *numbers(200))
    here.bridge("b", source, LOCAL, wait="idle", when="consumers")
    with here.open() as connection:
        channel, got = connection.channel(), []
        channel.basic_qos(prefetch_count=200)
        channel.basic_consume("q", lambda *delivery: got.append(delivery[3].decode()))
        pump_until(connection, lambda: len(got) == 200)
        # The consumer is stuck now, so the bridge pauses. Its next inspection shows the rest of these messages.
        there.send("jobs", *numbers(500)[200:])
        until(lambda: here.depth("q") and here.api.get(here.path("b"))["backlog"] == there.depth("jobs"), "the pause")
        here.bridge("b", source, LOCAL, when="always")
        here.wait("b", forwarded=500, failures=0, other_consumers=0)
    assert got == numbers(200)
    assert sorted(here.bodies("q", 500), key=int) == numbers(500)


@pytest.mark.parametrize("protocol", ["0-9-1", "0-10", "1.0", None])
def test_an_auto_delete_source_lasts_while_the_target_has_a_consumer(here, broker, protocol):
    empty_an_auto_delete_queue(here, broker() if protocol else here, protocol)


def lose_the_source(here, there, protocol):
    there.declare("brief")
    there.send("brief", "last")
    here.bridge("brief", {"remote": there.remote(protocol=protocol), "queue": "brief"}, LOCAL, delete_with_source=True)
    assert here.bodies("q", 1) == ["last"]
    there.api.delete("queues/%2F/brief")
    until(lambda: here.api.request("GET", here.path("brief"))[0] == 404, "the deletion of the bridge")


@pytest.mark.parametrize("protocol", ["0-9-1", *(pytest.param(it, marks=pytest.mark.long) for it in ["0-10", "1.0"])])
def test_a_bridge_is_deleted_with_its_source_on_request(here, there, protocol):
    lose_the_source(here, there, protocol)


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_temporary_queues_of_rabbitmq(here, rabbit, protocol):
    rabbit.api.request("DELETE", "queues/%2F/jobs")
    empty_an_auto_delete_queue(here, rabbit, protocol)
    lose_the_source(here, rabbit, protocol)


def fill_a_limited_queue(here, there, arguments):
    old = [number.zfill(3) for number in numbers(100)]
    there.declare("q")
    there.send("q", *old)
    here.declare("q", arguments=arguments)
    here.send("q", *["new"] * 8)
    here.bridge("b", {"remote": there.remote(), "queue": "q"}, LOCAL, wait=None, wait_for_room=True)
    here.wait("b", error="the queue 'q' is full", forwarded=2)
    assert here.bodies("q", 108) == ["new"] * 8 + old
    assert here.wait("b", unconfirmed=0)["error"] is None


@pytest.mark.parametrize("limit", [{"x-max-length": 10}, {"x-max-length-bytes": 31}])
def test_wait_for_room_pushes_nothing_out_of_the_target(here, there, limit):
    fill_a_limited_queue(here, there, limit)


@pytest.mark.long
def test_wait_for_room_in_a_replicated_queue(tmp_path, there):
    (tmp_path / "cluster").mkdir()
    with Members(tmp_path / "cluster") as members:
        nodes = together(*start(*members.planned(3, kind=ClusterNode)))
        fill_a_limited_queue(nodes[0], there, {"x-max-length": 10, "x-queue-type": "quorum"})


@pytest.mark.long
def test_a_withheld_acknowledgement_is_sent_before_the_source_times_out(here, there):
    there.declare("q")
    there.send("q", *numbers(10))
    here.declare("q")
    here.send("q", "taken", "backlog")
    with here.open() as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("q", lambda *_: None)
        here.bridge("b", {"remote": there.remote(), "queue": "q"}, LOCAL, when="consumers")
        here.wait("b", forwarded=1, source_consumers=1, backlog=9)
        here.wait("b", forwarded=2, failures=0)
