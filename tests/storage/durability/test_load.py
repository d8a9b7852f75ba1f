"""The clients of the kill test go on after every way to lose a connection."""

import errno
import socket

import pytest

from storage.durability.ledger import Declared
from storage.durability.load import Client, Shared


class Connecting(Client):
    """Connects in its only life, unless it is told what else to do."""

    def __init__(self, shared, act=None):
        super().__init__(shared, 0, Declared())
        self.act = act or self.connect

    def live(self, port):
        self.shared.stop.value = 1
        self.act(port)


def test_a_broker_that_dies_while_a_client_connects_is_a_lost_connection(monkeypatch):
    def has_none(_socket):
        raise OSError(errno.ENOTCONN, "Transport endpoint is not connected")

    monkeypatch.setattr(socket.socket, "getpeername", has_none)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        shared = Shared()
        shared.amqp.value = listener.getsockname()[1]
        client = Connecting(shared)
        client.run()
    assert client.receiver.recv().lives == 1


def test_another_value_error_is_a_fault_of_the_client():
    shared = Shared()
    shared.amqp.value = 1
    with pytest.raises(ValueError, match="invalid literal"):
        Connecting(shared, act=lambda _port: int("no number")).run()
