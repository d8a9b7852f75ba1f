"""What a scenario sees of either broker: an empty virtual host, over AMQP 0-9-1 and HTTP."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pika
from pika.exceptions import AMQPError, ChannelClosedByBroker, ConnectionClosedByBroker, NackError, UnroutableError

from support.client import Client


class Subject:
    """`server` has its AMQP `port` and its `http` address."""

    def __init__(self, server: Any, vhost: str) -> None:
        self.server, self.vhost, self.api = server, vhost, Client(server)
        self.connections: list[pika.BlockingConnection] = []

    def channel(self, user: str = "guest", password: str = "guest") -> Any:
        """A channel in confirm mode, on a connection of its own."""
        parameters = pika.ConnectionParameters("127.0.0.1", self.server.port, self.vhost, pika.PlainCredentials(user, password), heartbeat=0)
        self.connections.append(pika.BlockingConnection(parameters))
        channel = self.connections[-1].channel()
        channel.confirm_delivery()
        return channel

    def amqp(self, action: Callable[[Any], Any], *login: str) -> Any:
        """Runs `action` on a new channel. Returns "ok", or how the broker refused it."""
        try:
            action(self.channel(*login))
        except ChannelClosedByBroker as error:
            return "channel closed", error.reply_code
        except ConnectionClosedByBroker as error:
            return "connection closed", error.reply_code
        except (NackError, UnroutableError) as error:
            return type(error).__name__
        except pika.exceptions.AMQPConnectionError:
            return "no connection"
        return "ok"

    def status(self, method: str, path: str, body: Any = None) -> int:
        """The status of an HTTP request. `{}` in the path stands for the virtual host."""
        return self.api.request(method, path.format(self.vhost), body)[0]

    def fields(self, path: str, names: str) -> Any:
        """These fields of an object, or of each object of a list."""
        found = self.api.get(path.format(self.vhost))

        def chosen(one: dict[str, Any]) -> dict[str, Any]:
            return {name: one.get(name) for name in names.split()}

        return sorted(map(chosen, found), key=str) if isinstance(found, list) else chosen(found)


@contextmanager
def in_new_vhost(server: Any, vhost: str) -> Iterator[Subject]:
    subject = Subject(server, vhost)
    subject.api.put(f"vhosts/{vhost}")
    subject.api.put(f"permissions/{vhost}/guest", configure=".*", write=".*", read=".*")
    try:
        yield subject
    finally:
        for connection in subject.connections:
            with suppress(AMQPError):
                connection.close()
        subject.api.delete(f"vhosts/{vhost}")
