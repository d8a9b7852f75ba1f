"""Subscriptions, filters and browsing."""

from uuid import UUID

import pytest
from proton import Delivery, Described, Message, Terminus, symbol

from protocols.amqp_1_0.conformance.checks import exists, queue_address, refused, selector
from protocols.amqp_1_0.peer import DIRECT_BINDING, DURABLE, HEADERS_BINDING, NO_LOCAL, SELECTOR, TOPIC_BINDING, contents
from support.waiting import until

SHARED, GLOBAL = {"capabilities": ["shared"]}, {"capabilities": ["shared", "global"]}


@pytest.fixture
def topic(name):
    return f"topic://{name}"


@pytest.fixture
def stored(peer):
    """The address of the queue of `peer`'s durable subscription "s"."""
    return queue_address(f"subscription/{peer.connection.container}/s")


def coloured(*colours):
    return [Message(body=colour, properties={"colour": colour}) for colour in colours]


@pytest.mark.parametrize("end", ["close", "detach"])
def test_a_plain_subscription_ends_with_its_link(peer, exchange, end):
    address = f"/exchanges/{exchange}/key"
    getattr(peer.receiver(address), end)()
    assert peer.sender(address).send("hello").remote_state == Delivery.RELEASED


def test_a_durable_source_on_a_queue_is_not_a_subscription(peer, queue, stored):
    peer.publish(queue, "hello")
    receiver = peer.receiver(queue, "s", **DURABLE)
    assert not exists(peer, stored)
    receiver.close()
    assert peer.take(queue) == ["hello"]


@pytest.mark.parametrize(
    ("suffix", "source", "form"),
    [
        ("", DURABLE, "subscription/a%2Fb/{}"),
        ("|2", DURABLE | SHARED, "subscription/a%2Fb/{}"),
        ("|volatile1", SHARED, "subscription-volatile/a%2Fb/{}"),
        ("|global", DURABLE | GLOBAL, "subscription//{}"),
        ("|global-volatile1", GLOBAL, "subscription-volatile//{}"),
    ],
)
def test_the_queue_is_named_after_the_container_and_the_link(connect, api, topic, name, suffix, source, form):
    connect(container="a/b").receiver(topic, f"{name}/s{suffix}", **source)
    queue = api.get(queue_address(form.format(f"{name}%2Fs")).replace("/queues", "queues/%2F"))
    assert queue["auto_delete"] == ("volatile" in suffix)
    assert queue["durable"] or "volatile" in suffix


@pytest.mark.parametrize("end", ["link", "session", "connection", "socket"])
def test_a_durable_subscription_collects_messages_while_detached(connect, peer, topic, name, end):
    first = connect(container=name)
    receiver = first.receiver(topic, "s", **DURABLE)
    {"link": receiver.detach, "session": lambda: first.end(first.session), "connection": first.close, "socket": first.drop}[end]()
    peer.publish(topic, "hello")
    assert connect(container=name).take(topic, name="s", **DURABLE) == ["hello"]


def test_closing_the_link_deletes_a_durable_subscription(peer, topic, stored):
    receiver = peer.receiver(topic, "s", **DURABLE)
    assert receiver.remote.durability != Terminus.NONDURABLE and exists(peer, stored)
    peer.publish(topic, "unread")
    receiver.close()
    assert not exists(peer, stored)


def test_closing_a_link_keeps_a_subscription_that_has_other_consumers(peer, topic):
    first, second = (peer.receiver(topic, link, **DURABLE, **SHARED) for link in ("s", "s|2"))
    peer.publish(topic, "hello")
    first.close()
    assert second.take() == ["hello"]


def test_an_unshared_subscription_has_one_consumer(peer, topic):
    first = peer.receiver(topic, "s", **DURABLE)
    with refused("amqp:resource-locked"):
        peer.receiver(topic, "s|2", **DURABLE)
    peer.publish(topic, "hello")
    assert first.take() == ["hello"]


@pytest.mark.parametrize(("source", "copies"), [(SHARED, 2), (GLOBAL, 1), (DURABLE, 2), (DURABLE | GLOBAL, 1)])
def test_containers_share_only_global_subscriptions(connect, peer, topic, name, source, copies):
    receivers = [connect().receiver(topic, name, **source) for _ in range(2)]
    peer.publish(topic, "hello")
    assert receivers[0].take() + receivers[1].take() == ["hello"] * copies


def test_a_volatile_subscription_ends_with_its_last_consumer(peer, topic, name):
    first, second = (peer.receiver(topic, f"{name}|{number}", **GLOBAL) for number in range(2))
    first.close()
    peer.publish(topic, "hello")
    assert second.take() == ["hello"]
    second.detach()
    until(lambda: not exists(peer, queue_address(f"subscription-volatile//{name}")))


