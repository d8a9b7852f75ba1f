"""What clients can observe of a broker on RabbitMQ's default ports. A false value means that access was refused."""

import socket
import ssl
from contextlib import suppress
from types import SimpleNamespace

import pika
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker

from support.client import Client
from support.mqtt import Closed, Mqtt
from support.waiting import TIMEOUT

# An address of the test's own network namespace that is not a loopback address.
AFAR = "192.0.2.7"
PLACES = {"nearby": "127.0.0.1", "afar": AFAR}
LOGINS = [
    *(("guest", password) for password in ("guest", "secret", "other")),
    *(("app", password) for password in ("secret", "other")),
    *((name, "secret") for name in ("ann", "bob", "CORP\\ann", "bob@corp.example")),
]


def connect(host, credentials, vhost="/", port=5672, **more):
    parameters = pika.ConnectionParameters(host, port, vhost, credentials, socket_timeout=TIMEOUT, stack_timeout=TIMEOUT, **more)
    try:
        return pika.BlockingConnection(parameters)
    except (AMQPConnectionError, OSError, pika.adapters.utils.connection_workflow.AMQPConnectorException):
        return None


def succeeds(connection, action):
    channel = connection.channel()
    channel.confirm_delivery()
    try:
        return action(channel) is not False
    except ChannelClosedByBroker:
        return False


def is_dead_lettered(channel):
    channel.basic_publish("", "shop.work", b"job")
    channel.basic_reject(channel.basic_get("shop.work")[0].delivery_tag, requeue=False)
    # No event tells that a message was discarded, so this waits for a dead letter that may never come.
    is_there = next(channel.consume("shop.dead", auto_ack=True, inactivity_timeout=2))[0] is not None
    channel.cancel()
    return is_there


ACTIONS = {
    "declares its queues": lambda it: [it.queue_declare(name, durable=True) for name in ("shop.work", "shop.dead")],
    "declares another queue": lambda it: it.queue_declare("other", durable=True),
    "declares it as quorum": lambda it: it.queue_declare("shop.work", durable=True, arguments={"x-queue-type": "quorum"}),
    "declares it as classic": lambda it: it.queue_declare("shop.work", durable=True, arguments={"x-queue-type": "classic"}),
    "publishes to ann's topic": lambda it: it.basic_publish("amq.topic", "home.ann.door", b""),
    "publishes to bob's topic": lambda it: it.basic_publish("amq.topic", "home.bob.door", b""),
    "binds all topics": lambda it: it.queue_bind("shop.dead", "amq.topic", "other.#"),
}


def is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def over_mqtt(user, password):
    """Whether the login and two subscriptions succeed."""
    with suppress(Closed, OSError), Mqtt(1883) as client:
        if client.connect("device", user=user, password=password).reason == 0:
            return [True, client.subscribe("home/ann/#") == [1], client.subscribe("home/bob/#") == [1]]
    return [False] * 3


def over_stomp(user, password):
    login = f"login:{user}\npasscode:{password}\n" if user else ""
    with socket.create_connection(("127.0.0.1", 61613), TIMEOUT) as client:
        client.sendall(f"CONNECT\naccept-version:1.2\nhost:/\n{login}\n\0".encode())
        return client.recv(999).startswith(b"CONNECTED")


def of_login(user, password, seen_vhosts):
    for place, host in PLACES.items():
        status, answer = Client(SimpleNamespace(http=f"{host}:15672"), f"{user}:{password}").request("GET", "whoami")
        yield f"has tags from {place}", sorted(answer["tags"]) if status == 200 else []
        for vhost in ("/", "shop"):
            connection = connect(host, pika.PlainCredentials(user, password), vhost)
            yield f"opens {vhost} from {place}", connection is not None
            if connection and place == "nearby":
                yield from ((f"{what} in {vhost}", succeeds(connection, action)) for what, action in ACTIONS.items())
                if vhost not in seen_vhosts:
                    seen_vhosts.add(vhost)
                    yield f"gets a dead letter in {vhost}", succeeds(connection, is_dead_lettered)
            if connection:
                connection.close()


def of_devices(user, password):
    if is_open(1883):
        yield from zip(("logs in over MQTT", "subscribes to ann", "subscribes to bob"), over_mqtt(user, password), strict=True)
    if is_open(61613) and "\\" not in (user or ""):
        yield "logs in over STOMP", over_stomp(user, password)


def of_certificates(authority, pairs):
    for name, context in [("without a certificate", authority.context()), *((f"with {it}", authority.context(pairs[it])) for it in pairs)]:
        logins = {"EXTERNAL": pika.credentials.ExternalCredentials()}
        logins |= {user: pika.PlainCredentials(user, password) for user, password in [("app", "secret"), ("guest", "guest")]}
        for login, credentials in logins.items():
            with suppress(ssl.SSLError):
                connection = connect("127.0.0.1", credentials, port=5671, ssl_options=pika.SSLOptions(context, "localhost"))
                yield f"{login} {name}", connection is not None
                if connection:
                    yield f"{login} {name} declares another queue", succeeds(connection, ACTIONS["declares another queue"])
                    connection.close()


def observe(authority, pairs):
    """Everything that has succeeded."""
    seen, vhosts = {}, set()
    for user, password in LOGINS:
        seen |= {f"{user}:{password} {what}": value for what, value in [*of_login(user, password, vhosts), *of_devices(user, password)]}
    seen |= {f"without credentials {what}": value for what, value in of_devices(None, None)}
    if is_open(5671):
        seen |= dict(of_certificates(authority, pairs))
    return {what: value for what, value in seen.items() if value}
