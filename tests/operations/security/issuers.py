"""An issuer of tokens (RFC 7519), and a web server on loopback that has its keys (RFC 7517)."""

import base64
import functools
import json
import ssl
import threading
import time
import uuid
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils

EVERYTHING = "fairlead.configure:*/* fairlead.write:*/* fairlead.read:*/*"


def encoded(value):
    data = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


@functools.cache
def rsa_key():
    """One for all tests, since making it takes long."""
    return rsa.generate_private_key(65537, 2048)


class Issuer:
    """Has one key. Its name is never looked up."""

    def __init__(self, algorithm="ES256", name="urn:test:issuer"):
        self.algorithm, self.name, self.key_id = algorithm, name, uuid.uuid4().hex
        if algorithm == "EdDSA":
            self.key = ed25519.Ed25519PrivateKey.generate()
            public = {"kty": "OKP", "crv": "Ed25519", "x": encoded(self.key.public_key().public_bytes_raw())}
        elif algorithm.startswith("ES"):
            self.key = ec.generate_private_key(getattr(ec, f"SECP{algorithm[2:]}R1")())
            point = self.key.public_key().public_numbers()
            public = {"kty": "EC", "crv": f"P-{algorithm[2:]}", "x": encoded(self.octets(point.x)), "y": encoded(self.octets(point.y))}
        else:
            self.key = rsa_key()
            public = {"kty": "RSA", "e": "AQAB", "n": encoded(self.octets(self.key.public_key().public_numbers().n))}
        self.jwks = json.dumps({"keys": [{**public, "kid": self.key_id, "use": "sig", "alg": algorithm}]})

    def octets(self, number):
        return number.to_bytes(self.key.key_size // 8, "big")

    def entry(self, **keys):
        """For `token_issuers`."""
        return {"issuer": self.name, "jwks": self.jwks, **keys}

    def signature(self, data):
        if self.algorithm == "EdDSA":
            return self.key.sign(data)
        digest = getattr(hashes, f"SHA{self.algorithm[2:]}")()
        if self.algorithm.startswith("ES"):
            return b"".join(map(self.octets, utils.decode_dss_signature(self.key.sign(data, ec.ECDSA(digest)))))
        scheme = padding.PKCS1v15() if self.algorithm.startswith("RS") else padding.PSS(padding.MGF1(digest), digest.digest_size)
        return self.key.sign(data, scheme, digest)

    def token(self, header=None, **claims):
        """A good one for `bearer`, unless told otherwise. A claim that is None is left out."""
        claims = {"iss": self.name, "aud": "fairlead", "sub": "bearer", "exp": from_now(3600), "scope": EVERYTHING, **claims}
        header = {"alg": self.algorithm, "typ": "JWT", "kid": self.key_id, **(header or {})}
        signed = f"{encoded(header)}.{encoded({name: value for name, value in claims.items() if value is not None})}"
        return f"{signed}.{encoded(self.signature(signed.encode()))}"


def from_now(seconds):
    return int(time.time()) + seconds


class Keys(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.server.jwks.encode()
        self.server.requests += 1
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextmanager
def key_server(jwks, pair=None):
    """Answers with its `jwks` at its `url`, and counts its `requests`. With a pair it speaks HTTPS."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Keys) as server:
        server.jwks, server.requests = jwks, 0
        server.url = f"{'https' if pair else 'http'}://127.0.0.1:{server.server_port}/keys"
        if pair:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(pair.certificate, pair.key)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