def test_a_subscription_stores_only_selected_messages(peer, topic, stored):
    peer.receiver(topic, "s", filter=selector("colour = 'red'"), **DURABLE).detach()
    peer.publish(topic, *coloured("blue", "red"))
    assert peer.take(stored) == ["red"]


@pytest.fixture(params=["address", "selector", "no-local"])
def changed(request, topic):
    """A source that differs from the plain source of `topic` in one respect."""
    return {
        "address": {"address": f"{topic}.other"},
        "selector": {"address": topic, "filter": selector("TRUE")},
        "no-local": {"address": topic, "filter": {"no-local": Described(NO_LOCAL, [])}},
    }[request.param]


def test_a_changed_source_replaces_an_idle_subscription(connect, peer, topic, changed):
    publisher = connect()
    peer.receiver(topic, "s", **DURABLE).detach()
    publisher.publish(topic, "old")
    receiver = peer.receiver(name="s", **changed, **DURABLE)
    publisher.publish(changed["address"], "new")
    assert receiver.take() == ["new"]


def test_a_changed_source_is_refused_while_the_subscription_has_consumers(peer, topic, changed):
    first = peer.receiver(topic, "s", **DURABLE, **SHARED)
    # A shared subscription refuses no-local even without consumers.
    with refused("amqp:invalid-field" if "no-local" in changed.get("filter", {}) else "amqp:resource-locked"):
        peer.receiver(name="s|2", **changed, **DURABLE, **SHARED)
    peer.publish(topic, "hello")
    assert first.take() == ["hello"]


def test_a_subscription_that_cannot_be_bound_leaves_no_queue(connect, peer, api, topic, name):
    api.add_user(name, read="^subscription")
    with refused("amqp:unauthorized-access"):
        connect(user=name, password="secret", container=name).receiver(topic, "s", **DURABLE)
    assert not exists(peer, queue_address(f"subscription/{name}/s"))


def test_a_null_source_returns_the_stored_source_for_unsubscribing(peer, topic, stored):
    peer.receiver(topic, "s", filter=selector("colour = 'red'"), **DURABLE).detach()
    receiver = peer.receiver(name="s", type=Terminus.UNSPECIFIED)
    assert receiver.remote.address == topic
    assert [described.value for described in contents(receiver.remote.filter).values()] == ["colour = 'red'"]
    receiver.close()
    assert not exists(peer, stored)


def test_a_null_source_needs_a_subscription(peer):
    with refused("amqp:not-found"):
        peer.receiver(name="s", type=Terminus.UNSPECIFIED)


@pytest.mark.parametrize("form", ["topic://{}", "queue://{}"])
def test_a_durable_link_is_stolen_by_another_connection_of_its_container(connect, peer, name, form):
    address = form.format(name)
    old = connect(container=name).receiver(address, "s", **DURABLE)
    peer.publish(address, "unsettled", "waiting")
    old.receive()
    new = connect(container=name).receiver(address, "s", **DURABLE)
    assert old.error() == "amqp:link:stolen"
    old.close()
    old.peer.round_trip()
    assert new.take() == ["unsettled", "waiting"]


def test_another_user_cannot_steal_a_link(connect, peer, api, topic, name):
    api.add_user(name)
    receiver = peer.receiver(topic, "s", **DURABLE)
    with refused("amqp:resource-locked"):
        connect(user=name, password="secret", container=peer.connection.container).receiver(topic, "s", **DURABLE)
    peer.publish(topic, "hello")
    assert receiver.take() == ["hello"]


def test_a_link_without_a_durable_terminus_is_not_stolen(connect, peer, topic, name):
    receivers = [connect(container=name).receiver(topic, "s") for _ in range(2)]
    peer.publish(topic, "hello")
    assert [receiver.take() for receiver in receivers] == [["hello"], ["hello"]]


@pytest.mark.parametrize("descriptor", [SELECTOR, symbol("apache.org:selector-filter:string")], ids=["code", "symbol"])
def test_a_selector_is_recognised_by_its_descriptor(peer, queue, descriptor):
    peer.publish(queue, *coloured("blue", "red"))
    filters = {"any-key": Described(descriptor, "colour = 'red'"), "jms-selector": Described(symbol("example:unknown"), "FALSE")}
    receiver = peer.receiver(queue, filter=filters)
    assert list(contents(receiver.remote.filter)) == ["any-key"]
    assert (receiver.take(), peer.take(queue)) == (["red"], ["blue"])


