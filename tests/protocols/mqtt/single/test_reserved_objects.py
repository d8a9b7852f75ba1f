"""Other protocols and the HTTP API cannot change the queues and exchanges that MQTT clients cause.

The objects are found by comparison, so a new kind is tested as soon as the adapter creates it.
"""

from urllib.parse import quote

import pika
import pytest

from support.client import Client
from support.waiting import until

ON_QUEUES = {
    "purge": lambda channel, name: channel.queue_purge(name),
    "delete": lambda channel, name: channel.queue_delete(name),
    "get": lambda channel, name: channel.basic_get(name),
    "consume": lambda channel, name: channel.basic_consume(name, print),
    "bind": lambda channel, name: channel.queue_bind(name, "amq.topic", "#"),
    "unbind": lambda channel, name: channel.queue_unbind(name, "amq.topic", "home.#"),
    "publish": lambda channel, name: channel.basic_publish("", name, b"forged"),
}
ON_EXCHANGES = {
    "delete": lambda channel, name: channel.exchange_delete(name),
    "bind a queue": lambda channel, name: channel.queue_bind("own", name, ""),
    "bind from": lambda channel, name: channel.exchange_bind("own", name),
    "bind to": lambda channel, name: channel.exchange_bind(name, "own"),
    "unbind": lambda channel, name: channel.exchange_unbind("amq.topic", name),
    "dead letters": lambda channel, name: channel.queue_declare("new", arguments={"x-dead-letter-exchange": name}),
    "alternate": lambda channel, name: channel.exchange_declare("new", arguments={"alternate-exchange": name}),
    "publish": lambda channel, name: channel.basic_publish(name, "home.door", b"forged"),
}
OVER_HTTP = [
    ("DELETE", "", None),
    ("DELETE", "/contents", None),
    ("POST", "/get", {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}),
    ("POST", "/discard", {"count": 1}),
    ("POST", "/move", {"destination": "own", "count": 1}),
]


def names(node, kind):
    return {it["name"] for it in node.api.get(kind)}


@pytest.fixture
def node(start):
    node = start()
    node.api.add_user("bob", tags="policymaker,management")
    return node


@pytest.fixture
def created(node, connect):
    """The queues and the exchanges of two devices that use every feature."""
    before = [names(node, kind) for kind in ("queues", "exchanges")]
    hub = connect("hub", to=node, stored=True, will={"topic": "home/alarm", "retain": True})
    assert hub.subscribe("home/#", "$share/group/shared") == [1, 1] and hub.publish("home/door", "locked", qos=2, retain=True) == 0
    assert connect("lamp", to=node).subscribe("lamp") == [1]
    return [names(node, kind) - earlier for kind, earlier in zip(("queues", "exchanges"), before, strict=True)]


def channel_of_bob(node):
    channel = node.connect(credentials=pika.PlainCredentials("bob", "secret")).channel()
    channel.confirm_delivery()
    channel.queue_declare("own")
    channel.exchange_declare("own", "fanout")
    return channel


def retained(connect, node):
    return connect.subscriber("#", to=node).payloads()


def test_a_user_with_every_permission_changes_nothing(node, created, connect):
    queues, exchanges = created
    assert len(queues) >= 7 and exchanges
    connection, permitted = channel_of_bob(node).connection, []
    for objects, actions in [(queues, ON_QUEUES), (exchanges, ON_EXCHANGES)]:
        for name in objects:
            for what, action in actions.items():
                channel = connection.channel()
                channel.confirm_delivery()
                try:
                    action(channel, name)
                    permitted.append((what, name))
                except pika.exceptions.ChannelClosedByBroker as error:
                    assert error.reply_code == 403, (what, name)
    for name in queues:
        for method, path, body in OVER_HTTP:
            status = Client(node, "bob:secret").request(method, f"queues/%2F/{quote(name, safe='')}{path}", body)[0]
            # The queue of a temporary session is also exclusive, which may be noticed first.
            if status != 403 and not (status == 400 and "qos0" in name):
                permitted.append((method, path, name, status))
    assert permitted == [] and retained(connect, node) == [b"locked"]
    assert node.connect().channel().queue_purge("amq.mqtt.retained").method.message_count == 1, "an administrator may"


@pytest.mark.usefixtures("created")
@pytest.mark.parametrize(("exchange", "key"), [("amq.mqtt.members", "home.door"), ("", "amq.mqtt.retained"), ("", "amq.mqtt.inbox")])
def test_neither_dead_letters_nor_an_alternate_lead_there(node, connect, exchange, key):
    channel, bob = channel_of_bob(node), Client(node, "bob:secret")
    definitions = {"queues": {"dead-letter-exchange": exchange, "dead-letter-routing-key": key}, "exchanges": {"alternate-exchange": exchange}}
    for kind, definition in definitions.items():
        bob.put(f"policies/%2F/{kind}", pattern="^own$", definition=definition, **{"apply-to": kind})
    channel.basic_publish("own", key, b"by an alternate")
    channel.basic_publish("", "own", b"a dead letter")
    channel.basic_reject(channel.basic_get("own")[0].delivery_tag, requeue=False)
    until(lambda: any(it["reason"] == "dead_letter_unroutable" for it in node.api.get("discards?queue=own")["sources"]), "the discard")
    assert retained(connect, node) == [b"locked"]
