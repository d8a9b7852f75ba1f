"""Logins, virtual hosts, permissions, and the protection of sessions from other users."""

from urllib.parse import quote

import pika
import pytest

from protocols.mqtt.steps import is_closed_by, queue_of, unique
from support.mqtt import PUBLISH, V5, V31, V311
from support.waiting import until

ALL = {"configure": ".*", "write": ".*", "read": ".*"}


@pytest.fixture
def login(broker):
    """Creates a user, and returns the keywords of its CONNECT. `topics` has the patterns for routing keys."""

    def login(topics=None, **patterns):
        broker.api.add_user(user := unique(), **patterns)
        if topics:
            restrict(broker, user, **topics)
        return {"user": user, "password": "secret"}

    return login


def restrict(broker, user, write=".*", read=".*"):
    broker.api.put(f"topic-permissions/%2F/{user}", exchange="amq.topic", write=write, read=read)


@pytest.mark.parametrize("version", [V31, V311, V5])
@pytest.mark.parametrize(("user", "password"), [("guest", "wrong"), ("unknown", "guest"), ("guest", None), ("missing:guest", "guest")])
def test_a_login_is_refused(connect, version, name, user, password):
    assert connect.refused(name, user=user, password=password).reason in ((0x86, 0x87) if version == V5 else (4, 5))


def test_a_client_without_a_login_needs_the_anonymous_mechanism_once_mechanisms_are_configured(start, connect, broker, name):
    for node in (broker, start(authentication={"mechanisms": ["PLAIN", "ANONYMOUS"]})):
        connect(name, to=node, user=None, password=None)
        assert node.connection(name)["user"] == "guest"
    assert connect.refused(name, to=start(authentication={"mechanisms": ["PLAIN"]}), user=None, password=None).reason == 0x86


def test_a_user_name_selects_a_virtual_host_with_its_own_topics_and_client_ids(connect, broker, login, name):
    keywords = login()
    inside = {**keywords, "user": f"{name}:{keywords['user']}"}
    broker.api.put(f"vhosts/{name}")
    assert connect.refused(name, **inside).reason == 0x87
    broker.api.put(f"permissions/{name}/{keywords['user']}", **ALL)
    there, here = (connect.subscriber(name, client_id=name, stored=True, **it) for it in (inside, keywords))
    there.publish(name, "there", retain=True)
    here.publish(name, "here")
    assert (there.payloads(), here.payloads()) == ([b"there"], [b"here"])
    assert (connect.subscriber(name, **inside).payloads(), connect.subscriber(name).payloads()) == ([b"there"], [])


@pytest.mark.parametrize("parameter", ["mqtt_port_to_vhost_mapping", "mqtt_default_vhosts"])
def test_the_other_ways_to_select_a_virtual_host_are_reported_as_unsupported(broker, parameter):
    status, answer = broker.api.request("POST", "definitions", {"global_parameters": [{"name": parameter, "value": {"1883": "a"}}]})[:2]
    assert (status, answer["left_out"]) == (200, [f"global parameter '{parameter}'"])
    assert broker.api.request("PUT", f"global-parameters/{parameter}", {"value": {"1883": "a"}})[0] == 400


def test_a_whole_user_name_comes_before_a_virtual_host(connect, broker, name):
    broker.api.put(f"vhosts/{name}")
    broker.api.add_user(f"{name}:guest")
    connect(name, user=f"{name}:guest", password="secret")
    shown = broker.connection(name)
    assert (shown["user"], shown["vhost"]) == (f"{name}:guest", "/")


@pytest.mark.parametrize("patterns", [{"write": "^mqtt-"}, {"topics": {"write": "^other$"}}], ids=["exchange", "topic"])
def test_a_forbidden_publish_reaches_no_subscriber(connect, login, name, patterns):
    watcher, keywords = connect.subscriber(name), login(**patterns)
    client = connect(**keywords)
    assert [client.publish(name, "a", qos, retain=True) for qos in (1, 2)] == [0x87, 0x87]
    assert is_closed_by(client, client.encode.publish(name, qos=0)) and client.ending() == 0x87
    old = connect(version=V311, **keywords)
    assert is_closed_by(old, old.encode.publish(name)) and old.inbox == []
    assert connect.refused(name, will={"topic": name}, **keywords).reason == 0x87
    assert watcher.payloads() == connect.subscriber(name).payloads() == []


@pytest.mark.parametrize(("version", "reason"), [(V311, 0x80), (V5, 0x87)])
@pytest.mark.parametrize("patterns", [{"read": "^mqtt-"}, {"read": "^amq"}, {"write": "^amq"}, {"configure": "^amq"}], ids=str)
def test_subscribing_needs_the_exchange_and_all_permissions_on_the_queue(connect, login, name, patterns, reason):
    assert connect(**login(**patterns)).subscribe(name, f"$share/group/{name}") == [reason, reason]


