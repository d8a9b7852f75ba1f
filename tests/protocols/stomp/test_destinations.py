"""What each kind of destination means for SEND and SUBSCRIBE."""

from urllib.parse import unquote

import pika
import pytest

from protocols.stomp.wire import subscription_queue
from support.client import Client
from support.steps import channel_refused, depth, get_bodies, get_one, is_empty
from support.waiting import until

DURABLE = {"durable": "true", "auto-delete": "false"}
FLAGS = ("durable", "auto_delete", "exclusive")


@pytest.fixture
def shown(broker):
    """A queue as the HTTP API shows it, or None."""

    def look_up(name):
        status, answer = Client(broker).request("GET", f"queues/%2F/{name}")
        return answer if status == 200 else None

    return look_up


def bound_queues(broker, exchange, key):
    return [it["destination"] for it in Client(broker).get(f"exchanges/%2F/{exchange}/bindings/source") if it["routing_key"] == key]


def flags(queue):
    return {flag for flag in FLAGS if queue[flag]}


@pytest.mark.parametrize("prefix", ["/queue/", ""])
def test_send_declares_a_durable_queue(client, channel, shown, name, prefix):
    client.send(prefix + name, b"one", b"two")
    assert flags(shown(name)) == {"durable"}
    assert get_bodies(channel, name, 2) == [b"one", b"two"]


@pytest.mark.parametrize("prefix", ["/queue/", ""])
def test_subscribe_declares_a_durable_queue(client, channel, shown, name, prefix):
    client.subscribe(prefix + name)
    channel.basic_publish("", name, b"one", mandatory=True)
    message = client.message()
    assert (message.headers["destination"], message.body) == (f"/queue/{name}", b"one")
    client.disconnect()
    assert flags(shown(name)) == {"durable"}


@pytest.mark.parametrize("command", ["SEND", "SUBSCRIBE"])
@pytest.mark.parametrize("expected", [[], ["auto_delete"], ["durable", "auto_delete"], ["exclusive"]], ids=str)
def test_headers_set_the_flags_of_a_queue(client, shown, name, queue, command, expected):
    headers = {flag.replace("_", "-"): str(flag in expected).lower() for flag in FLAGS}
    client.request(command, {"destination": queue, "id": "0", **headers})
    assert flags(shown(name)) == set(expected)


@pytest.mark.parametrize("command", ["SEND", "SUBSCRIBE"])
def test_headers_set_the_arguments_of_a_queue(client, shown, name, queue, command):
    numbers = {"x-message-ttl": 600_000, "x-expires": 700_000, "x-max-length": 5, "x-max-length-bytes": 5000, "x-max-priority": 3}
    arguments = {**numbers, "x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": "7"}
    client.request(command, {"destination": queue, "id": "0", "x-custom": "not an argument", **arguments})
    assert {"x-queue-type": "classic", **shown(name)["arguments"]} == {"x-queue-type": "classic", **arguments}


@pytest.mark.fairlead_only("RabbitMQ ignores x-overflow, and takes persistent:false as a request for an exclusive queue")
def test_send_tells_queue_headers_from_message_headers(client, shown, name, queue):
    client.send(queue, b"one", headers={"x-overflow": "reject-publish", "persistent": "false"})
    assert (flags(shown(name)), shown(name)["arguments"]["x-overflow"]) == ({"durable"}, "reject-publish")


@pytest.mark.fairlead_only("RabbitMQ has no deduplication")
def test_the_deduplication_id_of_a_send_is_not_a_queue_argument(client, channel, name, queue):
    channel.queue_declare(name, durable=True, arguments={"x-deduplication-window": 600_000})
    for id in "aab":
        client.send(queue, id.encode(), headers={"x-deduplication-header": id})
    assert client.subscribe(queue).bodies(2) == [b"a", b"b"]


def test_a_header_selects_a_quorum_queue(client, shown, name, queue):
    quorum = {"x-queue-type": "quorum"}
    assert client.send(queue, b"one", headers=quorum).subscribe(queue, quorum).bodies(1) == [b"one"]
    assert shown(name)["type"] == "quorum"


def test_queue_headers_must_agree_with_an_existing_queue(client, channel, name, queue):
    channel.queue_declare(name, durable=True, arguments={"x-max-length": 5})
    client.post("SUBSCRIBE", {"destination": queue, "id": "0", "x-max-length": 6}).error("x-max-length")


@pytest.mark.fairlead_only("RabbitMQ declares the queue again, and refuses the difference")
def test_a_frame_without_queue_headers_uses_any_existing_queue(connect, channel, name, queue):
    channel.queue_declare(name, arguments={"x-max-length": 5})
    connect().send(queue, b"one")
    assert connect().subscribe(queue).bodies(1) == [b"one"]


