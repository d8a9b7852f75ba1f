"""Logins and permissions from a service with the protocol of RabbitMQ's HTTP backend."""

import json
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pika
import pytest

from cluster import members as cluster
from operations.backends.services import HttpService, is_refused, login
from operations.drop_in.server import Server
from support import provided, rabbitmq
from support.client import Client
from support.mqtt import Mqtt
from support.session import Session
from support.waiting import pump_until, until


@pytest.fixture
def service():
    with closing(HttpService()) as service:
        yield service


def backends(service, order=("internal", "http"), http=None, **more):
    return {"auth_backends": {"order": order, "cache": "1 s", "http": service.urls | (http or {})} | more}


@pytest.fixture
def start(make_node, service):
    return lambda **settings: make_node(json.dumps(backends(service, **settings))).start()


def channel_of(node, *arguments):
    channel = node.connect(**login(*arguments)).channel()
    channel.confirm_delivery()
    return channel


def is_forbidden(action, *arguments):
    try:
        action(*arguments)
    except pika.exceptions.ChannelClosedByBroker as error:
        return error.reply_code == 403
    return False


def await_close(connection):
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker) as closed:
        pump_until(connection, lambda: False, "the end of the connection")
    return closed.value.reply_text


def work(port):
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, **login("ann"))) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("orders", durable=True)
        channel.queue_bind("orders", "amq.topic", "eu.#")
        for exchange, key in [("amq.topic", "eu.1"), ("", "orders"), ("amq.direct", "not a topic")]:
            channel.basic_publish(exchange, key, b"order")
        assert channel.basic_get("orders")[2] == b"order"


def conf(service, method):
    paths = "".join(f"auth_http.{name.replace('url', 'path')} = {url}\n" for name, url in service.urls.items())
    return f"auth_backends.1 = http\nauth_http.http_method = {method}\n{paths}"


def cached(milliseconds):
    return f"auth_backends.1 = cache\nauth_cache.cached_backend = http\nauth_cache.cache_ttl = {milliseconds}\n"


def questions(service):
    # RabbitMQ also passes on what it knows about the client, which depends on its version.
    keys = {"username", "password", "vhost", "ip", "tags", "resource", "name", "permission", "routing_key"}
    keys |= {"variable_map.username", "variable_map.vhost"}
    return {(kind, *sorted((key, value) for key, value in question.items() if key in keys)) for kind, question in service.requests}


@pytest.mark.parametrize("method", ["get", "post"])
def test_the_service_is_asked_each_question_once(make_node, service, method):
    server = make_node(conf(service, method) + cached(3_600_000), kind=Server).start()
    work(server.port)
    work(server.port)
    asked = [(kind, it.get("permission"), it.get("name"), it.get("routing_key")) for kind, it in service.requests]
    assert len(asked) == len(set(asked)) and ("resource", "write", "amq.default", None) in asked
    assert [it[1:] for it in asked if it[0] == "topic"] == [("read", "amq.topic", "eu.#"), ("write", "amq.topic", "eu.1")]
    assert is_refused(server, "guest", "guest")


@pytest.mark.long
def test_rabbitmq_asks_the_same_questions(make_node, service, tmp_path):
    work(make_node(conf(service, "post"), kind=Server).start().port)
    ours, service.requests = questions(service), []
    with rabbitmq.running(tmp_path, Path(provided("RABBITMQ")) / "4.2.5/environment", ["auth_backend_http"], conf(service, "post")) as peer:
        work(peer.port)
    assert questions(service) == ours


def test_each_kind_of_denial_is_enforced(start, service):
    node = start()
    Client(node).put("vhosts/closed")
    service.denied = {"closed", "secrets", "us.1"}
    assert is_refused(node, "ann", "wrong") and is_refused(node, "bob") and is_refused(node, "ann", "secret", "closed")
    assert is_forbidden(channel_of(node, "ann").queue_declare, "secrets")
    assert is_forbidden(channel_of(node, "ann").basic_publish, "amq.topic", "us.1", b"")
    assert not is_forbidden(channel_of(node, "ann").basic_publish, "amq.direct", "us.1", b"")
    assert Client(node, "ann:secret").request("PUT", "queues/%2F/secrets", {})[0] == 403


