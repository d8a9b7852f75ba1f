"""Every queue feature keeps its state when the queue's leader is killed or stopped.

Each scenario is a generator. It prepares a queue, yields, and checks the queue after the failover. All scenarios share
one failover.
"""

import pika
import pytest

from cluster.members import Members
from cluster.replicas import are_led_as_preferred
from support.waiting import until

SCENARIOS = {}


def scenario(**arguments):
    def register(function):
        SCENARIOS[function.__name__] = function, {f"x-{key.replace('_', '-')}": value for key, value in arguments.items()}
        return function

    return register


class Queue:
    """A queue as a client of a surviving node uses it."""

    def __init__(self, connection, name):
        self.connection, self.name, self.channel = connection, name, connection.channel()
        self.channel.confirm_delivery()

    def put(self, *bodies, **properties):
        for body in bodies:
            self.channel.basic_publish("", self.name, body, pika.BasicProperties(**properties))

    def drain(self, suffix=""):
        return [body.decode() for body in iter(lambda: self.channel.basic_get(self.name + suffix, auto_ack=True)[2], None)]

    def count(self, suffix=""):
        return self.channel.queue_declare(self.name + suffix, passive=True).method.message_count

    def consume(self, **arguments):
        """A list that receives the bodies, and the consumer's channel."""
        got, channel = [], self.connection.channel()
        channel.basic_consume(self.name, lambda *delivery: got.append(delivery[3].decode()), arguments=arguments)
        return got, channel

    def expect(self, got, bodies):
        until(lambda: self.connection.process_data_events(0.02) or len(got) >= len(bodies), f"{bodies} from {self.name}")
        assert got == bodies


@scenario(last_value_key="key")
def a_replaced_value_stays_in_its_holders_window(queue):
    got, channel = [], queue.connection.channel()
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume(queue.name, lambda *delivery: got.append(delivery[3].decode()))
    queue.put("held", headers={"key": 1})
    queue.expect(got, ["held"])
    queue.put("replaced", "newest", headers={"key": 1})
    yield
    assert queue.count() == 1
    channel.basic_ack(1)
    queue.expect(got, ["held", "newest"])


@scenario(
    queue_type="quorum",
    delivery_limit=0,
    overflow="reject-publish",
    dead_letter_strategy="at-least-once",
    dead_letter_exchange="",
    dead_letter_routing_key="exhausted_letters_keep_waiting.late",
)
def exhausted_letters_keep_waiting(queue):
    queue.put("poison")
    queue.channel.basic_reject(queue.channel.basic_get(queue.name)[0].delivery_tag)
    queue.put("healthy")
    yield
    assert queue.drain() == ["healthy"]
    queue.channel.queue_declare(f"{queue.name}.late", durable=True)
    assert until(lambda: queue.drain(".late"), "the dead letter") == ["poison"]


@scenario(max_priority=5)
def priorities(queue):
    queue.put("low", priority=1)
    queue.put("high", priority=5)
    yield
    queue.put("middle", priority=3)
    assert queue.drain() == ["high", "middle", "low"]


@scenario(last_value_key="key")
def last_values(queue):
    for body in ["a1", "b1", "b2"]:
        queue.put(body, headers={"key": body[0]})
    yield
    queue.put("a2", headers={"key": "a"})
    assert queue.drain() == ["b2", "a2"]


@scenario(group_key="key")
def message_groups(queue):
    holder, _ = queue.consume()
    queue.put("a1", headers={"key": "a"})
    queue.expect(holder, ["a1"])
    other, _ = queue.consume()
    yield
    queue.put("a2", "a3", headers={"key": "a"})
    queue.expect(holder, ["a1", "a2", "a3"])
    assert other == []


@scenario()
def selectors(queue):
    got, _ = queue.consume(**{"x-apache-selector": "colour = 'red'"})
    queue.put("blue", headers={"colour": "blue"})
    yield
    queue.put("red", headers={"colour": "red"})
    queue.expect(got, ["red"])
    assert queue.drain() == ["blue"]


@scenario(max_length=2)
def drop_head(queue):
    queue.put("1", "2")
    yield
    queue.put("3", "4")
    until(lambda: queue.count(".dead") == 2, "the dead letters")
    assert (queue.drain(), queue.drain(".dead")) == (["3", "4"], ["1", "2"])


@scenario(max_length=2, overflow="reject-publish")
def reject_publish(queue):
    queue.put("1", "2")
    yield
    with pytest.raises(pika.exceptions.NackError):
        queue.put("3")
    assert queue.drain() == ["1", "2"]


@scenario()
def expiry(queue):
    queue.put("short", expiration="1500")
    queue.put("long", expiration="600000")
    yield
    until(lambda: queue.count(".dead"), "the expiry")
    assert (queue.drain(), set(queue.drain(".dead"))) == (["long"], {"short"})


@scenario(queue_type="quorum", delivery_limit=1)
def delivery_limit(queue):
    queue.put("poison")
    queue.channel.basic_reject(queue.channel.basic_get(queue.name)[0].delivery_tag, requeue=True)
    assert queue.count() == 1
    yield
    method, properties, _ = queue.channel.basic_get(queue.name)
    assert properties.headers["x-delivery-count"] == 1
    queue.channel.basic_reject(method.delivery_tag, requeue=True)
    until(lambda: queue.count(".dead"), "the dead letter")
    assert (queue.drain(), queue.drain(".dead")) == ([], ["poison"])


@scenario(single_active_consumer=True)
def single_active_consumer(queue):
    (active, channel), (waiting, _) = queue.consume(), queue.consume()
    yield
    queue.put("1", "2")
    queue.expect(active, ["1", "2"])
    assert waiting == []
    channel.close()
    queue.expect(waiting, ["1", "2"])


@scenario(browse_only=True)
def browsing(queue):
    got, _ = queue.consume()
    queue.put("1")
    queue.expect(got, ["1"])
    yield
    queue.put("2")
    queue.expect(got, ["1", "2"])


@scenario()
def exclusive_consumer(queue):
    queue.connection.channel().basic_consume(queue.name, print, exclusive=True)
    yield
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
        queue.consume()


@scenario()
def open_transaction(queue):
    queue.put("old")
    channel = queue.connection.channel()
    channel.tx_select()
    channel.basic_ack(channel.basic_get(queue.name)[0].delivery_tag)
    channel.basic_publish("", queue.name, "new")
    yield
    channel.tx_commit()
    assert queue.drain() == ["new"]


@pytest.fixture(scope="module", params=["kill", "term"])
def after_failover(request, tmp_path_factory):
    with Members(tmp_path_factory.mktemp("features")) as members:
        leader, survivor, _ = members.started(3)
        until(lambda: are_led_as_preferred(leader), "each group is led by its preferred node")
        with leader.connect() as connection:
            channel = connection.channel()
            for name, (_, arguments) in SCENARIOS.items():
                channel.queue_declare(f"{name}.dead", durable=True)
                dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{name}.dead"}
                channel.queue_declare(name, durable=True, arguments=dead_letters | arguments)
        with survivor.connect() as connection:
            running = {name: function(Queue(connection, name)) for name, (function, _) in SCENARIOS.items()}
            for generator in running.values():
                next(generator)
            assert {queue["leader"] for queue in survivor.api.get("queues")} == {f"fairlead@{leader.name}"}
            leader.end(request.param)
            yield running


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_feature_survives_a_failover(after_failover, name):
    assert list(after_failover[name]) == []
