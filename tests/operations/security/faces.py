"""The same actions through each face of the broker: AMQP 0-9-1, AMQP 0-10, HTTP and QMF.

A face has a method for each action that its protocol has. The method returns when the broker has done it, and raises if the
broker refuses. `outcome` makes of that DONE, or what was ended and by which code; the constants of a face are the manual's codes.
"""

import contextlib
import itertools
import json
import re

import pika
from pika import exceptions

from operations.security.broker import PASSWORD, api, basic, proxy_header
from support.waiting import TIMEOUT, pump_until

DONE = "done"


class Refused(Exception):
    """What was ended, the code, and the text."""


def outcome(action, *arguments, **options):
    try:
        action(*arguments, **options)
    except Refused as refused:
        # pytest shows it if the case fails.
        print(refused)
        return refused.args[:2]
    except exceptions.ChannelClosedByBroker as closed:
        print(closed)
        return "channel", closed.reply_code
    except exceptions.AMQPConnectionError as closed:
        print(repr(closed))
        # During the handshake, pika keeps only the text of the broker's close.
        code = re.search(r"ConnectionClosedByBroker: \((\d+)\)", repr(closed))
        return "connection", int(code[1]) if code else None
    return DONE


class Amqp091:
    """By pika."""

    NO_LOGIN, CLOSED, FORBIDDEN, FULL = ("connection", 403), ("connection", 530), ("channel", 403), ("channel", 406)

    def __init__(self, broker, name, password=PASSWORD, vhost="/", tls=False, pair=None, mechanism="PLAIN", port=None, version=None):
        parameters = pika.ConnectionParameters(
            "127.0.0.1",
            port or (broker.tls_port if tls else broker.port),
            vhost,
            pika.credentials.ExternalCredentials() if mechanism == "EXTERNAL" else pika.PlainCredentials(name, password),
            ssl_options=pika.SSLOptions(broker.authority.context(pair, version), "localhost") if tls else None,
            heartbeat=0,
        )
        self.connection = pika.BlockingConnection(parameters)
        self.received = []
        self.open_channel()

    def open_channel(self):
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()

    def declare_queue(self, name, dead_letters=None):
        self.channel.queue_declare(name, arguments=None if dead_letters is None else {"x-dead-letter-exchange": dead_letters})

    def declare_unnamed_queue(self):
        self.channel.queue_declare("", exclusive=True)

    def declare_exchange(self, name, alternate=None):
        self.channel.exchange_declare(name, arguments={"alternate-exchange": alternate} if alternate else None)

    def delete_queue(self, name):
        self.channel.queue_delete(name)

    def delete_exchange(self, name):
        self.channel.exchange_delete(name)

    def bind(self, exchange, queue, key):
        self.channel.queue_bind(queue, exchange, key)

    def unbind(self, exchange, queue, key):
        self.channel.queue_unbind(queue, exchange, key)

    def bind_exchange(self, source, destination, key):
        self.channel.exchange_bind(destination, source, key)

    def unbind_exchange(self, source, destination, key):
        self.channel.exchange_unbind(destination, source, key)

    def publish(self, exchange, key, body="body", headers=None, count=1):
        for _ in range(count):
            self.channel.basic_publish(exchange, key, body, pika.BasicProperties(headers=headers))

    def publish_in_transaction(self, exchange, key):
        channel = self.connection.channel()
        channel.tx_select()
        # Without a look at the socket in between, so that the commit is what meets a refusal.
        channel._impl.basic_publish(exchange, key, b"body")
        channel.tx_commit()

    def subscribe(self, queue):
        self.channel.basic_consume(queue, lambda *delivery: self.received.append(delivery[-1].decode()), auto_ack=True)

    def receive(self, _queue):
        return pump_until(self.connection, lambda: self.received, "a delivery").pop(0)

    def consume(self, queue):
        self.subscribe(queue)
        return self.receive(queue)

    def consume_direct_replies(self):
        self.subscribe("amq.rabbitmq.reply-to")

    def get(self, queue):
        return self.channel.basic_get(queue, auto_ack=True)[2]

    def purge(self, queue):
        self.channel.queue_purge(queue)

    def look(self, exchange, queue):
        self.channel.exchange_declare(exchange, passive=True)
        self.channel.queue_declare(queue, passive=True)

    def await_close(self):
        """Sends nothing; how the broker closed the connection."""
        return outcome(pump_until, self.connection, lambda: False, "the connection's end")

    def close(self):
        def give_up():
            raise TimeoutError("the connection does not close")

        if self.connection.is_open:
            # After a failure, pytest's timeout no longer runs.
            self.connection._impl.ioloop.call_later(TIMEOUT, give_up)
            with contextlib.suppress(exceptions.AMQPError):
                self.connection.close()