@pytest.mark.parametrize("method", ["get", "post"])
def test_a_name_stays_one_parameter_and_an_empty_password_is_never_sent(start, service, method):
    node, name = start(http={"method": method}), "x&username=ann#?é %41+"
    assert is_refused(node, name) and is_refused(node, "ann", "")
    assert service.requests == [("user", {"username": name, "password": "secret"})]


def test_withdrawn_access_ends_on_open_connections(start, service):
    node = start()
    consumer, publisher, idle = (channel_of(node, "ann") for _ in range(3))
    consumer.basic_consume(consumer.queue_declare("orders").method.queue, print)
    publisher.basic_publish("amq.fanout", "", b"")
    service.denied = {"orders", "amq.fanout"}
    assert "read access to queue 'orders'" in await_close(consumer.connection)
    until(lambda: is_forbidden(publisher.basic_publish, "amq.fanout", "", b""), "the refusal of a cached route")
    del service.users["ann"]
    assert "no longer accepts" in await_close(idle.connection)
    assert is_refused(node, "ann")


@pytest.mark.parametrize("denied", ["amq.topic", "secret.#"])
def test_a_withdrawn_exchange_or_topic_closes_its_subscriber(start, service, denied):
    channel = channel_of(start(), "ann")
    channel.queue_bind(channel.queue_declare("", exclusive=True).method.queue, "amq.topic", "secret.#")
    service.denied = {denied}
    assert denied in await_close(channel.connection)


def test_a_service_that_hangs_refuses_new_logins_and_disturbs_no_connection(start, service):
    node = start(timeout="60 s")
    channels = [channel_of(node, "ann"), channel_of(node, "guest", "guest")]

    def pass_messages():
        for channel in channels:
            channel.basic_publish("", channel.queue_declare("orders").method.queue, b"order")
            assert channel.basic_get("orders", auto_ack=True)[2] == b"order"

    pass_messages()
    service.is_responding.clear()
    service.requests.clear()
    with ThreadPoolExecutor(40) as pool:
        logins = [pool.submit(is_refused, node, f"user-{number}") for number in range(39)]
        logins.append(pool.submit(lambda: Client(node, "web:secret").request("GET", "whoami")[0] == 401))
        until(lambda: len({question["username"] for _, question in service.requests}) == 41, "all requests")
        pass_messages()
        assert not is_refused(node, "guest", "guest") and Client(node).get("whoami")
        assert not any(waiting.done() for waiting in logins)
        service.is_responding.set()
        assert all(waiting.result() for waiting in logins)


def test_an_outage_is_logged_without_the_password_and_locks_no_user_out(start, service):
    node = start(timeout="100 ms", http={"method": "get"})
    service.is_responding.clear()
    assert all(is_refused(node, "ann") for _ in range(20))
    until(lambda: "is not responding" in node.log(), "the outage in the log")
    assert "secret" not in node.log()
    assert Client(node, "ann:secret").request("GET", "whoami")[0] == 503
    service.is_responding.set()
    until(lambda: not is_refused(node, "ann"), "a login")
    assert "too many" not in node.log()


def test_a_user_for_whom_the_service_is_slow_delays_neither_the_login_nor_the_withdrawal_of_another(start, service):
    node, service.users["bob"], service.slow_user = start(timeout="1 s"), "", "ann"
    channel_of(node, "ann")
    service.is_responding.clear()
    until(lambda: "is not responding" in node.log(), "the timeout")
    connection = channel_of(node, "bob").connection
    del service.users["bob"]
    assert "no longer accepts" in await_close(connection)


def test_an_error_page_is_no_permission_and_is_logged_for_open_connections(start, service):
    node = start()
    channel_of(node, "ann")
    service.users["bob"], service.status = "", 404
    assert is_refused(node, "bob")
    until(lambda: "keep their permissions" in node.log(), "the warning")
    assert "404" in node.log()


def test_open_connections_end_when_an_outage_lasts(start, service):
    node = start(outage_limit="1 s")
    connection = node.connect(**login("ann"))
    service.status = 500
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="login backend"):
        pump_until(connection, lambda: False, "the connection's end")
    service.status = 200
    assert not is_refused(node, "ann")


