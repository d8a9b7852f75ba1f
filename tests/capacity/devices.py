"""MQTT devices with stored sessions, each of which subscribes to a topic of its own."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from zlib import crc32

from capacity.connection import STALL_SECONDS
from capacity.deployment import Deployment
from capacity.ledger import CONFIRMED, IDENTITY, Book, Ledger, Receipts
from capacity.publisher import Message
from support.mqtt import PUBACK, Mqtt, Packet
from support.node import Node

# The number of publishes with QoS 1 that are sent before their PUBACKs are read.
WINDOW = 200
# Each login waits for the disk, so thousands of them in sequence would take minutes.
CONCURRENT_LOGINS = 32


def connect(node: Node, client_id: str = "", stored: bool = False) -> Mqtt:
    client = Mqtt(node.port)
    client.socket.settimeout(STALL_SECONDS)
    assert client.connect(client_id, stored=stored).reason == 0
    return client


def connect_all(deployment: Deployment, devices: Sequence[str]) -> list[Mqtt]:
    """Opens or resumes the stored session of each device."""
    with ThreadPoolExecutor(CONCURRENT_LOGINS) as pool:
        return list(pool.map(lambda number: connect(deployment.pod(number), devices[number], stored=True), range(len(devices))))


def leave_sessions(deployment: Deployment, count: int, *shared_filters: str) -> list[str]:
    """Creates sessions whose clients then disconnect. Returns their client ids, which are also their topics."""
    devices = [f"device-{number}" for number in range(count)]

    def subscribe(client: Mqtt, device: str) -> None:
        assert set(client.subscribe(device, *shared_filters)) == {1}
        client.disconnect()

    with ThreadPoolExecutor(CONCURRENT_LOGINS) as pool:
        list(pool.map(subscribe, connect_all(deployment, devices), devices))
    return devices


def publish_mqtt(node: Node, book: Book, messages: Iterable[Message]) -> None:
    """Sends persistent messages with QoS 1, which must be accepted, and the others with QoS 0, which a broker may drop."""
    with connect(node) as client:
        waiting: list[int] = []

        def await_acknowledgements() -> None:
            for packet_id, sequence in enumerate(waiting, 1):
                assert client.expect(PUBACK, id=packet_id).reason == 0
                book.settle(sequence, sequence + 1, CONFIRMED)
            waiting.clear()

        for topic, size, is_persistent in messages:
            if is_persistent:
                waiting.append(len(book))
            client.send(client.encode.publish(topic, book.body(topic, size), int(is_persistent), id=len(waiting)))
            if len(waiting) == WINDOW:
                await_acknowledgements()
        await_acknowledgements()


def record(receipts: Receipts, message: Packet) -> None:
    receipts.add(message.topic, message.payload, len(message.payload), crc32(message.payload), message.dup)


def bring_back(deployment: Deployment, ledger: Ledger, devices: Sequence[str]) -> None:
    """The devices return together. Each announces itself first, and must then get all of its messages."""
    receipts = Receipts(ledger)
    expected = defaultdict(set)
    for book in ledger.books:
        for sequence, outcome in enumerate(book.outcomes):
            if outcome == CONFIRMED:
                expected[book.queues[sequence]].add(IDENTITY.pack(book.number, sequence, book.sizes[sequence]))

    def receive(client: Mqtt, device: str) -> None:
        with client:
            missing = expected[device]
            while missing:
                message = client.receive()
                if message.topic == device:
                    record(receipts, message)
                    missing.discard(message.payload[: IDENTITY.size])

    clients = connect_all(deployment, devices)
    for client, device in zip(clients, devices):
        assert client.connack.session_present
        client.send(client.encode.publish(f"online/{device}", b"1"))
    for client, device in zip(clients, devices):
        deployment.start(receive, client, device)
    deployment.finish()
    receipts.check_complete()
