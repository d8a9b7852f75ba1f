"""What the tests of bridges share: the two sides of a bridge, and a relay that breaks the connections between them."""

import json
import os
import selectors
import socket
import socketserver
import subprocess
import threading
from contextlib import suppress
from urllib.parse import quote

import pika

from cluster.members import Member, free_address
from support.client import Client
from support.node import Node, binary
from support.publishing import PERSISTENT
from support.waiting import TIMEOUT, until

MANY_FAULTS = int(os.environ.get("FAIRLEAD_FAULTS", "200"))
# No log, response or metric may contain this password.
MARKER = "marker-7f3a9c1e"
# A broker with these limits refuses a message whose body is `LARGE`.
SMALL_LIMITS = {"message_size": "64 KiB", "incomplete_message_bytes": "1200 KiB"}
LARGE = "x" * 1_500_000


class Side:
    """The operations that are the same on Fairlead and on RabbitMQ. It needs `port` and `http`."""

    @property
    def api(self):
        return Client(self)

    def open(self):
        return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.port, heartbeat=0))

    def url(self, login="guest:guest", port=None):
        return f"amqp://{login}@127.0.0.1:{port or self.port}"

    def remote(self, port=None, **fields):
        return {"urls": [self.url(port=port)], **fields}

    def declare(self, queue, exchange=None, key="", arguments=None):
        with self.open() as connection:
            channel = connection.channel()
            channel.queue_declare(queue, durable=True, arguments=arguments)
            if exchange:
                channel.queue_bind(queue, exchange, key)

    def send(self, key, *bodies, exchange="", properties=PERSISTENT):
        with self.open() as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for body in bodies:
                channel.basic_publish(exchange, key, body, properties)

    def depth(self, queue):
        with self.open() as connection:
            return connection.channel().queue_declare(queue, passive=True).method.message_count

    def receive(self, queue, count):
        """Waits for this many messages, and returns the method, the properties and the body of each."""
        with self.open() as connection:
            channel = connection.channel()
            return [until(lambda: (got := channel.basic_get(queue, auto_ack=True))[0] and got, f"a message in {queue}") for _ in range(count)]

    def bodies(self, queue, count):
        return [body.decode() for _, _, body in self.receive(queue, count)]

    def keys(self, exchange):
        return sorted(binding["routing_key"] for binding in self.api.get(f"exchanges/%2F/{exchange}/bindings/source"))


class Bridging:
    """The bridges of a Fairlead."""

    def path(self, name):
        return f"bridges/%2F/{quote(name, safe='')}"

    def bridge(self, name, source, target, wait="running", **fields):
        self.api.put(self.path(name), **{"from": source, "to": target, **fields})
        return wait and self.wait(name, state=wait)

    def wait(self, name, error="", **fields):
        """Waits until the bridge has these fields and this text in its error."""
        last = None

        def matches():
            nonlocal last
            last = self.api.request("GET", self.path(name))[1]
            return fields.items() <= last.items() and error in (last.get("error") or "")

        try:
            until(matches, f"{fields} {error}", pause=0.03)
        except AssertionError as failure:
            raise AssertionError(f"{failure}: {last}") from None
        return last


class Fairlead(Side, Bridging, Node):
    """A broker that keeps its AMQP port when it restarts."""

    def __init__(self, folder, settings=None):
        super().__init__(folder)
        self.name, self.amqp = folder.name, free_address()
        self.set(settings or {})

    def set(self, settings):
        self.configure(json.dumps({"journal": {"segment_size": "8 MiB"}, **settings}, default=str))

    def ctl(self, *arguments, code=0, given=None, environment=None):
        command = [binary(), "ctl", "--url", self.http, "--user", "guest:guest", *map(str, arguments)]
        ended = subprocess.run(command, input=given, capture_output=True, text=True, timeout=2 * TIMEOUT, env={**os.environ, **(environment or {})})
        assert ended.returncode == code, ended.stderr
        return ended.stdout + ended.stderr


class ClusterNode(Bridging, Member):
    open, declare, send, depth = Side.open, Side.declare, Side.send, Side.depth
    receive, bodies, url, remote = Side.receive, Side.bodies, Side.url, Side.remote


class Rabbit(Side):
    def __init__(self, server):
        self.name, self.port, self.http, self.server = "rabbit", server.port, server.http, server
        self.mqtt_port, self.stream_port = server.mqtt_port, server.stream_port

    def kill_and_start(self):
        # RabbitMQ saves its list of quorum queues with a delay. A queue that is missing there never confirms again.
        self.server.ctl("eval", "[ok = dets:sync(Table) || Table <- dets:all()].")
        self.server.kill_and_start()


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to a port of `host`. While it is `silent`, it discards what arrives in both directions.

    While `muted` is "client" or "server", it discards only what that side sends. It exchanges the first bytes of
    `replaced` for the second ones, and ends a connection just before the bytes `fatal`.
    """

    daemon_threads = True
    replaced = (b"", b"")
    muted = fatal = None

    def __init__(self, destination, host="127.0.0.1"):
        super().__init__(("127.0.0.1", 0), None)
        self.host = host
        self.port, self.destination, self.silent, self.discarded, self.sockets = self.server_address[1], destination, False, 0, set()

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.cut()
        self.server_close()

    def cut(self):
        """Ends all connections, and forwards new ones again."""
        self.muted = None
        for side in list(self.sockets):
            with suppress(OSError):
                side.shutdown(socket.SHUT_RDWR)
        self.silent = False

    def finish_request(self, request, client_address):
        with suppress(OSError), socket.create_connection((self.host, self.destination)) as server, selectors.DefaultSelector() as selector:
            other, broken = {request: server, server: request}, set()
            self.sockets.add(request)
            for side in other:
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                selector.register(side, selectors.EVENT_READ)
            while data := (side := selector.select()[0][0].fileobj).recv(65536):
                # A connection that has lost bytes must never carry later ones.
                broken.update(other if self.silent else {"client": [request], "server": [server]}.get(self.muted, []))
                if side in broken:
                    self.discarded += len(data)
                elif self.fatal and self.fatal in data:
                    other[side].sendall(data.partition(self.fatal)[0])
                    break
                else:
                    other[side].sendall(data.replace(*self.replaced))
            # A silent network does not deliver the server's close either.
            while self.silent and request.recv(65536):
                pass
        self.sockets.discard(request)


def numbers(count):
    return [str(number) for number in range(count)]
