"""One client per protocol, behind the same methods. Those for AMQP are third-party libraries.

`publish` returns when the message is confirmed. `receive` returns a message, or None after a short wait. `accept` and
`fail` settle the last received message. Every method may raise one of `CONNECTION_ERRORS`.
"""

import json
import socket
import subprocess
import uuid
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pika
import proton
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from proton.reactor import Container, DurableSubscription
from proton.utils import BlockingConnection

from protocols.stomp import wire
from shop.ledger import Message
from support import mqtt, qpid_clients
from support.waiting import TIMEOUT

CONNECTION_ERRORS = (OSError, EOFError, mqtt.Closed, pika.exceptions.AMQPError, AMQPConnectorException, proton.ProtonException)
POLL_SECONDS = 0.2
PREFETCH = 5


class Pika:
    """AMQP 0-9-1 with publisher confirms. A failure is a rejection without requeue."""

    def __init__(self, port):
        try:
            self.connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, heartbeat=0))
        except ValueError as error:
            # pika raises this if the broker is killed just after the TCP handshake.
            raise ConnectionResetError(error) from error
        self.channel = self.connection.channel()
        self.select_mode()

    def select_mode(self):
        self.channel.confirm_delivery()

    def publish(self, exchange, message, reply_to=None, headers=None):
        properties = pika.BasicProperties(
            correlation_id=message.id,
            priority=message.priority,
            headers={"failures": message.failures, **(headers or {})},
            user_id=message.user,
            content_type=message.content_type,
            reply_to=reply_to,
            delivery_mode=2,
        )
        self.channel.basic_publish(exchange, message.key, message.body, properties)

    def subscribe(self, queue, arguments=None):
        self.channel.basic_qos(prefetch_count=PREFETCH)
        self.deliveries = self.channel.consume(queue, arguments=arguments, inactivity_timeout=POLL_SECONDS)

    def receive(self):
        delivery = next(self.deliveries, None)
        if delivery is None:
            raise ConnectionError("the broker cancelled the consumer")
        method, properties, body = delivery
        if method is None:
            return None
        self.tag, self.reply_to = method.delivery_tag, properties.reply_to
        return Message(
            properties.correlation_id,
            method.routing_key,
            body.decode(),
            properties.priority,
            # MQTT and STOMP publishers send headers as strings.
            int(properties.headers["failures"]),
            properties.user_id,
            properties.content_type,
        )

    def accept(self):
        self.channel.basic_ack(self.tag)

    def fail(self):
        self.channel.basic_reject(self.tag, requeue=False)

    def close(self):
        with suppress(*CONNECTION_ERRORS):
            self.connection.close()


class DelayingPika(Pika):
    """Asks a delayed exchange to hold each message for a moment."""

    def publish(self, exchange, message, reply_to=None, headers=None):
        super().publish(exchange, message, reply_to, {"x-delay": 300, **(headers or {})})


class TransactedPika(Pika):
    """AMQP 0-9-1 with transactions. A publish is confirmed only by the commit that the next settlement makes."""

    def select_mode(self):
        self.channel.tx_select()

    def accept(self):
        super().accept()
        self.channel.tx_commit()

    def fail(self):
        super().fail()
        self.channel.tx_commit()


class Proton:
    """AMQP 1.0. A failure is the outcome `released`. A `topic://` source is a durable subscription."""

    def __init__(self, port):
        container = Container()
        container.container_id = "shop"
        self.connection = BlockingConnection(f"amqp://guest:guest@127.0.0.1:{port}", TIMEOUT, container, allow_insecure_mechs=True)
        self.senders = {}

    def publish(self, exchange, message):
        address = exchange if "://" in exchange else f"/exchanges/{exchange}/{message.key}"
        if address not in self.senders:
            self.senders[address] = self.connection.create_sender(address)
        encoded = proton.Message(
            message.body.encode(),
            inferred=True,
            subject=message.key,
            correlation_id=message.id,
            priority=message.priority,
            properties={"failures": message.failures},
            user_id=message.user.encode(),
            content_type=message.content_type,
            durable=True,
        )
        self.senders[address].send(self.completed(encoded))

    def completed(self, encoded):
        return encoded

    def subscribe(self, source):
        if "://" in source:
            self.receiver = self.connection.create_receiver(source, PREFETCH, name="reader", options=DurableSubscription())
        else:
            self.receiver = self.connection.create_receiver(f"/queues/{source}", PREFETCH)

    def receive(self):
        try:
            message = self.last = self.receiver.receive(POLL_SECONDS)
        except proton.Timeout:
            return None
        return Message(
            message.correlation_id,
            message.annotations["x-routing-key"],
            bytes(message.body).decode(),
            message.priority,
            int(message.properties["failures"]),
            bytes(message.user_id).decode(),
            str(message.content_type),
        )

    def accept(self):
        self.receiver.accept()

    def fail(self):
        self.receiver.release(delivered=False)

    def close(self):
        with suppress(*CONNECTION_ERRORS):
            self.connection.close()