def test_a_user_of_the_service_does_not_become_the_internal_user_of_that_name(start, service):
    node, service.users["guest"] = start(), "policymaker"
    service.denied = {"secrets"}
    assert is_forbidden(channel_of(node, "guest").queue_declare, "secrets")
    shovel = {"src-uri": "amqp://", "src-queue": "secrets", "dest-uri": "amqp://", "dest-queue": "mine"}
    for client in [Client(node, "guest:secret"), Session(node, "guest", "secret")]:
        assert client.get("whoami")["tags"] == ["policymaker"]
        assert "would outlive" in client.refused(400, "PUT", "parameters/shovel/%2F/s", value=shovel)


def test_internal_permissions_need_an_internal_user(start, service):
    node = start(http={"permissions": "internal"})
    assert is_refused(node, "ann")
    Client(node).put("users/ann", password="", tags="monitoring")
    Client(node).put("permissions/%2F/ann", configure="^mine", write="", read="")
    assert not is_forbidden(channel_of(node, "ann").queue_declare, "mine")
    assert is_forbidden(channel_of(node, "ann").queue_declare, "other")
    assert Client(node, "ann:secret").get("whoami")["tags"] == ["monitoring"]
    assert {kind for kind, _ in service.requests} == {"user"}


def test_a_session_works_on_every_node_and_ends_with_its_login(members, service):
    first, second, _ = nodes = members.planned(3)
    for node in nodes:
        node.settings |= backends(service)
    cluster.together(*cluster.start(*nodes))
    session, service.denied = Session(first, "ann", "secret"), {"secrets"}
    session.server = second
    session.put("queues/%2F/orders", durable=True)
    assert session.request("PUT", "queues/%2F/secrets", {})[0] == 403
    del service.users["ann"]
    until(lambda: session.status(first) == session.status(second) == 401, "the end of the session")


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"order": ["internal"]}, "does not name this backend"),
        ({"order": ["http", "ldap"]}, "auth_backends.ldap.urls: not set"),
        ({"http": {"resource_url": ""}}, "expected vhost_url and resource_url"),
        ({"http": {"user_url": "service/user"}}, "auth_backends.http.user_url: invalid URL"),
    ],
)
def test_an_incomplete_configuration_is_refused(make_node, service, settings, expected):
    node = make_node(json.dumps(backends(service, **settings)))
    node.spawn()
    assert node.ended() == 2 and expected in node.log()


def test_every_question_about_an_mqtt_client_has_its_id(start, service):
    node = start()
    for client_id in ("first", "second"):
        service.requests.clear()
        with Mqtt(node.port) as client:
            assert client.connect(client_id, user="ann", password="secret").reason == 0
            assert client.subscribe("a/b") == [1] and client.publish("a/b") == 0
        asked = [(kind, question) for kind, question in service.requests if question["client_id"] == client_id]
        assert {kind for kind, _ in asked} == {"user", "vhost", "resource", "topic"}
        assert {question["variable_map.client_id"] for kind, question in asked if kind == "topic"} == {client_id}


def test_a_device_is_checked_as_rabbitmq_checks_it(start, service):
    node, decide = start(), service.decide
    queues = {"mqtt-subscription-d1qos1"}
    service.decide = lambda kind, it: "deny" if it.get("resource") == "queue" and it["name"] not in queues else decide(kind, it)
    Client(node).put("vhosts/tenant")
    with Mqtt(node.port) as client:
        assert client.connect("d1", user="tenant:ann", password="secret").reason == 0
        assert client.subscribe("a/b") == [1]
        assert service.requests[0] == ("user", {"username": "ann", "password": "secret", "client_id": "d1", "vhost": "tenant"})
        rounds = count(service, "user")
        until(lambda: count(service, "user") >= rounds + 4, "more rounds")
        assert client.publish("a/b") == 0
    assert {it["name"] for _, it in service.requests if it.get("resource") == "queue"} == queues


def test_an_outage_removes_no_stored_subscription(make_node, service):
    settings = backends(service)
    settings["auth_backends"] |= {"cache": "0 s", "recheck": False}
    node, decide, session = make_node(json.dumps(settings)).start(), service.decide, {"user": "ann", "password": "secret", "stored": True}
    with Mqtt(node.port) as device:
        assert device.connect("device", **session).reason == 0 and device.subscribe("a/b") == [1]
        device.disconnect()
    with Mqtt(node.port) as sender:
        assert sender.connect("sender", user="ann", password="secret").reason == 0 and sender.publish("a/b", b"kept") == 0
    service.decide = lambda kind, question: "busy" if kind == "topic" else decide(kind, question)
    with Mqtt(node.port) as device:
        assert device.connect("device", **session).reason == 0x88
    service.decide = decide
    with Mqtt(node.port) as device:
        assert device.connect("device", **session).reason == 0 and device.receive().payload == b"kept"


