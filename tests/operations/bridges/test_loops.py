"""A message that only has the headers of an earlier one is not in a loop, and a shovel drops no message as a loop."""

import pytest

from support.waiting import until


def shovel(node, name, source, key):
    ends = {"src-uri": source.url(), "src-exchange": "amq.topic", "src-exchange-key": key, "dest-uri": "amqp://", "dest-exchange": "amq.topic"}
    node.api.put(f"parameters/shovel/%2F/{name}", value=ends)
    node.wait(name, state="running")


def test_shovels_deliver_answers_that_copy_the_headers_of_their_requests(here, there):
    sides = [(there, here, "request"), (here, there, "answer")]
    for source, target, key in sides:
        target.declare("q", "amq.topic", key)
        shovel(target, "b", source, key)
    properties = None
    for source, target, key in sides * 9:
        source.send(key, "same", exchange="amq.topic", properties=properties)
        ((_, properties, _),) = target.receive("q", 1)


@pytest.mark.parametrize("protocol", ["0-9-1", "0-10", "1.0"])
def test_a_ring_delivers_an_answer_with_the_key_and_headers_of_its_request_once(here, there, protocol):
    for node, other in [(here, there), (there, here)]:
        node.declare("q", "amq.topic", "k")
        node.bridge("b", {"remote": other.remote(protocol=protocol), "exchange": "amq.topic", "keys": ["k"]}, {"exchange": "amq.topic"})
    there.send("k", "request", exchange="amq.topic")
    here.send("k", "answer", exchange="amq.topic", properties=here.receive("q", 1)[0][1])
    assert there.bodies("q", 2) == ["request", "answer"]
    for node in [here, there]:
        node.wait("b", forwarded=1, dropped=1)


def test_a_shovel_parks_a_copy_that_has_come_round(here, there):
    for node, other in [(here, there), (there, here)]:
        shovel(node, "b", other, "k")
    here.send("k", "round", exchange="amq.topic")
    here.wait("b", parked=1, dropped=0)


def test_a_shovel_returns_a_dead_letter_any_number_of_times(here):
    here.declare("work", arguments={"x-dead-letter-exchange": "amq.fanout"})
    here.declare("dead", "amq.fanout")
    here.api.put("parameters/shovel/%2F/b", value={"src-uri": "amqp://", "src-queue": "dead", "dest-uri": "amqp://", "dest-queue": "work"})
    here.send("work", "job")
    with here.open() as connection:
        channel = connection.channel()
        for attempt in range(30):
            channel.basic_reject(until(lambda: channel.basic_get("work")[0], f"attempt {attempt}").delivery_tag, requeue=False)
    assert "," not in here.receive("work", 1)[0][1].headers["x-qpid.trace"]
