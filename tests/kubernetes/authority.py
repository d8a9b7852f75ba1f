"""A CA that issues the certificates of brokers."""

from kubernetes.kube import run

NEW_PAIR = ("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")


class Authority:
    """An authority with its files in a folder."""

    def __init__(self, folder):
        self.folder = folder
        self._make("ca", "-addext", "keyUsage=critical,keyCertSign")
        self.pem = (folder / "ca.crt").read_text()

    def _make(self, name, *more):
        path = self.folder / name
        run(*NEW_PAIR, "-subj", f"/CN={name}", "-keyout", f"{path}.key", "-out", f"{path}.crt", *more)

    def secret(self, host):
        """The Secret `pair` with a new certificate, as cert-manager writes it."""
        signed = ("-CA", self.folder / "ca.crt", "-CAkey", self.folder / "ca.key")
        self._make("tls", *signed, "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=DNS:{host}")
        return {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "pair"},
            "type": "kubernetes.io/tls",
            "stringData": {name: (self.folder / name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")},
        }
