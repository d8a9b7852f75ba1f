"""A receiver of OTLP over HTTP. It reads protobuf by itself; the numbers are those of opentelemetry/proto/trace/v1/trace.proto."""

import io
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from support.waiting import until


def varint(stream):
    byte = stream.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | varint(stream) << 7


def fields(data):
    """The values of a message's fields, by their numbers."""
    found, stream = defaultdict(list), io.BytesIO(data)
    while stream.tell() < len(data):
        number, kind = divmod(varint(stream), 8)
        if kind == 0:
            value = varint(stream)
        elif kind == 2:
            value = stream.read(varint(stream))
        else:
            value = int.from_bytes(stream.read({1: 8, 5: 4}[kind]), "little")
        found[number].append(value)
    return found


def attributes(pairs):
    found = {}
    for pair in map(fields, pairs):
        [(kind, [value])] = fields(pair[2][0]).items()
        found[pair[1][0].decode()] = {1: bytes.decode, 2: bool, 3: int}[kind](value)
    return found


class Span:
    def __init__(self, data, resource):
        span = fields(data)
        self.trace, self.id, self.parent = (b"".join(span[number]).hex() for number in (1, 2, 4))
        self.state, self.name = (b"".join(span[number]).decode() for number in (3, 5))
        self.kind = {1: "internal", 4: "producer", 5: "consumer"}[span[6][0]]
        self.start, self.end = span[7][0], span[8][0]
        self.attributes = attributes(span[9])
        self.failed = fields(span[15][0])[3] == [2]
        self.step = self.attributes["messaging.operation.name"]
        self.outcome = self.attributes.get("messaging.fairlead.outcome")
        self.resource, self.service = resource, resource["service.name"]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        assert (self.path, self.headers["Content-Type"]) == ("/v1/traces", "application/x-protobuf")
        request = fields(self.rfile.read(int(self.headers["Content-Length"])))
        status = self.server.status
        self.server.refusals += status != 200
        for group in map(fields, request[1] if status == 200 else []):
            resource = attributes(fields(group[1][0])[1])
            self.server.spans += [Span(span, resource) for scope in group[2] for span in fields(scope)[2]]
        self.send_response(status)
        self.send_header("Retry-After", "1")
        self.send_header("Content-Length", len(self.server.answer))
        self.end_headers()
        self.wfile.write(self.server.answer)

    def log_message(self, *_):
        pass


class Receiver(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.spans = []
        self.status, self.answer, self.refusals = 200, b"", 0
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def of(self, step):
        return [span for span in self.spans if span.step == step]

    def one(self, step):
        """Waits for the only span of this step."""
        [span] = until(lambda: self.of(step), f"a span of {step}")
        return span
