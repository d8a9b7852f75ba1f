"""SUBSCRIBE and UNSUBSCRIBE packets with several filters, which the broker handles in batches."""

import random

from protocols.mqtt.conformance.statements import each_kind_of_session
from protocols.mqtt.steps import collect


def bound(broker, name):
    """The key and the QoS of each binding that stores a subscription of the client with this id."""
    own = [it for it in broker.api.get("bindings") if it["source"] and it["destination"].startswith(f"mqtt-subscription-{name}")]
    return sorted((it["routing_key"], it["arguments"]["x-mqtt-subscription-opts"]["qos"]) for it in own)


@each_kind_of_session
def test_each_filter_ends_with_one_binding_that_has_its_last_options(connect, broker, name, stored):
    client, expected = connect(name, stored=stored), {}
    for topics, count in [(1, 5), (4, 30), (4, 30), (10_000, 150)]:
        filters = [(f"{name}-{random.randrange(topics)}", random.randrange(3)) for _ in range(count)]
        assert client.subscribe(*filters) == [qos for _, qos in filters]
        expected.update(filters)
        assert bound(broker, name) == sorted(expected.items())
    kept, *others = expected
    assert client.unsubscribe(*others, others[0], "unknown") == [0] * len(others) + [0x11, 0x11]
    assert bound(broker, name) == [(kept, expected[kept])]


@each_kind_of_session
def test_invalid_and_shared_filters_do_not_affect_their_neighbours(connect, name, stored):
    client, publisher = connect(name, stored=stored), connect()
    filters = ["#/a", (f"{name}/a", 0), "x" * 256, f"$share/group/{name}/b", "a+", f"{name}/c"]
    assert client.subscribe(*filters, qos=2) == [0x8F, 0, 0x8F, 1, 0x8F, 2]
    assert [publisher.publish(f"{name}/{level}", level) for level in "abc"] == [0, 0, 0]
    assert sorted(collect([client], 3)) == [b"a", b"b", b"c"]


def test_a_batch_cannot_exceed_a_limit_and_what_it_grants_survives_a_crash(start, connect, name):
    broker = start(limits={"bindings": 4}, mqtt={"subscriptions": 3})
    client = connect(name, to=broker, stored=True)
    assert client.subscribe(*"abcda") == [1, 1, 1, 0x97, 1]
    other = connect("other", to=broker)
    assert other.subscribe("e", "f") == [0x97, 0x97]
    assert not [it for it in broker.api.get("queues") if "other" in it["name"]]
    assert other.subscribe("e") == [1]
    assert (client.unsubscribe("b"), client.subscribe("c", qos=2)) == ([0], [2])
    broker.kill()
    assert bound(broker.start(), name) == [("a", 1), ("c", 2)]
