"""A Node with TLS on free ports of loopback, a log in JSON, and the administrator `admin`."""

import base64
import http.client
import ipaddress
import json
import re
import signal
import socket
import struct
from urllib.parse import quote

from pika import spec

from support.certificates import files
from support.node import Node
from support.raw import PROTOCOL_HEADER, Raw
from support.waiting import TIMEOUT, until

PASSWORD = "correct-horse-battery"
ALL = {"configure": ".*", "write": ".*", "read": ".*"}


def user(name, **keys):
    """An entry of `users`."""
    return {"name": name, "password": PASSWORD, **keys}


def api(*segments):
    return "/api/" + "/".join(quote(segment, safe="") for segment in segments)


def basic(name, password=PASSWORD):
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def proxy_header(source):
    """What a proxy says of a client at that address (PROXY protocol, version 2). Nothing is sent to the address."""
    address = ipaddress.ip_address(source)
    family, own = (0x11, "127.0.0.1") if address.version == 4 else (0x21, "::1")
    ends = address.packed + ipaddress.ip_address(own).packed + struct.pack(">HH", 40000, 5672)
    return b"\r\n\r\n\0\r\nQUIT\n" + struct.pack(">BBH", 0x21, family, len(ends)) + ends


class Broker(Node):
    """Its keyword arguments are sections of the configuration."""

    def __init__(self, folder, authority, users=(), tls=None, logging=None, **sections):
        self.authority = authority
        self.settings = {
            "users": [user("admin", tags=["administrator"]), *users],
            "tls": {**files(authority.server()), "amqp": "127.0.0.1:0", "http": "127.0.0.1:0", **(tls or {})},
            "logging": {"format": "json", **(logging or {})},
            "journal": {"segment_size": "8 MiB"},
            **sections,
        }
        super().__init__(folder, self.as_yaml())

    def as_yaml(self):
        return json.dumps(self.settings, default=str, ensure_ascii=False, indent=1)

    def await_ready(self):
        super().await_ready()
        lines = ("Listening for TLS on TCP/TCP6 port ", "HTTP listening on 127.0.0.1:", "HTTPS listening on 127.0.0.1:")
        self.tls_port, self.http_port, self.https_port = (int(re.search(line + r"(\d+)", self.log())[1]) for line in lines)
        self.http = f"http://127.0.0.1:{self.http_port}"

    def reload(self):
        """Has it read `settings` again; does not wait."""
        new = self.folder / "new.yaml"
        new.write_text(self.as_yaml())
        new.replace(self.configuration)
        self.process.send_signal(signal.SIGHUP)

    def restart_without_users(self):
        """Returns to the built-in guest, which a reload refuses to do. Returns the removed list."""
        self.end(signal.SIGTERM)
        users = self.settings.pop("users")
        self.configure(self.as_yaml())
        self.start()
        return users

    def request(self, method, path, body=None, headers=None, tls=False):
        """The status and the JSON of the answer."""
        if tls:
            connection = http.client.HTTPSConnection("127.0.0.1", self.https_port, timeout=TIMEOUT, context=self.authority.context())
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=TIMEOUT)
        try:
            connection.request(method, path, None if body is None else json.dumps(body).encode(), headers or {})
            answer = connection.getresponse()
            text = answer.read()
            return answer.status, json.loads(text) if text[:1] in (b"{", b"[") else text
        finally:
            connection.close()

    def admin(self, method, *segments, **body):
        """A request that must succeed."""
        status, answer = self.request(method, api(*segments), body if method in ("PUT", "POST") else None, basic("admin"))
        assert status < 300, f"{method} {segments}: {status} {answer}"
        return answer

    def add_user(self, name, vhost="/", tags="management", **patterns):
        """Over HTTP, with all permissions in the virtual host unless told otherwise."""
        self.admin("PUT", "users", name, password=PASSWORD, tags=tags)
        self.permit(name, vhost, **patterns)

    def permit(self, name, vhost="/", **patterns):
        self.admin("PUT", "permissions", vhost, name, **{**ALL, **patterns})

    def connection_of(self, name):
        """The newest connection of a user, as the HTTP API shows it."""
        return until(lambda: [one for one in self.admin("GET", "connections") if one["user"] == name], f"a connection of {name}")[-1]

    def socket(self, context=None, source=None, port=None):
        """A socket to the broker: after a PROXY header if there is a source, and by TLS if there is a context."""
        plain = socket.create_connection(("127.0.0.1", port or (self.tls_port if context else self.port)), TIMEOUT)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if source:
            plain.sendall(proxy_header(source))
        return context.wrap_socket(plain, server_hostname="localhost") if context else plain

    def greeted(self, context=None, **way):
        """A raw client of AMQP 0-9-1 that has read connection.start, with the mechanisms that it was `offered`."""
        raw = Raw(self.socket(context, **way), TIMEOUT)
        raw.send(PROTOCOL_HEADER)
        offered = raw.expect(0, spec.Connection.Start).mechanisms
        raw.offered = (offered.decode() if isinstance(offered, bytes) else offered).split()
        return raw

    def lines(self, text="", **fields):
        """The whole lines of the log that have this text in their message, and these fields."""
        lines = [json.loads(line) for line in self.log_path.read_bytes().split(b"\n")[:-1]]
        lines = [{**line, **line.get("fields", {})} for line in lines]
        return [line for line in lines if text in line.get("message", "") and fields.items() <= line.items()]

    def logged(self, text="", **fields):
        """Waits for such a line; the last one."""
        try:
            return until(lambda: self.lines(text, **fields), f"a line with {text!r} and {fields}", pause=0.05)[-1]
        except AssertionError as error:
            raise AssertionError(f"{error}\nthe log ends with:\n{self.log()[-1500:]}") from None