class Qpid:
    """A connection in clients/qpid_driver.py, whose process a fixture sets."""

    NO_LOGIN = CLOSED = ("connection", 320)
    driver = None
    numbers = itertools.count()

    def __init__(self, broker, name, password=PASSWORD, vhost="/", tls=False, pair=None, mechanism="PLAIN", port=None, source=None):
        self.number = next(self.numbers)
        login = {"name": name, "password": password, "vhost": vhost, "mechanism": mechanism, "pair": pair}
        way = {"port": port or (broker.tls_port if tls else broker.port), "authority": tls and broker.authority.file}
        self.offered = self.call("connect", {**login, **way, "prefix": proxy_header(source).hex() if source else ""})
        self.open_channel()

    def call(self, method, *arguments):
        print(json.dumps([self.number, method, arguments], default=str), file=self.driver.stdin, flush=True)
        # A test that has timed out leaves its answer behind.
        answer = next(one for one in map(json.loads, self.driver.stdout) if one["to"] == [self.number, method])
        if "refused" in answer:
            raise Refused(*answer["refused"])
        if "fault" in answer:
            raise Refused("client", None, answer["fault"])
        return answer["value"]

    def open_channel(self):
        self.call("open_channel")

    def await_close(self):
        closed = self.call("await_close")
        return closed and tuple(closed[:2])

    def close(self):
        with contextlib.suppress(Refused):
            self.call("close")


class Amqp010(Qpid):
    FORBIDDEN, FULL = ("session", 403), ("session", 506)

    def command(self, command, **arguments):
        self.call("command", command, arguments)

    def declare_queue(self, name, dead_letters=None):
        self.command("queue_declare", queue=name, alternate_exchange=dead_letters)

    def declare_exchange(self, name, alternate=None):
        self.command("exchange_declare", exchange=name, type="direct", alternate_exchange=alternate)

    def delete_queue(self, name):
        self.command("queue_delete", queue=name)

    def delete_exchange(self, name):
        self.command("exchange_delete", exchange=name)

    def bind(self, exchange, queue, key):
        self.command("exchange_bind", exchange=exchange, queue=queue, binding_key=key)

    def bind_exclusively(self, exchange, queue, key):
        self.command("exchange_bind", exchange=exchange, queue=queue, binding_key=key, arguments={"qpid.exclusive-binding": 1})

    def unbind(self, exchange, queue, key):
        self.command("exchange_unbind", exchange=exchange, queue=queue, binding_key=key)

    def publish(self, exchange, key, body="body", headers=None, count=1):
        self.call("publish", exchange, key, body, headers, count)

    def publish_in_transaction(self, exchange, key):
        self.command("tx_select")
        self.publish(exchange, key)
        self.command("tx_commit")

    def subscribe(self, queue):
        self.call("subscribe", queue)

    def receive(self, queue):
        return self.call("receive", queue)

    def consume(self, queue):
        self.subscribe(queue)
        return self.receive(queue)

    def browse(self, queue):
        self.call("subscribe", queue, 1)
        return self.receive(queue)

    def purge(self, queue):
        self.command("queue_purge", queue=queue)

    def look(self, exchange, queue):
        self.command("exchange_declare", exchange=exchange, passive=True)
        self.command("queue_declare", queue=queue, passive=True)
        self.command("queue_query", queue=queue)
        self.command("exchange_query", name=exchange)
        self.command("exchange_bound", exchange=exchange, queue=queue)


