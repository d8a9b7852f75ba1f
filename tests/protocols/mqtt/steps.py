"""Steps that the MQTT tests share."""

import uuid
from contextlib import ExitStack, suppress

from support.mqtt import CONNACK, PING, PINGRESP, PUBACK, PUBREC, V5, Closed, Mqtt
from support.waiting import until


def unique():
    """A name for topics, client ids and users that no other test has."""
    return f"n{uuid.uuid4().hex[:12]}"


def queue_of(client_id):
    """The queue of a stored session."""
    return f"mqtt-subscription-{client_id}qos1"


class Clients(ExitStack):
    """Opens connections to `server`, and closes them at the end of a `with` statement. A call returns a connected client."""

    def __init__(self, server, version=V5):
        super().__init__()
        self.server, self.version = server, version

    def dial(self, to=None, version=None):
        """A client that has sent nothing. `to` is another server, a port or a socket."""
        to = to or self.server
        return self.enter_context(Mqtt(getattr(to, "mqtt_port", to), version or self.version))

    def __call__(self, client_id=None, to=None, version=None, **options):
        client = self.dial(to, version)
        assert client.connect(unique() if client_id is None else client_id, **options).reason == 0, client.connack
        return client

    def refused(self, client_id, to=None, version=None, **options):
        """The CONNACK of a refusal, after which the server has closed the connection."""
        client = self.dial(to, version)
        assert client.connect(client_id, **options).reason != 0
        assert client.ending() is None
        return client.connack

    def subscriber(self, *filters, client_id=None, qos=1, **options):
        client = self(client_id, **options)
        assert client.subscribe(*filters, qos=qos) == [qos] * len(filters)
        return client


def is_closed_by(client, *packets):
    """Whether the server closes the connection instead of answering a PINGREQ that follows these packets."""
    client.send(*packets, PING)
    try:
        client.expect(PINGRESP)
        # A server may answer the first PINGREQ while it still works on the packets before it.
        client.send(client.encode.publish(unique(), id=999))
        client.expect(PUBACK, id=999)
    except Closed:
        return True
    return False


def publish_all(client, topic, payloads, **options):
    """Publishes with QoS 1 and up to 20 messages in flight, and returns the reason codes."""
    reasons = []
    for first in range(0, len(payloads), 20):
        batch = list(enumerate(payloads[first : first + 20], 1))
        client.send(*(client.encode.publish(topic, payload, id=id, **options) for id, payload in batch))
        answers = [client.expect(PUBACK) for _ in batch]
        assert [it.id for it in answers] == [id for id, _ in batch]
        reasons += [it.reason for it in answers]
    return reasons


def numbered(count, size=0):
    return [str(number).encode().ljust(size) for number in range(count)]


def collect(clients, count):
    """The payloads that these clients receive, once there are `count` in total. A shared queue has no order with a marker."""
    payloads = []

    def are_complete():
        payloads.extend(payload for client in clients for payload in client.payloads())
        return len(payloads) >= count

    until(are_complete, f"{count} messages")
    return payloads


def survivors_of_fight(connect, servers, client_id, stored):
    """Sends rounds of simultaneous CONNECT packets with one id, one to each server. Returns the clients that are left."""
    clients = []
    for _ in range(10):
        rivals = [connect.dial(server) for server in servers]
        for rival in rivals:
            rival.send(rival.encode.connect(client_id, stored=stored))
        for rival in rivals:
            with suppress(Closed):
                if rival.expect(CONNACK).reason == 0:
                    clients.append(rival)

    def is_decided():
        clients[:] = [it for it in clients if not is_closed_by(it)]
        return len(clients) <= 1

    until(is_decided, "the end of all connections but one")
    return clients


def drain_full_virtual_host(connect, servers):
    """A stored session receives with QoS 2 on each server, while its backlog keeps the virtual host above `max-bytes`."""
    api, vhost, payloads = servers[0].api, unique(), numbered(len(servers) + 2, 2000)
    api.put(f"vhosts/{vhost}")
    api.put(f"permissions/{vhost}/guest", configure=".*", write=".*", read=".*")
    login = {"user": f"{vhost}:guest", "stored": True}
    connect.subscriber("backlog", client_id="device", qos=2, to=servers[0], **login).disconnect()
    publisher = connect(to=servers[0], **login)
    assert not any(publisher.publish("backlog", payload, qos=2) for payload in payloads)
    api.put(f"vhost-limits/{vhost}/max-bytes", value=1000)
    for server, payload in zip(servers, payloads):
        publisher = connect(to=server, **login)
        until(lambda publisher=publisher: publisher.publish("other") == 0x97, "the limit", pause=0.1)
        # This message is committed together with the publisher's own state.
        assert is_closed_by(publisher, publisher.encode.publish("other", qos=2, retain=True)) or publisher.expect(PUBREC).reason == 0x97
        device = connect("device", to=server, receive_maximum=1, **login)
        assert device.receive().payload == payload
        device.disconnect()


def fill_session_before_delay_ends(connect, servers):
    """A delayed retained message was confirmed, so it reaches sessions that refuse publishes by the time it is due."""
    topic, client_ids = unique(), [unique() for _ in servers]
    limit = {"max-length": 1, "overflow": "reject-publish"}
    servers[0].api.put(f"policies/%2F/{topic}", pattern="|".join(client_ids), definition=limit)
    for server, client_id in zip(servers, client_ids):
        connect.subscriber(topic, client_id=client_id, to=server, stored=True).disconnect()
    observer, publisher = connect.subscriber(topic, to=servers[0]), connect(to=servers[-1])
    assert publisher.publish(topic, "first") == 0
    assert publisher.publish(topic, "due", retain=True, user_properties=[("x-opt-delivery-delay", "500")]) == 0
    assert [observer.receive().payload for _ in range(2)] == [b"first", b"due"]
    # The answer follows the routing of the topic's earlier values.
    assert publisher.subscribe(topic) == [1]
    for client_id in client_ids:
        device = connect(client_id, to=servers[0], stored=True)
        assert [device.receive().payload for _ in range(2)] == [b"first", b"due"]
    publisher.publish(topic, retain=True)