# The properties of AMQP 1.0 that a `Message` does not have.
DETAILS = {
    "id": uuid.UUID(int=7),
    "address": "legal",
    "reply_to": "/queues/answers",
    "content_encoding": "identity",
    "expiry_time": 4_000_000_000.5,
    "creation_time": 1_700_000_000.125,
    "group_id": "customer-7",
    "group_sequence": 3,
    "reply_to_group_id": "clerks",
}


class DetailedProton(Proton):
    """Sets every property. If one has changed, its name replaces the body of the received message."""

    def completed(self, encoded):
        for name, value in DETAILS.items():
            setattr(encoded, name, value)
        encoded.properties["tenant"] = DETAILS["id"]
        return encoded

    def receive(self):
        if (message := super().receive()) is None:
            return None
        # `--abandon` warns of this change.
        if str(self.last.address).startswith("/exchanges/migrate.return."):
            self.last.address = DETAILS["address"]
        expected = DETAILS | {"subject": message.key, "properties": {"failures": message.failures, "tenant": DETAILS["id"]}}
        changed = [name for name, value in expected.items() if getattr(self.last, name) != value]
        return replace(message, body=str(changed)) if changed else message


class Qpid:
    """AMQP 0-10, by qpid.messaging in a process of its own. Its consumers do not fail."""

    def __init__(self, port):
        self.process = qpid_clients.start(port, Path(__file__).with_name("qpid_client.py"), stdin=subprocess.PIPE, stderr=subprocess.PIPE)

    def call(self, *request):
        print(json.dumps(request), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if not line:
            raise ConnectionError(self.process.stderr.read().splitlines()[-1:])
        return json.loads(line)

    def publish(self, exchange, message):
        self.call("publish", exchange, vars(message))

    def subscribe(self, queue):
        self.call("subscribe", queue)

    def receive(self):
        fields = self.call("receive", POLL_SECONDS)
        return fields and Message(**fields)

    def accept(self):
        self.call("accept")

    def close(self):
        self.process.kill()
        self.process.communicate()


def poll(stream, read):
    """Calls `read`, and returns None if the socket `stream` stays silent for a moment."""
    stream.settimeout(POLL_SECONDS)
    try:
        return read()
    except TimeoutError:
        return None
    finally:
        stream.settimeout(TIMEOUT)


@dataclass
class MqttSession:
    """The client's half of a stored session, which outlasts its connections."""

    client_id: str
    exists: bool = False
    packet_id: int = 0
    # The message that has no PUBCOMP yet, and whether it has its PUBREC.
    unfinished: Message | None = None
    received: bool = False


class Mqtt:
    """MQTT 5 with QoS 2 and a stored session. `resume` must be called first. Its consumers do not fail."""

    def __init__(self, port):
        self.client = mqtt.Mqtt(port)

    def resume(self, session):
        """Logs in, and completes the publish that a lost connection has interrupted. Returns its message, or None."""
        connack = self.client.connect(session.client_id, stored=True, receive_maximum=PREFETCH)
        if connack.reason:
            raise ConnectionRefusedError(connack)
        assert connack.session_present or not session.exists, f"the broker has lost the session {session.client_id}"
        self.session, session.exists = session, True
        return session.unfinished and self.finish(dup=True)

    def publish(self, exchange, message):
        assert exchange == "amq.topic"
        # Packet ids are reused soon, so the broker loses a message if it remembers an id after its release.
        self.session.packet_id = self.session.packet_id % 3 + 1
        self.session.unfinished, self.session.received = message, False
        self.finish(dup=False)

    def finish(self, dup):
        client, session, message = self.client, self.session, self.session.unfinished
        if not session.received:
            properties = {
                "correlation_data": message.id,
                "content_type": message.content_type,
                "user_properties": [("failures", str(message.failures))],
            }
            client.send(client.encode.publish(message.key.replace(".", "/"), message.body, qos=2, dup=dup, id=session.packet_id, **properties))
            pubrec = client.expect(mqtt.PUBREC, id=session.packet_id)
            if pubrec.reason >= 0x80:
                session.unfinished = None
                raise ConnectionError(pubrec)
            session.received = True
        client.release(session.packet_id)
        session.unfinished = None
        return message

    def subscribe(self, topic_filter):
        if (reasons := self.client.subscribe(topic_filter, qos=2)) != [2]:
            raise ConnectionError(f"the subscription was refused with {reasons}")

    def receive(self):
        while packet := poll(self.client.socket, lambda: self.client.expect(mqtt.PUBLISH, mqtt.PUBREL)):
            if packet.kind == mqtt.PUBLISH:
                self.packet, properties = packet, packet.properties
                return Message(
                    properties["correlation_data"].decode(),
                    packet.topic.replace("/", "."),
                    packet.payload.decode(),
                    None,
                    int(dict(properties["user_properties"])["failures"]),
                    None,
                    properties["content_type"],
                )
            self.client.send(self.client.encode.ack(mqtt.PUBCOMP, packet.id))
        return None

    def accept(self):
        self.client.send(self.client.encode.ack(mqtt.PUBACK if self.packet.qos == 1 else mqtt.PUBREC, self.packet.id))

    def close(self):
        self.client.close()


class PlainMqtt(Mqtt):
    """MQTT 5 with QoS 1, as RabbitMQ has it. A consumer has a stored session, and subscribes only if that is reported as new."""

    port_name = "mqtt_port"
    is_connected = False

    def publish(self, exchange, message):
        self.is_connected = self.is_connected or self.client.connect()
        properties = {"correlation_data": message.id, "content_type": message.content_type, "user_properties": [("failures", "0")]}
        if (reason := self.client.publish(message.key.replace(".", "/"), message.body, **properties)) >= 0x80:
            raise ConnectionError(reason)

    def subscribe(self, topic_filter):
        if (connack := self.client.connect("sign", stored=True, receive_maximum=PREFETCH)).reason:
            raise ConnectionRefusedError(connack)
        if not connack.session_present:
            assert self.client.subscribe(topic_filter) == [1]


class StompConnection(wire.Stomp):
    def read(self):
        if (frame := super().read()).command == "ERROR":
            raise ConnectionError(frame.headers["message"], frame.body)
        return frame


class Stomp:
    """STOMP 1.2 with receipts and client acknowledgements. A failure is a NACK, which requeues the message."""

    def __init__(self, port):
        self.client = StompConnection(socket.create_connection(("127.0.0.1", port), TIMEOUT))
        try:
            self.client.log_in()
        except BaseException:
            self.close()
            raise

    def publish(self, exchange, message):
        headers = {
            "correlation-id": message.id,
            "priority": message.priority,
            "failures": message.failures,
            "user-id": message.user,
            "content-type": message.content_type,
            "persistent": "true",
        }
        self.client.send(f"/exchange/{exchange}/{message.key}", message.body.encode(), headers=headers)

    def subscribe(self, queue):
        self.client.subscribe(f"/amq/queue/{queue}", {"ack": "client", "prefetch-count": PREFETCH})

    def receive(self):
        self.frame = poll(self.client.socket, self.client.message)
        if self.frame is None:
            return None
        headers = self.frame.headers
        return Message(
            headers["correlation-id"],
            headers["destination"].rpartition("/")[2],
            self.frame.body.decode(),
            int(headers["priority"]),
            int(headers["failures"]),
            headers["user-id"],
            headers["content-type"],
        )

    def accept(self):
        self.client.settle("ACK", self.frame)

    def fail(self):
        self.client.settle("NACK", self.frame)

    def close(self):
        self.client.socket.close()
