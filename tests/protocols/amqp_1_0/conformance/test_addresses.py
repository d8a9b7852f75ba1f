"""Every address form as a target, as a source and on an anonymous link, and dynamic nodes."""

import pytest
from proton import Delivery, Described, Message, byte, symbol, ulong

from protocols.amqp_1_0.conformance.checks import exists, queue_address, refused, rejection
from protocols.amqp_1_0.peer import contents
from support.waiting import until

EXISTING_QUEUE = ["/queues/{}", "/amq/queue/{}"]
ANY_QUEUE = ["queue://{}", "/queue/{}", "{}"]
ROLES = ["sender", "receiver"]
DELETE_ON_CLOSE, DELETE_ON_NO_LINKS, DELETE_ON_NO_MESSAGES, DELETE_ON_NO_LINKS_OR_MESSAGES = range(0x2B, 0x2F)


@pytest.fixture(params=["target", "anonymous"])
def send(request, peer):
    """Sends "hello" to an address, which is either the link's target or the message's `to`."""

    def send(address, **fields):
        if request.param == "target":
            peer.publish(address, Message(body="hello", **fields))
        else:
            peer.publish(None, Message(body="hello", address=address, **fields))

    return send


@pytest.mark.parametrize("form", [*EXISTING_QUEUE, *ANY_QUEUE, "{0}::{0}"])
def test_a_queue_is_a_target(peer, send, queue, name, form):
    send(form.format(name))
    assert peer.take(queue) == ["hello"]


@pytest.mark.parametrize("form", [*EXISTING_QUEUE, *ANY_QUEUE, "{0}::{0}"])
def test_a_queue_is_a_source_whatever_its_arguments(peer, make_queue, name, form):
    peer.publish(make_queue(name, max_length=5), "hello")
    receiver = peer.receiver(form.format(name))
    assert receiver.remote.address == form.format(name)
    assert receiver.take() == ["hello"]


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("form", [*EXISTING_QUEUE, "/exchanges/{}/key", "/exchange/{}"])
def test_a_missing_node_refuses_the_link_and_the_session_continues(peer, queue, name, form, role):
    with refused("amqp:not-found"):
        getattr(peer, role)(form.format(f"{name}-missing"))
    peer.publish(queue, "hello")


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("form", ANY_QUEUE)
def test_a_missing_queue_is_created_durable(peer, api, name, form, role):
    getattr(peer, role)(form.format(name)).close()
    created = api.get(f"queues/%2F/{name}")
    assert (created["durable"], created["exclusive"], created["auto_delete"]) == (True, False, False)


@pytest.mark.parametrize("capabilities", ["queue", ["other", "queue"]], ids=["symbol", "array"])
def test_the_queue_capability_wins_over_an_exchange(peer, exchange, capabilities):
    peer.publish(exchange, "hello", capabilities=capabilities)
    assert peer.take(f"/queues/{exchange}") == ["hello"]


def test_a_plain_name_prefers_a_queue_to_an_exchange(peer, send, make_queue, exchange):
    queue = make_queue(exchange)
    send(exchange)
    assert peer.take(queue) == ["hello"]


def test_only_forms_with_a_leading_slash_are_percent_decoded(peer, send, name):
    literal = f"{name} é/%41+"
    send(f"queue://{literal}")
    send(queue_address(literal))
    assert peer.take(queue_address(literal)) == ["hello", "hello"]


@pytest.mark.parametrize(
    ("form", "key"),
    [
        ("/exchanges/{}/key", "key"),
        ("/exchanges/{}/a%2Fb%20c", "a/b c"),
        ("/exchanges/{}", ""),
        ("/exchange/{}/key", "key"),
        ("/exchange/{}", "subject"),
        ("topic://{}/key", "key"),
        ("{}", "subject"),
        ("{}/key", "key"),
    ],
)
def test_an_exchange_is_a_target(peer, send, api, exchange, queue, name, form, key):
    api.post(f"bindings/%2F/e/{exchange}/q/{name}", routing_key=key)
    send(form.format(exchange), subject="subject")
    annotations = peer.receiver(queue).receive().message.annotations
    assert (annotations["x-exchange"], annotations["x-routing-key"]) == (exchange, key)


@pytest.mark.parametrize("form", ["/exchanges/{}/key", "/exchange/{}/key", "topic://{}/key", "{}/key"])
def test_an_exchange_with_a_key_is_a_source(peer, exchange, form):
    receivers = [peer.receiver(form.format(exchange)) for _ in range(2)]
    peer.publish(f"/exchanges/{exchange}/key", "wanted")
    peer.sender(f"/exchanges/{exchange}/other").send("unwanted")
    assert [receiver.take() for receiver in receivers] == [["wanted"], ["wanted"]]


