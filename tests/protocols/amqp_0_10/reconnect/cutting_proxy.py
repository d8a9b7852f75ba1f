"""A TCP proxy on loopback that cuts each connection after a number of bytes that its seed chooses."""

import random
import selectors
import socket
import threading


class CuttingProxy:
    """Forwards to a port. After `cuts` connections it cuts no more, so that its client comes to an end.

    A connection has at least `least` bytes, and up to `spread` more.
    """

    def __init__(self, port, seed, cuts, least, spread):
        self._to = port
        self._random = random.Random(seed)
        self._cuts = cuts
        self._least = least
        self._spread = spread
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.connections = 0
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    def close(self):
        """Take no more connections."""
        # Wakes the thread that accepts, which closing alone does not.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._thread.join()

    def _accept(self):
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            self.connections += 1
            room = None
            if self.connections <= self._cuts:
                room = self._least + self._random.randrange(self._spread)
            threading.Thread(target=self._carry, args=(client, room), daemon=True).start()

    def _carry(self, client, room):
        with client, socket.create_connection(("127.0.0.1", self._to)) as broker:
            try:
                carry(client, broker, room)
            except OSError:
                pass


def carry(client, broker, room):
    """Moves bytes both ways until an end closes or `room` bytes have passed; the last piece is cut in its middle."""
    other = {client: broker, broker: client}
    with selectors.DefaultSelector() as selector:
        for end in other:
            selector.register(end, selectors.EVENT_READ)
        while True:
            for key, _ in selector.select():
                data = key.fileobj.recv(4096)
                if not data:
                    return
                passed = data if room is None else data[:room]
                other[key.fileobj].sendall(passed)
                if room is not None:
                    room -= len(passed)
                    if room == 0:
                        return
