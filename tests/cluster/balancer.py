"""A TCP load balancer on loopback."""

import itertools
import selectors
import socket
import socketserver
import threading
from contextlib import suppress


class Balancer(socketserver.ThreadingTCPServer):
    """Forwards connections to `ports` in turn, and skips ports that refuse them.

    It has no health checks, so clients also reach nodes that are starting or shutting down.
    """

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, ports):
        super().__init__(("127.0.0.1", 0), None)
        self.port, self._ports, self._turns = self.server_address[1], list(ports), itertools.count()

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address):
        first = next(self._turns) % len(self._ports)
        for port in self._ports[first:] + self._ports[:first]:
            try:
                node = socket.create_connection(("127.0.0.1", port))
            except OSError:
                continue
            with node, suppress(OSError):
                forward(request, node)
            return


def forward(client, node):
    """Copies bytes in both directions until one side closes."""
    other = {client: node, node: client}
    with selectors.DefaultSelector() as selector:
        for side in other:
            side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            selector.register(side, selectors.EVENT_READ)
        while True:
            for key, _ in selector.select():
                if not (data := key.fileobj.recv(65536)):
                    return
                other[key.fileobj].sendall(data)