@pytest.mark.parametrize("kind", ["direct", "fanout", "topic"])
@pytest.mark.parametrize("form", ["/exchanges/{}", "/exchange/{}", "topic://{}", "{}"])
def test_an_exchange_without_a_key_is_a_source_and_a_target(peer, api, name, form, kind):
    api.put(f"exchanges/%2F/{name}", type=kind)
    receiver = peer.receiver(form.format(name))
    peer.publish(form.format(name), "hello")
    assert receiver.receive().message.annotations["x-exchange"] == name


@pytest.mark.parametrize("form", ["/topic/{}", "topic://{}"])
def test_a_topic_is_a_routing_key_of_amq_topic(peer, send, api, queue, name, form):
    api.post(f"bindings/%2F/e/amq.topic/q/{name}", routing_key=f"{name}.news")
    send(form.format(f"{name}.news"), subject="ignored")
    assert peer.take(queue) == ["hello"]


@pytest.mark.parametrize("form", ["/topic/{}.*", "/topic/{}.%23", "topic://{}.#"])
def test_a_topic_source_may_have_wildcards(peer, name, form):
    receiver = peer.receiver(form.format(name))
    peer.publish(f"/exchanges/amq.topic/{name}.news", "wanted")
    peer.publish(f"topic://other.{name}", "unwanted")
    assert receiver.take() == ["wanted"]


def test_the_topic_capability_wins_over_a_queue(peer, queue, name):
    receiver = peer.receiver(name, capabilities=["topic"])
    peer.publish(name, "hello", capabilities=["topic"])
    assert (receiver.take(), peer.take(queue)) == (["hello"], [])


def test_a_qualified_source_creates_a_queue_that_is_bound_to_the_topic(peer, name):
    peer.receiver(f"{name}.news::{name}").close()
    peer.publish(f"topic://{name}.news", "hello")
    assert peer.take(f"/queues/{name}") == ["hello"]


@pytest.mark.parametrize("role", ROLES)
def test_a_qualified_name_does_not_reach_the_queue_of_another_topic(peer, name, role):
    peer.publish(f"queue://{name}-a::{name}", "for a")
    with refused("amqp:not-found"):
        getattr(peer, role)(f"queue://{name}-b::{name}")
    assert peer.take(f"queue://{name}-a::{name}") == ["for a"]


def test_a_queue_with_the_whole_qualified_name_wins(peer, make_queue, queue, name):
    make_queue(f"topic::{name}")
    peer.publish(f"topic::{name}", "hello")
    assert (peer.take(queue), peer.take(f"topic::{name}")) == ([], ["hello"])


@pytest.mark.parametrize("address", ["$cbs", "$management", "orders/$management"])
def test_the_addresses_of_service_bus_are_reserved(peer, address):
    with refused("amqp:not-implemented"):
        peer.sender(address)
    assert not exists(peer, queue_address(address))


@pytest.mark.parametrize("address", ["/queues/a%", "/queues/a%zz", "/queues/%ff", "/queues/"])
def test_a_malformed_address_is_refused(peer, address):
    with refused("amqp:invalid-field"):
        peer.sender(address)


def test_the_jms_annotation_selects_between_a_queue_and_a_topic(peer, queue, name):
    subscriber = peer.receiver(f"topic://{name}")
    peer.publish(None, *(Message(body=kind, address=name, annotations={"x-opt-jms-dest": byte(kind)}) for kind in [0, 1, 0, 1]))
    assert (peer.take(queue), subscriber.take()) == ([0, 0], [1, 1])


def test_an_anonymous_link_keeps_the_order_over_many_addresses(connect, name):
    peer = connect(trace=False)
    receiver = peer.receiver(f"topic://{name}.*")
    peer.publish(None, *(Message(body=number, address=f"topic://{name}.{number % 1100}") for number in range(1200)))
    assert [received.message.body for received in receiver.drain(2000)] == list(range(1200))


def test_an_anonymous_link_routes_by_the_key_in_each_address_and_keeps_the_subject(peer, name):
    receiver = peer.receiver(f"topic://{name}.*")
    keys = ["one", "two", "t%68ree", "fo/ur", "one"]
    peer.publish(None, *(Message(body=key, subject="other", address=f"/exchanges/amq.topic/{name}.{key}") for key in keys))
    messages = [received.message for received in receiver.drain(10)]
    assert [message.annotations["x-routing-key"] for message in messages] == [f"{name}.{key}" for key in ("one", "two", "three", "fo/ur", "one")]
    assert {message.subject for message in messages} == {"other"}


def test_an_unresolved_address_rejects_only_its_message_and_is_not_cached(peer, make_queue, name):
    sender, message = peer.sender(), Message(body="hello", address=f"/queues/{name}")
    assert rejection(sender.send(message)) == "amqp:not-found"
    make_queue(name)
    assert sender.send(message).remote_state == Delivery.ACCEPTED


def test_an_anonymous_message_needs_an_address(peer):
    assert peer.sender().send("hello").remote_state == Delivery.REJECTED