class Qmf(Qpid):
    """A console. The exchanges that it uses, and its queue, begin with `qmf.`."""

    FORBIDDEN, FULL = ("qmf", 6), ("qmf", 7)

    def method(self, method, target="broker:amqp-broker", **arguments):
        error = self.call("qmf", target, method, arguments)
        if error:
            raise Refused("qmf", error["error_code"], error["error_text"])

    def declare_queue(self, name, dead_letters=None):
        self.method("create", type="queue", name=name, properties={"alternate-exchange": dead_letters} if dead_letters else {})

    def declare_exchange(self, name, alternate=None):
        properties = {"alternate-exchange": alternate} if alternate else {}
        self.method("create", type="exchange", name=name, properties={"exchange-type": "direct", **properties})

    def delete_queue(self, name):
        self.method("delete", type="queue", name=name)

    def delete_exchange(self, name):
        self.method("delete", type="exchange", name=name)

    def bind(self, exchange, queue, key):
        self.method("create", type="binding", name=f"{exchange}/{queue}/{key}", properties={})

    def unbind(self, exchange, queue, key):
        self.method("delete", type="binding", name=f"{exchange}/{queue}/{key}")

    def purge(self, queue):
        self.method("purge", f"queue:{queue}", request=0)

    def move(self, source, destination):
        self.method("queueMoveMessages", srcQueue=source, destQueue=destination, qty=0)

    def reroute(self, queue, exchange):
        self.method("reroute", f"queue:{queue}", request=0, useAltExchange=not exchange, exchange=exchange)

    def look(self, _exchange, queue):
        self.method("query", type="queue", name=queue)


class Http:
    NO_LOGIN, CLOSED, FORBIDDEN, FULL = ("http", 401), ("http", 403), ("http", 403), ("http", 400)

    def __init__(self, broker, name, password=PASSWORD, vhost="/", tls=False):
        self.broker, self.login, self.vhost, self.tls = broker, basic(name, password), vhost, tls

    def request(self, method, kind, *segments, **body):
        status, answer = self.broker.request(method, api(kind, self.vhost, *segments), body or None, self.login, self.tls)
        if status >= 300:
            raise Refused("http", status, answer)

    def declare_queue(self, name, dead_letters=None):
        self.request("PUT", "queues", name, arguments={} if dead_letters is None else {"x-dead-letter-exchange": dead_letters})

    def declare_exchange(self, name, alternate=None):
        self.request("PUT", "exchanges", name, arguments={"alternate-exchange": alternate} if alternate else {})

    def delete_queue(self, name):
        self.request("DELETE", "queues", name)

    def delete_exchange(self, name):
        self.request("DELETE", "exchanges", name)

    def bind(self, exchange, queue, key):
        self.request("POST", "bindings", "e", exchange, "q", queue, routing_key=key)

    def unbind(self, exchange, queue, key):
        self.request("DELETE", "bindings", "e", exchange, "q", queue, key)

    def bind_exchange(self, source, destination, key):
        self.request("POST", "bindings", "e", source, "e", destination, routing_key=key)

    def unbind_exchange(self, source, destination, key):
        self.request("DELETE", "bindings", "e", source, "e", destination, key)

    def purge(self, queue):
        self.request("DELETE", "queues", queue, "contents")

    def look(self, exchange, queue):
        self.request("GET", "exchanges", exchange)
        self.request("GET", "queues", queue)

    def close(self):
        pass


PROTOCOLS = [Amqp091, Amqp010]
FACES = [*PROTOCOLS, Http, Qmf]


def round_trip(client, queue, body="two apples"):
    """Shows that a connection works."""
    client.declare_queue(queue)
    client.publish("", queue, body)
    assert client.consume(queue) == body
