"""The exact requests and responses of `/management`. RabbitMQ's clients hide most of them."""

import uuid

import pytest
from proton import Array, Data, Delivery, Message, uint, ulong

from protocols.amqp_1_0.conformance.checks import exists
from protocols.amqp_1_0.peer import Management

QUEUE = {"durable": True, "exclusive": False, "auto_delete": False, "arguments": {"x-max-length": 5}}


@pytest.fixture
def manage(peer):
    return Management(peer)


def test_responses_are_correlated_and_wait_for_credit(manage, queue):
    identifiers = ["text", ulong(7), uuid.uuid4(), b"binary"]
    for identifier in identifiers:
        manage.request("GET", queue, None, identifier)
    for identifier in identifiers:
        received = manage.receiver.receive()
        response = received.message
        assert (response.correlation_id, response.subject, response.properties) == (identifier, "200", {"http:response": "1.1"})
        assert received.delivery.settled


def test_each_link_pair_gets_its_own_responses(peer, manage, queue):
    other = Management(peer, "other")
    manage.request("GET", queue)
    assert other("GET", f"{queue}-missing")[0] == 404
    assert manage.receiver.receive().message.subject == "200"


def test_a_declaration_is_new_equivalent_or_conflicting(manage, name):
    assert [manage("PUT", f"/queues/{name}", body)[0] for body in (QUEUE, QUEUE, QUEUE | {"arguments": {}})] == [201, 200, 409]


def test_a_queue_is_described_with_the_types_that_clients_cast_to(peer, manage, name):
    path = f"/queues/{name}"
    manage("PUT", path, QUEUE)
    peer.publish(path, 1, 2)
    peer.receiver(path)
    status, queue = manage("GET", path)
    expected = QUEUE | {"name": name, "vhost": "/", "type": "classic", "message_count": 2, "consumer_count": 1}
    assert (status, {key: queue[key] for key in expected}) == (200, expected)
    assert [type(queue[key]) for key in ("message_count", "consumer_count", "replicas")] == [ulong, uint, Array]
    assert queue["replicas"].type == Data.STRING and queue["leader"] in queue["replicas"]


@pytest.mark.parametrize("suffix", ["", "/messages"], ids=["delete", "purge"])
def test_removed_messages_are_counted(peer, manage, queue, suffix):
    peer.publish(queue, 1, 2)
    assert manage("DELETE", queue + suffix) == (200, {"message_count": 2})
    assert exists(peer, queue) == bool(suffix)


def test_an_exchange_is_declared_and_deleted(peer, manage, api, name):
    path = f"/exchanges/{name}"
    exchange = {"type": "topic", "durable": True, "auto_delete": True, "internal": True, "arguments": {"alternate-exchange": "other"}}
    assert manage("PUT", path, exchange) == (204, None)
    assert exchange.items() <= api.get(f"exchanges/%2F/{name}").items()
    assert manage("PUT", path, exchange | {"type": "fanout"})[0] == 409
    assert manage("DELETE", path) == (204, None)
    assert not exists(peer, path)


def test_a_binding_is_created_and_deleted(peer, manage, exchange, queue, name):
    sender = peer.sender(f"/exchanges/{exchange}/a%3Bb")
    assert manage("POST", "/bindings", {"source": exchange, "destination_queue": name, "binding_key": "a;b", "arguments": {}})[0] == 204
    assert sender.send("hello").remote_state == Delivery.ACCEPTED
    assert manage("DELETE", f"/bindings/src={exchange};dstq={name};key=a%3Bb;args=")[0] == 204
    assert sender.send("hello").remote_state == Delivery.RELEASED


@pytest.mark.parametrize(("field", "parameter"), [("destination_queue", "dstq"), ("destination_exchange", "dste")])
def test_a_listed_binding_is_deleted_by_its_location(manage, make_queue, exchange, field, parameter):
    make_queue(exchange)
    for number in (1, 2):
        manage("POST", "/bindings", {"source": "amq.headers", field: exchange, "binding_key": "key", "arguments": {exchange: number}})
    query = f"/bindings?src=amq.headers&{parameter}={exchange}&key=key"
    _, (first, second) = manage("GET", query)
    assert manage("DELETE", first["location"])[0] == 204
    assert manage("GET", query) == (200, [second])


@pytest.mark.parametrize(
    ("method", "path", "body", "status"),
    [
        ("PUT", "/queues/invalid", "not a map", 400),
        ("PUT", "/queues/invalid", QUEUE | {"arguments": {"x-max-length": "five"}}, 400),
        ("PUT", "/exchanges/invalid", {"type": "unknown"}, 400),
        ("POST", "/bindings", {"source": "amq.direct"}, 400),
        ("DELETE", "/exchanges/amq.direct", None, 403),
        ("GET", "/queues/missing", None, 404),
        ("DELETE", "/queues/missing/messages", None, 404),
        ("POST", "/bindings", {"source": "amq.direct", "destination_queue": "missing", "binding_key": "", "arguments": {}}, 404),
    ],
)
def test_an_error_has_a_status_and_a_text_and_keeps_the_links(manage, queue, method, path, body, status):
    found, text = manage(method, path, body)
    assert (found, type(text)) == (status, str), text
    assert manage("GET", queue)[0] == 200


def test_requests_have_the_permissions_of_the_connection(connect, api, name):
    api.add_user(name, configure="^$")
    assert Management(connect(user=name, password="secret"))("PUT", f"/queues/{name}", QUEUE)[0] == 403


def test_the_body_may_precede_the_properties(manage, queue):
    manage.sender.transfer(b"\x00\x53\x77\x40" + Message(id="request", subject="GET", address=queue, reply_to="$me").encode())
    assert manage.receiver.receive().message.subject == "200"