@pytest.mark.parametrize("form", ["vhost:{}", "{}"])
def test_the_hostname_selects_the_virtual_host(connect, peer, api, name, form):
    api.put(f"vhosts/{name}")
    api.put(f"permissions/{name}/guest", configure=".*", write=".*", read=".*")
    connect(hostname=form.format(name)).publish(f"queue://{name}", "hello")
    assert api.get(f"queues/{name}/{name}")["vhost"] == name
    assert not exists(peer, f"/queues/{name}")


@pytest.mark.parametrize("hostname", [None, "broker.example", "vhost:/"])
def test_other_hostnames_select_the_default_virtual_host(connect, queue, hostname):
    assert exists(connect(hostname=hostname), queue)


def test_a_missing_virtual_host_refuses_the_connection(connect, name):
    with refused("amqp:not-found", "connection"):
        connect(hostname=f"vhost:{name}")


def test_deleting_a_queue_detaches_its_receivers(peer, api, queue, name):
    receivers = [peer.receiver(queue, credit=credit) for credit in (0, 10)]
    api.delete(f"queues/%2F/{name}")
    assert [receiver.error() for receiver in receivers] == ["amqp:resource-deleted"] * 2
    peer.publish(f"queue://{name}", "the session continues")


def test_deleting_a_queue_detaches_its_senders_by_their_next_transfer(peer, api, queue, name):
    sender = peer.sender(queue)
    sender.send("before")
    api.delete(f"queues/%2F/{name}")
    delivery = sender.transfer("after")
    assert sender.error() == "amqp:resource-deleted"
    assert delivery.remote_state != Delivery.ACCEPTED


def lifetime(policy):
    return {"dynamic": True, "properties": {"lifetime-policy": Described(ulong(policy), [])}}


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("terminus", [{"dynamic": True}, lifetime(DELETE_ON_CLOSE)], ids=["default", "delete-on-close"])
def test_a_dynamic_queue_is_deleted_with_its_link(peer, role, terminus):
    link = getattr(peer, role)(**terminus)
    address = link.remote.address
    assert address.startswith("/queues/amq.gen-") and link.remote.dynamic
    peer.publish(address, "hello")
    link.close()
    assert not exists(peer, address)


def test_other_connections_may_only_send_to_a_dynamic_queue(connect, peer):
    receiver, other = peer.receiver(dynamic=True), connect()
    other.publish(receiver.remote.address, "hello")
    with refused("amqp:resource-locked"):
        other.receiver(receiver.remote.address)
    assert receiver.take() == ["hello"]


@pytest.mark.parametrize("end", [lambda peer: peer.end(peer.session), lambda peer: peer.drop()], ids=["session", "socket"])
def test_a_dynamic_queue_is_deleted_when_its_link_ends_implicitly(connect, peer, end):
    owner = connect()
    address = owner.sender(dynamic=True).remote.address
    end(owner)
    until(lambda: not exists(peer, address))


def test_delete_on_no_links_waits_for_the_last_link(peer):
    first = peer.receiver(**lifetime(DELETE_ON_NO_LINKS))
    address = first.remote.address
    second = peer.receiver(address)
    first.close()
    peer.publish(address, "one", "two")
    assert second.receive().accept().message.body == "one"
    second.close()
    until(lambda: not exists(peer, address))


@pytest.mark.parametrize("policy", [DELETE_ON_NO_MESSAGES, DELETE_ON_NO_LINKS_OR_MESSAGES], ids=["no-messages", "no-links-or-messages"])
def test_a_lifetime_policy_keeps_a_dynamic_queue_until_it_is_empty(peer, policy):
    creator = peer.receiver(**lifetime(policy))
    address = creator.remote.address
    peer.publish(address, "hello")
    creator.close()
    assert peer.take(address) == ["hello"]
    until(lambda: not exists(peer, address))


def test_a_temporary_topic_copies_to_each_subscriber(peer):
    sender = peer.sender(dynamic=True, capabilities=["temporary-topic"])
    assert sender.remote.address.startswith("topic://amq.gen-")
    receivers = [peer.receiver(sender.remote.address) for _ in range(2)]
    sender.send("hello")
    assert [receiver.take() for receiver in receivers] == [["hello"], ["hello"]]


def test_a_volatile_queue_receives_direct_replies(peer, send):
    replies = peer.receiver(dynamic=True, capabilities=["rabbitmq:volatile-queue"], link={"snd_settle_mode": 1}, credit=1)
    assert replies.remote.address.startswith("/queues/amq.rabbitmq.reply-to.")
    assert symbol("rabbitmq:volatile-queue") in contents(replies.remote.capabilities)
    send(replies.remote.address)
    reply = replies.receive()
    assert (reply.message.body, reply.delivery.settled) == ("hello", True)


@pytest.mark.parametrize("address", ["/topics/news", "topics://news"])
def test_a_mistyped_prefix_creates_no_queue(peer, address):
    with refused("amqp:not-found"):
        peer.sender(address)
