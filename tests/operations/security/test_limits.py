"""The limits of users and virtual hosts in docs/operating/permissions.md."""

import signal
import time

import pytest

from operations.security.broker import ALL, api, basic, user
from operations.security.faces import DONE, PROTOCOLS, Amqp091, Http, Qmf, outcome, round_trip
from support.waiting import until

each_protocol = pytest.mark.parametrize("face", PROTOCOLS)
each_owner = pytest.mark.parametrize("owner", ["user-limits", "vhost-limits"])


@pytest.fixture
def tenant(broker, connect, name):
    """Connects as the user `name` to the virtual host `name`."""
    broker.admin("PUT", "vhosts", name)
    broker.add_user(name, name)
    return lambda face: connect(face, broker, name, vhost=name)


@each_owner
@each_protocol
def test_max_connections(broker, connect, tenant, name, face, owner):
    first = tenant(face)
    broker.admin("PUT", owner, name, "max-connections", value=2)
    tenant(Amqp091)
    assert outcome(tenant, face) == face.CLOSED
    assert outcome(connect, face, broker, "admin", vhost=name) == (DONE if owner == "user-limits" else face.CLOSED)
    connect(face, broker, "admin")
    first.close()
    until(lambda: outcome(tenant, face) == DONE, "room for a connection")
    assert outcome(tenant, face) == face.CLOSED
    broker.admin("PUT", owner, name, "max-connections", value=-1)
    tenant(face)


@each_owner
@each_protocol
def test_max_channels(broker, tenant, name, face, owner):
    first, second = tenant(face), tenant(face)
    broker.admin("PUT", owner, name, "max-channels", value=3)
    second.open_channel()
    # The connection may be closed in place of the answer, or after it.
    answer = outcome(second.open_channel)
    assert (second.await_close() if answer == DONE else answer) == face.CLOSED
    round_trip(first, name)
    until(lambda: outcome(lambda: tenant(face).open_channel()) == DONE, "room for the two channels of the closed connection")


@each_owner
@each_protocol
def test_channels_that_the_broker_has_closed_do_not_count(broker, tenant, name, face, owner):
    broker.admin("PUT", owner, name, "max-channels", value=3)
    broker.permit(name, name, configure="")
    client = tenant(face)
    for _ in range(10):
        assert outcome(client.declare_queue, name) == face.FORBIDDEN
        client.open_channel()


@each_owner
@each_protocol
def test_max_publish_rate_is_shared_by_connections_and_loses_nothing(broker, tenant, name, face, owner):
    clients = [tenant(face), tenant(face)]
    clients[0].declare_queue(name)
    broker.admin("PUT", owner, name, "max-publish-rate", value=20)
    began = time.monotonic()
    for client in clients * 20:
        client.publish("", name)
    # One second's worth may come at once, and the last message of each connection is not waited for.
    assert time.monotonic() - began > 0.8
    assert broker.admin("GET", "queues", name, name)["messages"] == 40


def test_a_connection_for_each_message_does_not_get_round_the_rate(broker, tenant, name):
    tenant(Amqp091)
    broker.admin("PUT", "user-limits", name, "max-publish-rate", value=4)
    began = time.monotonic()
    for _ in range(10):
        tenant(Amqp091).publish("amq.direct", "key")
    assert time.monotonic() - began > 0.9


@pytest.mark.parametrize("face", [*PROTOCOLS, Http])
def test_max_queues(broker, tenant, name, face):
    broker.admin("PUT", "vhost-limits", name, "max-queues", value=2)
    client = tenant(face)
    for queue in ("one", "two", "one"):
        client.declare_queue(queue)
    assert outcome(tenant(face).declare_queue, "three") == face.FULL
    client.delete_queue("one")
    client.declare_queue("three")


def test_max_queues_by_qmf(start, connect):
    broker = start()
    console = connect(Qmf, broker, "admin")
    console.declare_queue("one")
    broker.admin("PUT", "vhost-limits", "/", "max-queues", value=2)
    assert outcome(console.declare_queue, "two") == Qmf.FULL


@each_protocol
def test_max_bytes(broker, connect, tenant, name, face):
    broker.admin("PUT", "vhost-limits", name, "max-bytes", value=10_000)
    client = tenant(face)
    for queue in ("one", "two"):
        client.declare_queue(queue)
        client.publish("", queue, "x" * 4900)
    until(lambda: outcome(client.publish, "", "one", "x" * 100) == face.FULL, "the refusal", pause=0.05)
    assert broker.admin("GET", "queues", name, "one")["message_bytes"] < 10_000
    assert outcome(tenant(face).publish_in_transaction, "", "one") == face.FULL
    round_trip(connect(face, broker, "admin"), name)
    tenant(face).purge("one")
    until(lambda: outcome(tenant(face).publish, "", "one") == DONE, "room for a message", pause=0.05)


@pytest.mark.parametrize(("limit", "body"), [("max-queues", {"value": 1}), ("max-channels", {}), ("max-channels", {"value": "many"})])
def test_a_limit_that_a_user_cannot_have_is_refused(broker, tenant, name, limit, body):
    assert broker.request("PUT", api("user-limits", name, limit), body, basic("admin"))[0] == 400


def assert_limited(broker, connect):
    """`ann` has one connection, and `shop` one queue."""
    client = connect(Amqp091, broker, "ann", vhost="shop")
    client.declare_queue("one")
    assert outcome(client.declare_queue, "two") == client.FULL
    assert outcome(connect, Amqp091, broker, "ann", vhost="shop") == client.CLOSED


def test_limits_in_a_file(start, connect):
    ann = user("ann", permissions=[{"vhost": "shop", **ALL}], limits={"max-connections": 1})
    broker = start(users=[ann], topology={"vhosts": [{"name": "shop", "limits": {"max-queues": 1}}]})
    assert_limited(broker, connect)
    del broker.settings["users"][1]["limits"], broker.settings["topology"]["vhosts"][0]["limits"]
    broker.reload()
    until(lambda: outcome(lambda: connect(Amqp091, broker, "ann", vhost="shop").declare_queue("two")) == DONE, "the limits' end", pause=0.1)


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stop", "kill"])
def test_limits_last_over_restarts(start, connect, how):
    broker = start()
    broker.admin("PUT", "vhosts", "shop")
    broker.add_user("ann", "shop")
    of_user = {"max-connections": 1, "max-publish-rate": 70}
    of_vhost = {"max-connections": 5, "max-publish-rate": 80, "max-queues": 1, "max-bytes": 2**40}
    for owner, limits in ((("user-limits", "ann"), of_user), (("vhost-limits", "shop"), of_vhost)):
        for limit, value in {**limits, "max-channels": 0}.items():
            broker.admin("PUT", *owner, limit, value=value)
        broker.admin("DELETE", *owner, "max-channels")
    # Other changes of their owners leave them.
    broker.admin("PUT", "users", "ann", tags="monitoring")
    broker.admin("PUT", "vhosts", "shop", description="changed")
    broker.restart(how)
    broker.restart(how)
    assert broker.admin("GET", "user-limits", "ann") == [{"user": "ann", "value": of_user}]
    assert broker.admin("GET", "vhost-limits", "shop") == [{"vhost": "shop", "value": of_vhost}]
    assert_limited(broker, connect)