def test_a_stored_session_needs_permissions_on_its_queue(connect, broker, login, name):
    assert connect.refused(name, stored=True, **login(configure="^amq")).reason == 0x87
    assert not broker.has_queue(queue_of(name))


def test_a_refused_filter_gets_no_retained_message_and_leaves_the_others(connect, login, name):
    publisher, client = connect(), connect(**login({"read": rf"^({name}\.open|marker\..*)$"}))
    for level in ("open", "secret"):
        publisher.publish(f"{name}/{level}", level, retain=True)
    assert client.subscribe(f"{name}/secret", f"{name}/open", f"{name}/#", f"$share/group/{name}/secret") == [0x87, 1, 0x87, 0x87]
    assert client.payloads() == [b"open"]


def test_patterns_can_name_the_client_id_and_the_user(connect, login, name):
    own = r"^(devices\.{client_id}|users\.{username})(\.|$)"
    queues = r"^(amq\.topic|mqtt-subscription-{client_id}qos.*)$"
    keywords = login({"write": own, "read": own}, configure=queues, write=queues, read=queues)
    client = connect(f"{name}.1", stored=True, **keywords)
    topics = [f"devices/{name}.1/a", f"users/{keywords['user']}", f"devices/{name}/1/a", f"devices/{name}x1/a", "users/guest"]
    assert client.subscribe(*topics) == [1, 1, 0x87, 0x87, 0x87]
    assert [client.publish(topic) for topic in topics] == [0, 0, 0x87, 0x87, 0x87]


@pytest.mark.parametrize(
    ("user", "own", "foreign"), [("{}.lee", "{}.lee", "{}/lee"), ("*", "*", "+"), ("+", None, "+"), ("#", None, "#"), ("{}/lee", None, "{}/lee")]
)
def test_a_user_name_is_one_level_of_a_topic(connect, broker, name, user, own, foreign):
    path = quote(user := user.format(name), safe="")
    broker.api.put(f"users/{path}", password="secret", tags="")
    broker.api.put(f"permissions/%2F/{path}", **ALL)
    restrict(broker, path, write=r"^home\.{username}(\.|$)", read=r"^home\.{username}(\.|$)")
    client = connect(user=user, password="secret")
    assert client.subscribe(f"home/{foreign.format(name)}") == [0x87]
    if own:
        assert client.subscribe(f"home/{own.format(name)}/#") == [1] and client.publish(f"home/{own.format(name)}/door") == 0


@pytest.mark.parametrize("stored", [False, True])
def test_a_takeover_needs_the_permission_to_publish_the_will(connect, login, name, stored):
    sensor = connect(name, stored=stored, will={"topic": f"{name}/gone"})
    assert connect.refused(name, **login({"write": "^other$"})).reason == 0x87
    assert sensor.ping()
    connect(name, **login({"write": f"^{name}" if stored else ".*"}))


@pytest.mark.parametrize(("client_id", "level"), [("+", "+"), ("#", "#"), ("a/b", "a/b"), (".*", "other"), ("a|.*", "other")])
def test_a_client_id_cannot_widen_a_pattern(connect, login, client_id, level):
    client = connect(client_id, **login({"read": r"^devices\.{client_id}$"}))
    assert client.subscribe(f"devices/{level}") == [0x87]


@pytest.mark.parametrize("clean", [False, True])
@pytest.mark.parametrize("patterns", [{"read": r"^amq\.topic$"}, {"topics": {"read": "^other$"}}], ids=["queue", "filter"])
def test_the_session_of_another_user_is_refused_without_its_permissions(connect, login, name, patterns, clean):
    owner = connect.subscriber(name, client_id=name, stored=True)
    assert connect.refused(name, stored=not clean, **login(**patterns)).reason == 0x87
    owner.publish(name, "still here")
    assert owner.payloads() == [b"still here"]


def test_the_temporary_session_of_another_user_is_not_closed_without_its_permissions(connect, login, name):
    owner = connect.subscriber(name, client_id=name)
    assert connect.refused(name, **login(read="^$")).reason == 0x87
    assert owner.ping()


def test_a_user_who_may_read_everything_in_a_session_can_take_it_over(connect, login, name):
    connect.subscriber(name, client_id=name, stored=True).disconnect()
    connect().publish(name, "kept")
    assert connect(name, stored=True, **login()).payloads() == [b"kept"]


def test_the_next_user_of_a_session_gets_no_message_of_an_ended_subscription(connect, login, name):
    owner = connect.subscriber(name, client_id=name, stored=True)
    owner.publish(name, "secret")
    owner.expect(PUBLISH)
    owner.unsubscribe(name)
    assert connect(name, stored=True, **login({"read": r"^marker\."})).payloads() == []


