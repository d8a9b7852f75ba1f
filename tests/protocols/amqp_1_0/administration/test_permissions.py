"""Permissions, their revocation, and the audit trail of changes."""

import pytest
from proton import Delivery, Message, Terminus, symbol

from protocols.amqp_1_0.administration.checks import ORDERS, UNAUTHORIZED, ending, refusal, rejection
from protocols.amqp_1_0.peer import Management, Transaction

SUBSCRIPTION = {"name": "news", "durability": Terminus.DELIVERIES, "expiry_policy": Terminus.EXPIRE_NEVER}
BINDING = {"source": "amq.topic", "destination_queue": "orders", "binding_key": "key"}
LOCATION = "/bindings/src=amq.topic;dstq=orders;key=key;args="


def queues(node, vhost):
    return [queue["name"] for queue in node.admin("GET", "queues", vhost)]


@pytest.mark.parametrize(
    ("right", "role", "address", "fields"),
    [
        ("read", "receiver", ORDERS, {}),
        ("read", "receiver", ORDERS, {"distribution_mode": Terminus.DIST_MODE_COPY}),
        ("write", "sender", ORDERS, {}),
        ("write", "sender", "/exchanges/amq.direct/key", {}),
        ("configure", "sender", "queue://new", {}),
        ("configure", "receiver", "new", {}),
        ("configure", "receiver", None, {"dynamic": True}),
        *((right, "receiver", "topic://news", fields) for right in ("configure", "write", "read") for fields in ({}, SUBSCRIPTION)),
    ],
)
def test_a_forbidden_link_is_refused_and_leaves_nothing(secured, tenant, name, right, role, address, fields):
    secured.permit(name, name, **{right: ""})
    peer = tenant()
    assert refusal(getattr(peer, role), address, **fields) == ("link", UNAUTHORIZED)
    secured.logged("access refused", audit="refusal", user=name)
    peer.round_trip()
    assert queues(secured, name) == ["orders"]
    secured.permit(name, name)
    getattr(peer, role)(address, **fields)


@pytest.mark.parametrize("address", [ORDERS, "queue://orders", "orders"])
def test_an_existing_queue_needs_no_configure_permission(secured, tenant, name, address):
    secured.permit(name, name, configure="", write=r"^amq\.default$", read="^orders$")
    peer = tenant()
    peer.publish(address, 1)
    assert peer.take(address) == [1]


def test_topic_permissions_apply_to_every_key(secured, tenant, name):
    secured.admin("PUT", "topic-permissions", name, name, exchange="amq.topic", write=r"^own\.", read=r"^own\.")
    peer = tenant()
    assert refusal(peer.receiver, "topic://#") == ("link", UNAUTHORIZED)
    assert refusal(peer.sender, "topic://other") == ("link", UNAUTHORIZED)
    receiver, by_subject, anonymous = peer.receiver("topic://own.#"), peer.sender("/exchange/amq.topic"), peer.sender()
    assert rejection(by_subject.send(Message(subject="other"))) == UNAUTHORIZED
    assert rejection(by_subject.send(Message(subject="own.a", annotations={symbol("x-cc"): ["other"]}))) == UNAUTHORIZED
    assert rejection(anonymous.send(Message(address="topic://other"))) == UNAUTHORIZED
    by_subject.send(Message(1, subject="own.a"))
    anonymous.send(Message(2, address="topic://own.b"))
    assert receiver.take() == [1, 2]


def test_a_revoked_write_permission_applies_to_attached_links(secured, tenant, name):
    peer = tenant()
    sender, transaction = peer.sender(ORDERS), Transaction(peer.coordinator())
    assert sender.send(1).remote_state == Delivery.ACCEPTED
    secured.permit(name, name, write="")
    assert rejection(sender.send(2)) == UNAUTHORIZED
    sender.send(3, transaction)
    assert transaction.discharge(False) == "amqp:transaction:rollback"
    assert peer.take(ORDERS) == [1]


@pytest.mark.parametrize("revoked", ["read", "permissions", "user"])
def test_a_consumer_that_loses_access_is_disconnected(secured, tenant, log_in, name, revoked):
    peer = tenant()
    peer.publish(ORDERS, 1)
    peer.receiver(ORDERS).receive()
    if revoked == "read":
        secured.permit(name, name, read="")
    else:
        secured.admin("DELETE", *(("users", name) if revoked == "user" else ("permissions", name, name)))
    assert ending(peer) == ("connection", UNAUTHORIZED)
    assert log_in(secured.port, hostname=name).receiver(ORDERS).receive().message.body == 1


@pytest.mark.parametrize("prefix", ["", "vhost:"])
def test_a_forbidden_virtual_host_does_not_fall_back_to_the_default(secured, log_in, name, prefix):
    secured.admin("PUT", "vhosts", name)
    secured.add_user(name)
    assert refusal(log_in, secured.port, name, hostname=prefix + name) == ("connection", UNAUTHORIZED)


def test_the_user_id_must_be_the_senders(tenant, name):
    sender = tenant().sender(ORDERS)
    assert [rejection(sender.send(Message(user_id=user.encode()))) for user in ("admin", name)] == [UNAUTHORIZED, None]


def test_only_the_same_user_can_steal_a_link(secured, tenant, log_in, name):
    receiver = tenant(container="app").receiver(ORDERS, **SUBSCRIPTION)
    other = log_in(secured.port, hostname=name, container="app")
    other.receiver(ORDERS, **SUBSCRIPTION)
    other.publish(ORDERS, 1)
    assert receiver.receive().message.body == 1
    successor = tenant(container="app").receiver(ORDERS, **SUBSCRIPTION)
    assert receiver.error() == "amqp:link:stolen"
    assert successor.take() == [1]


@pytest.mark.parametrize(
    ("right", "method", "path", "body"),
    [
        ("configure", "PUT", "/queues/new", {}),
        ("write", "PUT", "/queues/new", {"arguments": {"x-dead-letter-exchange": "amq.topic"}}),
        ("configure", "DELETE", ORDERS, None),
        ("read", "DELETE", f"{ORDERS}/messages", None),
        ("configure", "PUT", "/exchanges/new", {}),
        ("read", "POST", "/bindings", {**BINDING, "binding_key": "new"}),
        ("write", "DELETE", LOCATION, None),
    ],
)
def test_management_requests_are_checked_and_audited(secured, tenant, name, right, method, path, body):
    secured.admin("POST", "bindings", name, "e", "amq.topic", "q", "orders", routing_key="key")
    secured.permit(name, name, **{right: ""})
    manage = Management(tenant())
    assert manage(method, path, body)[0] == 403
    secured.logged(audit="refusal", user=name)
    secured.permit(name, name)
    assert manage(method, path, body)[0] < 300
    secured.logged(audit="change", user=name, vhost=name)