def test_subscribers_of_a_queue_compete(connect, client, queue):
    subscribers = [connect().subscribe(queue, {"ack": "client", "prefetch-count": 1}) for _ in range(2)]
    client.send(queue, b"one", b"two")
    assert {subscriber.message().body for subscriber in subscribers} == {b"one", b"two"}


@pytest.mark.parametrize("prefix", ["/amq/queue/", "/reply-queue/"])
def test_send_to_an_existing_queue_declares_nothing(client, channel, shown, name, prefix):
    client.send(prefix + name, b"dropped")
    assert shown(name) is None
    channel.queue_declare(name, durable=True, arguments={"x-max-length": 5})
    assert client.send(prefix + name, b"kept").subscribe(f"/amq/queue/{name}").bodies(1) == [b"kept"]


def test_subscribe_to_an_existing_queue_needs_it(client, shown, name):
    client.post("SUBSCRIBE", {"destination": f"/amq/queue/{name}", "id": "0"}).error(name)
    assert shown(name) is None


def test_each_subscriber_of_a_topic_gets_the_matching_messages(connect, client, name):
    exact, one_word, any_words = (connect().subscribe(f"/topic/{name}.{pattern}") for pattern in ("a", "*", "#"))
    for key in ("a.b", "b", "a"):
        client.send(f"/topic/{name}.{key}", key.encode())
    assert (exact.bodies(1), one_word.bodies(2)) == ([b"a"], [b"b", b"a"])
    assert [any_words.message().headers["destination"] for _ in range(3)] == [f"/topic/{name}.{key}" for key in ("a.b", "b", "a")]


@pytest.mark.parametrize(
    ("pattern", "exchange", "key"),
    [("/topic/{}", "amq.topic", "{}"), ("/exchange/{0}/{0}.k", "{}", "{}.k"), ("/exchange/{}", "{}", "")],
    ids=["topic", "exchange with key", "exchange"],
)
def test_an_exchange_destination_publishes_and_binds(broker, client, channel, shown, name, pattern, exchange, key):
    destination, exchange, key = (text.format(name) for text in (pattern, exchange, key))
    channel.exchange_declare(name, "direct")
    client.subscribe(destination)
    [own] = bound_queues(broker, exchange, key)
    assert own.startswith("stomp-subscription-")
    assert flags(shown(own)) - {"exclusive"} == {"auto_delete"}
    channel.queue_declare(name, exclusive=True)
    channel.queue_bind(name, exchange, key)
    message, method = client.send(destination, b"one").message(), get_one(channel, name).method
    assert (message.headers["destination"], message.body) == (destination, b"one")
    assert (method.exchange, method.routing_key) == (exchange, key)
    client.request("UNSUBSCRIBE", {"id": "0"})
    until(lambda: shown(own) is None, "the deletion of the subscription's queue")


def test_a_lost_connection_deletes_the_queue_of_its_subscription(broker, client, name):
    client.subscribe(f"/topic/{name}")
    assert bound_queues(broker, "amq.topic", name)
    client.socket.close()
    until(lambda: not bound_queues(broker, "amq.topic", name), "the deletion of the subscription's queue")


@pytest.mark.parametrize(("prefix", "exchange"), [("/topic/", "amq.topic"), ("/exchange/amq.direct/", "amq.direct")])
def test_a_header_names_the_queue_of_a_subscription(broker, client, shown, name, prefix, exchange):
    client.subscribe(prefix + name, {"x-queue-name": f"{name}-own", "x-max-length": 5})
    assert bound_queues(broker, exchange, name) == [f"{name}-own"]
    assert shown(f"{name}-own")["arguments"]["x-max-length"] == 5
    assert client.send(prefix + name, b"one").bodies(1) == [b"one"]


@pytest.mark.parametrize("command", ["SEND", "SUBSCRIBE"])
def test_a_missing_exchange_is_an_error(client, name, command):
    client.post(command, {"destination": f"/exchange/{name}/key", "id": "0", "receipt": "r"}).error(name)


def test_a_durable_subscription_collects_messages_until_it_is_deleted(connect, shown, name):
    topic, own = f"/topic/{name}", subscription_queue(name, "0")
    connect().subscribe(topic, DURABLE).disconnect()
    assert flags(shown(own)) == {"durable"}
    client = connect().send(topic, b"while away")
    assert client.subscribe(topic, DURABLE).bodies(1) == [b"while away"]
    client.request("UNSUBSCRIBE", {"id": "0"}).send(topic, b"still collected")
    assert client.subscribe(topic, DURABLE).bodies(1) == [b"still collected"]
    client.request("UNSUBSCRIBE", {"id": "0", **DURABLE})
    assert shown(own) is None


def test_a_durable_subscription_has_the_queue_name_of_rabbitmq(broker, client):
    client.subscribe("/topic/y", {"id": "2", **DURABLE})
    assert bound_queues(broker, "amq.topic", "y") == ["stomp-subscription-sp9IFofIS41H1KBE2ycUhQ"] == [subscription_queue("y", "2")]