@pytest.mark.parametrize(("terms", "length"), [(20, 600), (1, 12_000)])
def test_a_costly_selector_works_on_a_topic(peer, topic, terms, length):
    receiver = peer.receiver(topic, filter=selector(" OR ".join(f"text LIKE '%kw{n:02}%'" for n in reversed(range(terms)))))
    peer.publish(topic, *(Message(body=word, properties={"text": "a" * length + word}) for word in ["other", "kw00"]))
    assert receiver.take() == ["kw00"]


def test_a_subscription_keeps_a_message_that_exhausts_the_budget_of_its_selector(peer, topic):
    receiver = peer.receiver(topic, filter=selector(f"text LIKE '%{'a' * 100}b'"))
    peer.publish(topic, Message(body="undecided", properties={"text": "a" * 20_000 + "b"}))
    assert receiver.take() == ["undecided"]


@pytest.mark.parametrize("form", ["topic://{}", "queue://{}"])
def test_an_invalid_selector_is_refused(peer, name, form):
    with refused("amqp:invalid-field"):
        peer.receiver(form.format(name), filter=selector("colour = = 1"))


def test_an_invalid_selector_does_not_replace_a_subscription(peer, topic):
    peer.receiver(topic, "s", **DURABLE).detach()
    peer.publish(topic, "hello")
    with refused("amqp:invalid-field"):
        peer.receiver(topic, "s", filter=selector("colour = = 1"), **DURABLE)
    assert peer.take(topic, name="s", **DURABLE) == ["hello"]


@pytest.mark.parametrize("source", [{}, DURABLE], ids=["plain", "durable"])
@pytest.mark.parametrize("value", [[], "NoLocalFilter{}"], ids=["list", "string"])
def test_no_local_skips_the_messages_of_the_connection(connect, peer, topic, value, source):
    receiver = peer.receiver(topic, filter={"any-key": Described(NO_LOCAL, value)}, **source)
    peer.publish(topic, "own")
    connect().publish(topic, "other")
    assert receiver.take() == ["other"]


@pytest.mark.parametrize(
    ("kind", "binding"),
    [
        ("direct", Described(DIRECT_BINDING, "red.apple")),
        ("topic", Described(TOPIC_BINDING, "red.*")),
        ("topic", Described(symbol("apache.org:legacy-amqp-topic-binding:string"), "red.#")),
        ("headers", Described(HEADERS_BINDING, {"x-match": "all", "colour": "red"})),
    ],
)
def test_a_legacy_filter_sets_the_binding(peer, api, name, kind, binding):
    api.put(f"exchanges/%2F/{name}", type=kind)
    receiver, sender = peer.receiver(name, filter={"binding": binding}), peer.sender(name)
    for colour in ("blue", "red"):
        sender.send(Message(body=colour, subject=f"{colour}.apple", properties={"colour": colour}))
    assert list(contents(receiver.remote.filter)) == ["binding"]
    assert receiver.take() == ["red"]


def test_a_binding_filter_on_a_queue_is_not_reported_as_applied(peer, queue):
    assert not contents(peer.receiver(queue, filter={"binding": Described(TOPIC_BINDING, "red.*")}).remote.filter)


def test_copy_mode_browses_a_queue(peer, queue):
    peer.publish(queue, "one", "two")
    browser = peer.receiver(queue, distribution_mode=Terminus.DIST_MODE_COPY)
    assert browser.remote.distribution_mode == Terminus.DIST_MODE_COPY
    assert (browser.take(), browser.take(), peer.take(queue)) == (["one", "two"], [], ["one", "two"])


def test_copy_mode_consumes_from_a_subscription(peer, topic, stored):
    receiver = peer.receiver(topic, "s", distribution_mode=Terminus.DIST_MODE_COPY, **DURABLE)
    peer.publish(topic, "hello")
    assert receiver.take() == ["hello"]
    receiver.detach()
    assert peer.take(stored) == []


@pytest.mark.parametrize("condition", ["JMSMessageID = '{}'", "JMSCorrelationID IN ('{}')", "NOT JMSCorrelationID <> '{}'"])
@pytest.mark.parametrize(("id", "shown"), [(UUID(int=1), "ID:AMQP_UUID:{}"), (7, "ID:AMQP_ULONG:{}"), ("a1", "ID:AMQP_NO_PREFIX:{}")])
def test_a_selector_matches_an_identifier_as_jms_shows_it(peer, queue, condition, id, shown):
    peer.publish(queue, Message(body="other", id="b", correlation_id="b"), Message(body="wanted", id=id, correlation_id=id))
    assert peer.receiver(queue, filter=selector(condition.format(shown.format(id)))).take() == ["wanted"]
