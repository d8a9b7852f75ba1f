"""Publishers and a consumer that use a cluster's Service throughout a test, and check that no confirmed message is lost."""

import threading
import time

import pika

from support.publishing import PERSISTENT
from support.waiting import until

USER, EXCHANGE, KEY, QUEUE = "shop", "events", "order.new", "orders"
PUBLISHERS = 3
# The pause between two publishes. The test machine also runs all of Kubernetes.
PAUSE = 0.05


class Client(threading.Thread):
    """Reconnects whenever its connection ends, and records why it has ended."""

    def __init__(self, parameters):
        super().__init__(daemon=True)
        self.parameters, self.endings, self.stopping = parameters, [], threading.Event()

    def run(self):
        while not self.stopping.is_set():
            try:
                connection = pika.BlockingConnection(self.parameters)
            except Exception:  # pika has no common base class for the errors of a handshake.
                self.stopping.wait(0.1)
                continue
            try:
                with connection:
                    self.work(connection, connection.channel())
            except (pika.exceptions.AMQPError, OSError) as error:
                self.endings.append(repr(error))

    def stop(self):
        self.stopping.set()
        self.join(60)
        assert not self.is_alive(), "a client did not stop"


class Publisher(Client):
    """Publishes one message at a time, and repeats a message that was not confirmed."""

    def __init__(self, parameters, name):
        super().__init__(parameters)
        self.name, self.confirmed, self.nacked, self.longest_wait = name, 0, 0, 0.0

    def bodies(self):
        """The messages that were confirmed."""
        return {f"{self.name} {number}".encode() for number in range(self.confirmed)}

    def work(self, connection, channel):
        channel.confirm_delivery()
        nacked = 0
        while not self.stopping.is_set():
            begun = time.monotonic()
            try:
                channel.basic_publish(EXCHANGE, KEY, f"{self.name} {self.confirmed}", PERSISTENT)
                # Only now is it certain that the connection has stayed open after the nacks.
                self.confirmed, self.nacked, nacked = self.confirmed + 1, self.nacked + nacked, 0
                self.longest_wait = max(self.longest_wait, time.monotonic() - begun)
            except pika.exceptions.NackError:
                nacked += 1
            connection.sleep(PAUSE)


class Consumer(Client):
    """Collects the bodies of all messages."""

    def __init__(self, parameters):
        super().__init__(parameters)
        self.received = set()

    def work(self, _connection, channel):
        channel.basic_qos(prefetch_count=100)
        for method, _properties, body in channel.consume(QUEUE, inactivity_timeout=0.2):
            if self.stopping.is_set():
                return
            if method:
                self.received.add(body)
                channel.basic_ack(method.delivery_tag)


class Ledger:
    """Runs the clients during a `with` block. With `backlog`, the consumer starts only at the end."""

    def __init__(self, cluster, backlog=False):
        self.parameters = parameters = cluster.parameters(USER)
        # A client notices a node without power only by its missing heartbeats.
        parameters.heartbeat, parameters.socket_timeout, parameters.stack_timeout = 5, 2, 5
        self.publishers = [Publisher(parameters, f"{time.time_ns()}-{number}") for number in range(PUBLISHERS)]
        self.consumer, self.backlog = Consumer(parameters), backlog

    def __enter__(self):
        for client in self.publishers + ([] if self.backlog else [self.consumer]):
            client.start()
        self.until_flowing()
        return self

    def until_flowing(self):
        """Waits until each publisher has received ten more confirms."""
        goals = [(publisher, publisher.confirmed + 10) for publisher in self.publishers]
        until(lambda: all(publisher.confirmed >= goal for publisher, goal in goals), "ten more confirms")

    def follow(self, cluster):
        """Looks up the address of the Service again, as a client with DNS would."""
        self.parameters.host = cluster.namespace.address(cluster.name)

    def endings(self):
        """Why connections have ended."""
        return [ending for client in [*self.publishers, self.consumer] for ending in client.endings]

    def __exit__(self, failure, *_):
        if self.backlog:
            self.consumer.start()
        try:
            for publisher in self.publishers:
                publisher.stop()
            confirmed = set().union(*(publisher.bodies() for publisher in self.publishers))
            if not failure:
                until(lambda: confirmed <= self.consumer.received, f"the delivery of {len(confirmed)} confirmed messages")
        finally:
            self.consumer.stop()