def test_a_request_gets_its_reply_through_a_temporary_queue(connect, client, queue):
    server = connect().subscribe(queue)
    for reply_to in ("a", "a", "b"):
        client.send(queue, b"question", headers={"reply-to": f"/temp-queue/{reply_to}"})
    connect().send(queue, b"question", headers={"reply-to": "/temp-queue/a"})
    first, again, other, foreign = (server.message().headers["reply-to"] for _ in range(4))
    assert first == again and len({first, other, foreign}) == 3
    for address, subscription in ((first, "/temp-queue/a"), (other, "/temp-queue/b")):
        assert address.startswith("/reply-queue/")
        server.send(address, b"answer")
        reply = client.message()
        assert (reply.headers["subscription"], reply.body) == (subscription, b"answer")


@pytest.mark.fairlead_only("This is Fairlead's own rule")
def test_a_temporary_queue_can_be_used_again_after_unsubscribe(connect, client, queue):
    server = connect().subscribe(queue)
    for answer in (b"first", b"second"):
        client.send(queue, b"question", headers={"reply-to": "/temp-queue/a"})
        server.send(server.message().headers["reply-to"], answer)
        assert client.bodies(1) == [answer]
        client.request("UNSUBSCRIBE", {"id": "/temp-queue/a"})


def test_an_amqp_server_replies_to_a_temporary_queue(client, channel, shown, name, queue):
    client.send(queue, b"question", headers={"reply-to": "/temp-queue/a"})
    reply_to = get_one(channel, name).properties.reply_to
    channel.basic_publish("", reply_to, b"answer", mandatory=True)
    assert client.bodies(1) == [b"answer"]
    with channel_refused(405):
        channel.basic_get(reply_to)
    client.disconnect()
    until(lambda: shown(reply_to) is None, "the deletion of the reply queue")


def test_a_stomp_server_replies_to_an_amqp_client(client, channel, queue, name):
    replies = channel.queue_declare("", exclusive=True).method.queue
    client.subscribe(queue)
    channel.basic_publish("", name, b"question", pika.BasicProperties(reply_to=replies))
    reply_to = client.message().headers["reply-to"]
    assert reply_to == f"/reply-queue/{replies}"
    client.send(reply_to, b"answer")
    assert get_one(channel, replies).body == b"answer"


@pytest.mark.extended
@pytest.mark.fairlead_only
def test_a_reply_address_of_amqp_1_0_becomes_a_destination(broker, client, queue, name):
    from proton import Message

    from protocols.amqp_1_0.peer import Peer

    client.subscribe(queue)
    with Peer(broker.port) as peer:
        addresses = ("/exchanges/amq.topic/a.b", "/exchanges/e/a%2Fb", "/queues/a%2Fb")
        peer.publish(f"/queues/{name}", *(Message("question", reply_to=it) for it in addresses))
    assert [client.message().headers["reply-to"] for _ in range(3)] == ["/topic/a.b", "/exchange/e/a%2Fb", "/reply-queue/a%2Fb"]


def test_names_are_percent_encoded(client, channel, name):
    client.send(f"/queue/{name}%2Fa", b"one")
    assert depth(channel, f"{name}/a") == 1
    assert client.subscribe(f"/queue/{name}%2Fa").message().headers["destination"] == f"/queue/{name}%2Fa"
    client.subscribe(f"/topic/{name}.*", {"id": "1"})
    channel.basic_publish("amq.topic", f"{name}.a/b%c", b"two")
    assert client.message().headers["destination"] == f"/topic/{name}.a%2Fb%25c"


@pytest.mark.fairlead_only("RabbitMQ refuses slashes in names")
@pytest.mark.parametrize(("prefix", "exchange"), [("/queue/", ""), ("/topic/", "amq.topic")])
def test_a_name_may_contain_slashes(client, channel, name, prefix, exchange):
    destination = f"{prefix}{name}/a/b"
    client.subscribe(destination).send(destination, b"one")
    channel.basic_publish(exchange, f"{name}/a/b", b"two", mandatory=True)
    messages = [client.message() for _ in range(2)]
    assert [(unquote(it.headers["destination"]), it.body) for it in messages] == [(destination, b"one"), (destination, b"two")]


def test_unsubscribe_stops_only_its_subscription(client, channel, name, queue):
    client.subscribe(queue).subscribe(f"{queue}-other", {"id": "1"}).request("UNSUBSCRIBE", {"id": "0"})
    client.send(queue, b"stays").send(f"{queue}-other", b"arrives")
    assert client.bodies(1) == [b"arrives"]
    assert get_one(channel, name).body == b"stays" and is_empty(channel, name)


def test_the_deletion_of_a_queue_is_an_error_for_its_subscriber(client, channel, name, queue):
    client.subscribe(queue, {"id": name})
    channel.queue_delete(name)
    client.error(name)