def test_a_queue_that_an_amqp_client_has_declared_gives_it_no_messages(connect, broker, name):
    with broker.connect() as connection:
        channel = connection.channel()
        channel.queue_declare(name, durable=True)
        channel.queue_declare(f"mqtt-share/group/{name}", durable=True)
        channel.queue_declare(queue_of(name), durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": name})
        client = connect(name, stored=True)
        assert client.subscribe(name, f"$share/group/{name}") == [1, 0x87]
        assert "x-dead-letter-exchange" not in broker.queue(queue_of(name))["arguments"]
        client.disconnect()
        connect().publish(name, "secret")
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
            channel.basic_get(queue_of(name))


def test_a_connect_suspends_the_filters_that_are_no_longer_permitted(connect, broker, login, name):
    keywords, publisher = login(), connect()
    connect.subscriber(f"{name}/kept", f"{name}/withdrawn", client_id=name, stored=True, **keywords).disconnect()
    restrict(broker, keywords["user"], read=r"kept$|^marker\.")
    client = connect(name, stored=True, **keywords)
    assert [publisher.publish(f"{name}/{level}", level) for level in ("withdrawn", "kept")] == [0x10, 0]
    assert client.payloads() == [b"kept"]


@pytest.mark.parametrize("prefix", ["", "$share/group/"])
def test_a_suspended_filter_resumes_with_its_permission_unless_it_was_unsubscribed(connect, broker, login, name, prefix):
    keywords, publisher, levels = login(), connect(), ("resumed", "ended")
    connect.subscriber(*(f"{prefix}{name}/{it}" for it in levels), client_id=name, stored=True, **keywords).disconnect()
    restrict(broker, keywords["user"], read=r"^marker\.")
    connect(name, stored=True, **keywords).disconnect()
    client = connect(name, stored=True, **keywords)
    assert client.unsubscribe(f"{prefix}{name}/ended") == [0]
    restrict(broker, keywords["user"], read=".*")
    assert client.ending() == 0x87
    client = connect(name, stored=True, **keywords)
    for level in levels:
        publisher.publish(f"{name}/{level}", level)
    message = client.receive()
    assert (message.payload, message.qos) == (b"resumed", 1)
    restrict(broker, keywords["user"], read="^.*")
    assert client.payloads() == []


@pytest.mark.parametrize("stored", [False, True])
@pytest.mark.parametrize("prefix", ["", "$share/group/"])
def test_withdrawing_a_topic_closes_only_the_connections_that_subscribe_to_it(connect, broker, login, name, stored, prefix):
    keywords, levels = login(), ("kept", "withdrawn")
    kept, withdrawn = (connect.subscriber(f"{prefix}{name}/{it}", client_id=name + it, stored=stored, **keywords) for it in levels)
    # This excludes the exchange that stores the memberships in shared subscriptions, which needs no permission.
    broker.api.put(f"permissions/%2F/{keywords['user']}", **{**ALL, "read": r"^(mqtt-|amq\.topic$)"})
    restrict(broker, keywords["user"], read=r"kept$|^marker\.")
    for level in levels:
        connect().publish(f"{name}/{level}", level)
    assert withdrawn.ending() == 0x87 and not [it for it in withdrawn.inbox if it.kind == PUBLISH]
    assert kept.receive().payload == b"kept"
    assert connect(f"{name}withdrawn", stored=stored, **keywords).payloads() == []


def test_deleting_a_user_closes_its_connections(connect, broker, login):
    client = connect(**(keywords := login()))
    broker.api.delete(f"users/{keywords['user']}")
    assert client.ending() in (0x87, 0x98)


@pytest.mark.parametrize(
    "attempt",
    [
        pytest.param(lambda channel, queue: channel.basic_get(queue), id="get"),
        pytest.param(lambda channel, queue: channel.basic_consume(queue, print), id="consume"),
        pytest.param(lambda channel, queue: channel.queue_bind(queue, "amq.topic", "#"), id="bind"),
    ],
)
def test_amqp_clients_cannot_use_the_queue_of_a_session(connect, broker, name, attempt):
    connect(name, stored=True).disconnect()
    with broker.connect() as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker) as refusal:
        attempt(connection.channel(), queue_of(name))
    assert refusal.value.reply_code == 403


def test_amqp_clients_cannot_write_into_the_ledger_of_a_session(connect, broker, name):
    client = connect(name, stored=True)
    client.publish(name, qos=2)
    with broker.connect() as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", f"mqtt-subscription-{name}qos2", b"forged")
    assert client.publish(name, qos=2) == 0


def test_deleting_its_queue_ends_a_session(connect, broker, name):
    client = connect.subscriber(name, client_id=name, stored=True)
    broker.api.delete(f"queues/%2F/{queue_of(name)}")
    assert client.ending() >= 0x80
    until(lambda: not [it for it in broker.api.get("queues") if name in it["name"]], "the deletion of the session's other queues")
    assert not connect(name, stored=True).connack.session_present
