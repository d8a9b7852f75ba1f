"""A reverse proxy that serves brokers under a path prefix, and sends each request to the next one that answers."""

import http.client
import itertools
import threading
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from support.waiting import TIMEOUT

PREFIX = "/tools/broker"


class Handler(BaseHTTPRequestHandler):
    def forward(self):
        if not self.path.startswith(f"{PREFIX}/"):
            return self.send_error(404)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        nodes, first = self.server.nodes, next(self.server.turns) % len(self.server.nodes)
        for node in nodes[first:] + nodes[:first]:
            with suppress(OSError), closing(http.client.HTTPConnection(node.http.removeprefix("http://"), timeout=TIMEOUT)) as upstream:
                upstream.request(self.command, self.path.removeprefix(PREFIX), body, {**self.headers, "X-Forwarded-For": "127.0.0.1"})
                response = upstream.getresponse()
                return self.relay(response, response.read())
        return self.send_error(502)

    def relay(self, response, body):
        # The browser aborts the requests of a page that it has left.
        with suppress(OSError):
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_DELETE = forward


class Server(ThreadingHTTPServer):
    request_queue_size = 64


@contextmanager
def proxy(*nodes):
    """Yields the URL. It stays the same when a node restarts on another port."""
    with Server(("127.0.0.1", 0), Handler) as server:
        server.nodes, server.turns = nodes, itertools.count()
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}{PREFIX}"
        finally:
            server.shutdown()
