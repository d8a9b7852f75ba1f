"""What only AMQP 1.0 remotes have, with a Fairlead or a RabbitMQ as the remote."""

import pika
import pytest

from operations.bridges.parts import numbers
from support.waiting import until

LOCAL = {"queue": "q", "declare": True}


@pytest.fixture(params=["there", pytest.param("rabbit", marks=pytest.mark.long)])
def other(request):
    return request.getfixturevalue(request.param)


def test_addresses_serve_as_the_ends_of_a_route_and_of_a_shovel(broker, other):
    other.declare("a b")
    other.declare("arrived", "amq.direct", "k")
    # These exceed RabbitMQ's first link credit and its frame size.
    bodies = [*numbers(300), "x" * 1_000_000]
    other.send("a b", *bodies, properties=pika.BasicProperties(correlation_id="c", headers={"n": 7}))
    route = {"name": "b", "from": {"remote": "other", "address": "/queues/a%20b"}, "to": LOCAL, "consumer_priority": 3}
    here = broker(bridges={"remotes": {"other": other.remote(protocol=1.0)}, "routes": [route]})
    assert here.wait("b", forwarded=len(bodies))["backlog"] is None
    target = {"dest-protocol": "amqp10", "dest-uri": f"{other.url()}?hostname=vhost:%2F&sasl=plain", "dest-address": "/exchanges/amq.direct/k"}
    here.api.put("parameters/shovel/%2F/s", value={"src-uri": "amqp://", "src-queue": "q", "dest-add-forward-headers": True, **target})
    got = other.receive("arrived", len(bodies))
    assert [body.decode() for _, _, body in got] == bodies
    assert (got[0][1].correlation_id, got[0][1].headers["n"]) == ("c", 7)
    (shovel,) = here.api.get("shovels")
    assert (shovel["dest_protocol"], shovel["dest_address"]) == ("amqp10", target["dest-address"])


def test_each_message_keeps_its_key_and_an_unroutable_one_is_parked(here, other):
    other.declare("keyed", "amq.topic", "a/b")
    here.declare("q", "amq.fanout")
    here.send("nowhere", "unroutable", exchange="amq.fanout")
    here.send("a/b", "routed", exchange="amq.fanout")
    here.bridge("b", LOCAL, {"remote": other.remote(protocol="1.0"), "exchange": "amq.topic"})
    assert (other.bodies("keyed", 1), here.wait("b", parked=1)["failures"]) == (["routed"], 0)
    here.bridge("b", LOCAL, {"remote": other.remote(protocol="1.0"), "exchange": ""}, wait=None)
    here.wait("b", state="running", parked=0)
    here.send("nowhere", "unroutable", exchange="amq.fanout")
    here.send("keyed", "routed", exchange="amq.fanout")
    assert (other.bodies("keyed", 1), here.bodies("bridge.b.parked", 2)) == (["routed"], ["unroutable"] * 2)


def test_missing_objects_and_permissions_are_reported(here, other):
    other.api.put("users/reader", password="password", tags="")
    other.api.put("permissions/%2F/reader", configure="", write="", read=".*")
    remote, reader = other.remote(protocol="1.0"), {"urls": [other.url("reader:password")], "protocol": "1.0"}
    cases = [
        ({"remote": remote, "address": "/queues/none"}, LOCAL, "amqp:not-found"),
        (LOCAL, {"remote": remote, "address": "/queues/none"}, "amqp:not-found"),
        (LOCAL, {"remote": remote, "exchange": "none"}, "'none'"),
        ({"remote": reader, "queue": "forbidden", "declare": True}, LOCAL, "forbidden"),
        ({"remote": {**remote, "urls": [f"{other.url()}/nowhere"]}, "queue": "q"}, LOCAL, "nowhere"),
    ]
    for number, (source, target, error) in enumerate(cases):
        here.bridge(f"b{number}", source, target, wait=None)
        here.wait(f"b{number}", state="retrying", error=error)
    assert "protocol 1.0" in here.api.refused(400, "PUT", here.path("b"), **{"from": {"address": "a"}, "to": LOCAL})
    assert "only remote" in here.api.refused(400, "PUT", here.path("b"), **{"from": {"remote": remote, "address": "a", **LOCAL}, "to": LOCAL})


@pytest.mark.long
def test_rabbitmq_serves_follow_once_and_parking(here, rabbit):
    remote = rabbit.remote(protocol="1.0")
    for node in [here, rabbit]:
        node.api.put("exchanges/%2F/followed", type="topic", durable=True)
    here.declare("a", "followed", "a.#")
    here.declare("b", "followed", "b")
    here.bridge("copy", {"remote": remote, "exchange": "followed", "keys": "follow"}, {"exchange": "followed"})
    here.api.delete("queues/%2F/b")
    until(lambda: rabbit.keys("followed") == ["a.#"], "the removal of a binding")
    rabbit.send("a.1", "copied", exchange="followed")
    assert here.bodies("a", 1) == ["copied"]
    here.ctl("bridges", "delete", "copy")
    until(lambda: not rabbit.keys("followed"), "the deletion of the buffer")

    here.send("a", "before", "x" * (17 << 20), "after")
    here.bridge("push", {"queue": "a"}, {"remote": remote, "queue": "once", "declare": True, "arguments": {"x-queue-type": "quorum"}})
    here.wait("push", forwarded=2, parked=1)
    here.bridge("once", {"remote": remote, "queue": "once"}, LOCAL, when="once", wait="finished")
    assert (here.bodies("q", 2), rabbit.depth("once")) == (["before", "after"], 0)