def count(service, kind):
    return sum(asked == kind for asked, _ in service.requests)


def test_only_what_a_connection_depends_on_is_asked_again(start, service):
    channel = channel_of(start(), "ann")
    channel.basic_consume(channel.queue_declare("orders").method.queue, print)
    for number in range(50):
        channel.basic_publish("amq.topic", f"key.{number}", b"")

    def last_rounds_are_idle():
        service.requests.clear()
        until(lambda: count(service, "user") >= 3, "three rounds")
        return {(kind, it.get("permission")) for kind, it in service.requests} == {("user", None), ("vhost", None), ("resource", "read")}

    until(last_rounds_are_idle, "rounds without the routing keys")
    service.denied = {"key.7"}
    assert is_forbidden(channel.basic_publish, "amq.topic", "key.7", b"")


def test_the_stand_in_asks_at_each_login_and_not_for_idle_clients(make_node, service):
    # The cache makes the rounds short. Without it, they are 30 s apart.
    server = make_node(conf(service, "post") + cached(200), kind=Server).start()
    idle, service.users["web"] = channel_of(server, "ann"), "management"
    idle.basic_consume(idle.queue_declare("orders").method.queue, print)
    idle.basic_publish("amq.topic", "key", b"")
    service.requests.clear()
    del service.users["ann"]
    session = Session(server, "web", "secret")
    until(lambda: count(service, "user") >= 6, "the rounds for a session of the console")
    assert {it["username"] for _, it in service.requests} == {"web"}
    service.denied = {"key"}
    assert is_forbidden(idle.basic_publish, "amq.topic", "key", b"") and idle.connection.is_open
    del service.users["web"]
    until(lambda: session.status(server) == 401, "the end of the session")

    server, service.users["ann"] = make_node(conf(service, "post"), kind=Server).start(), ""
    connection, service.denied = server.connect(**login("ann")), {"orders"}
    assert is_forbidden(connection.channel().queue_declare, "orders")
    service.denied = set()
    assert not is_forbidden(connection.channel().queue_declare, "orders")
    del service.users["ann"]
    assert is_refused(server, "ann")


@pytest.mark.long
def test_1000_idle_devices_cause_no_request_with_the_stand_ins_defaults(make_node, service):
    settings = conf(service, "post") + "mqtt.listeners.tcp.default = " + (address := cluster.free_address())
    server = make_node(settings, "rabbitmq_management,rabbitmq_mqtt", kind=Server).start()
    with ExitStack() as stack:
        devices = []
        for number in range(1000):
            devices.append(device := stack.enter_context(Mqtt(int(address.split(":")[1]))))
            assert device.connect(f"d{number}", user="ann", password="secret").reason == 0
            assert device.subscribe(f"commands/{number}") == [1] and device.publish(f"readings/{number}") in (0, 0x10)
        service.requests.clear()
        # The absence of requests is the result, so the test waits for two rounds of 30 s.
        end = time.monotonic() + 65
        until(lambda: service.requests or time.monotonic() > end, "two rounds", deadline=90, pause=0.5)
        assert service.requests == [] and all(device.ping() for device in devices) and "login backend" not in server.log()


def test_an_unusable_backend_shows_in_health_a_metric_and_a_finding(start, service):
    api = Client(node := start())

    def report():
        with urllib.request.urlopen(f"{node.http}/health/ready") as health, urllib.request.urlopen(f"{node.http}/metrics") as metrics:
            return json.load(health), 'fairlead_login_backend_up{backend="http"} 1' in metrics.read().decode()

    service.status = 500
    assert is_refused(node, "ann")
    health, is_up = report()
    assert health["status"] == "degraded" and "login backend http" in json.dumps(health) and not is_up
    until(lambda: "login_backend" in [finding["code"] for finding in api.get("findings")], "the finding")
    service.status = 200
    assert not is_refused(node, "ann") and report() == ({"status": "ok", "reasons": []}, True)
