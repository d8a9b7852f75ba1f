"""A broker's test data, direct access to stored objects, and HTTP servers on loopback that stand in for other services."""

import http.client
import json
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote

from support.backups import Backups
from support.certificates import Pair
from support.node import Node
from support.publishing import publish
from support.seaweed import Seaweed
from support.steps import depth, get_bodies
from support.waiting import TIMEOUT, until

BUCKET = "backups"
SETTINGS = "journal: {segment_size: 8 MiB}"
# These fill five segments, so a backup has more parts than the command copies at a time.
BODIES = [bytes([number]) * 1_000_000 for number in range(36)]
Response = tuple[int, bytes, dict[str, str]]


def add_orders(node: Node) -> Node:
    channel = node.channel()
    channel.queue_declare("orders", durable=True)
    publish(channel, "orders", *BODIES, delivery_mode=2)
    return node


def has_all_orders(node: Node) -> bool:
    channel = node.channel()
    return depth(channel, "orders") == len(BODIES) and get_bodies(channel, "orders", len(BODIES)) == BODIES


def send(address: str, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> Response:
    with closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read(), dict(response.headers)


class Objects:
    """The objects of a location, through the file API of SeaweedFS."""

    def __init__(self, seaweed: Seaweed, backups: Backups) -> None:
        self.address, self.root = f"{seaweed.address}:{seaweed.http['filer']}", backups.location.replace("s3://", "/buckets/")

    def request(self, method: str, key: str, body: bytes | None = None) -> bytes:
        status, data, _ = send(self.address, method, quote(f"{self.root}/{key}"), body, {"Accept": "application/json"})
        assert status < 300 or status == 404, data
        return data

    def keys(self, directory: str = "") -> list[str]:
        found = []
        for entry in json.loads(self.request("GET", directory) or "{}").get("Entries") or []:
            key, is_directory = entry["FullPath"].removeprefix(f"{self.root}/"), entry["Mode"] >> 31
            found += self.keys(f"{key}/") if is_directory else [key]
        return found

    def change(self, key: str, change: Callable[[bytes], bytes]) -> None:
        self.request("PUT", key, change(self.request("GET", key)))


class Request(BaseHTTPRequestHandler):
    def respond(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, body, headers = self.server.handle(self)
        self.send_response(status)
        for name, value in headers.items():
            if name.lower() in ("etag", "last-modified", "content-type"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = respond

    def forward(self, url: str) -> Response:
        """The `Host` header stays, because the signature covers it."""
        return send(url.removeprefix("http://"), self.command, self.path, self.body, dict(self.headers))

    def is_part(self, number: int) -> bool:
        return self.path.endswith(f"/{number:08}")

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def serving(handle: Callable[[Request], Response], certificate: Pair | None = None) -> Iterator[str]:
    """The URL of a server on loopback."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Request) as server:
        server.handle = handle
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate.certificate, certificate.key)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield f"{'https' if certificate else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def refusal(status: int, code: str, detail: str = "") -> Response:
    return status, f"<Error><Code>{code}</Code><Message>{detail}</Message></Error>".encode(), {}


def changed(backups: Backups, **variables: str) -> Backups:
    """The same location with other variables. An empty value counts as not set."""
    assert variables.get("AWS_ENDPOINT_URL") != "", "a test must not contact AWS"
    return Backups(backups.location, {**backups.variables, **variables})


@contextmanager
def stalled(backups: Backups, action: str, *arguments: object) -> Iterator[tuple]:
    """Runs a command whose parts are held back from the second one on. Yields its process, and the event that releases them."""
    reached, released = threading.Event(), threading.Event()

    def handle(request: Request) -> Response:
        if request.path[-8:].isdigit() and "?" not in request.path and not request.is_part(0):
            reached.set()
            released.wait(TIMEOUT)
        return request.forward(backups.variables["AWS_ENDPOINT_URL"]) if process.poll() is None else refusal(500, "Gone")

    with serving(handle) as url, changed(backups, AWS_ENDPOINT_URL=url).spawn(action, *arguments) as process:
        try:
            until(lambda: reached.is_set() or process.poll() is not None, "the command copies")
            assert reached.is_set(), process.stderr.read()
            yield process, released
        finally:
            process.kill()
            process.wait()
            released.set()


def hiding(seaweed, name, responses):
    """A proxy that has these responses to requests for a manifest, and forwards everything else."""
    remaining = iter(responses)

    def handle(request):
        is_hidden = request.command == "GET" and request.path.endswith(f"{name}/fairlead-backup.json")
        return (is_hidden and next(remaining, None)) or request.forward(seaweed.endpoint)

    return serving(handle)
