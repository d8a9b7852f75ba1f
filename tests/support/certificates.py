"""Authorities and their certificates, made when a test runs."""

import ipaddress
import ssl
from collections import namedtuple
from datetime import datetime, timedelta, timezone

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
THIS_MACHINE = (x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1")))
# The paths of two files in PEM, and the certificate's serial number.
Pair = namedtuple("Pair", "certificate key serial")


def new_key():
    return ec.generate_private_key(ec.SECP256R1())


class Authority:
    """Signs certificates, and writes them into its folder. With a `parent` it is an intermediate one."""

    def __init__(self, folder, name="root", parent=None):
        self.folder, self.key, self.digest = folder, new_key(), hashes.SHA256()
        self.name = x509.Name.from_rfc4514_string(f"CN={name}")
        signs_certificates = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
        own = (parent or self).sign(self.name, self.key, (-30, 30), [x509.BasicConstraints(True, None), signs_certificates])
        self.file = folder / f"{own.serial_number}.crt"
        self.file.write_bytes(own.public_bytes(Encoding.PEM))
        self.chain = self.file.read_bytes() if parent else b""

    def sign(self, subject, key, days, extensions):
        begin, end = (datetime.now(timezone.utc) + timedelta(days=day) for day in days)
        builder = x509.CertificateBuilder().issuer_name(self.name).subject_name(subject).public_key(key.public_key())
        builder = builder.serial_number(x509.random_serial_number()).not_valid_before(begin).not_valid_after(end)
        builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
        builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), False)
        for extension in extensions:
            builder = builder.add_extension(extension, isinstance(extension, x509.BasicConstraints))
        return builder.sign(self.key, self.digest)

    def issue(self, subject, names=(), usage=CLIENT, days=(-1, 1), key=None, form=PrivateFormat.PKCS8):
        """A certificate for a subject as RFC 4514 writes it, valid between so many days from now."""
        key = key or new_key()
        extensions = [x509.ExtendedKeyUsage(usage if isinstance(usage, list) else [usage])]
        extensions += [x509.SubjectAlternativeName(names)] if names else []
        signed = self.sign(x509.Name.from_rfc4514_string(subject), key, days, extensions)
        serial = signed.serial_number
        pair = Pair(self.folder / f"{serial}.crt", self.folder / f"{serial}.key", serial)
        pair.certificate.write_bytes(signed.public_bytes(Encoding.PEM) + self.chain)
        pair.key.write_bytes(key.private_bytes(Encoding.PEM, form, NoEncryption()))
        return pair

    def server(self, names=THIS_MACHINE, **options):
        return self.issue("CN=broker", names, SERVER, **options)

    def context(self, pair=None, version=None):
        """For a client that trusts this authority only, and checks the server's name."""
        context = ssl.create_default_context(cafile=self.file)
        if pair:
            context.load_cert_chain(pair.certificate, pair.key)
        if version:
            context.minimum_version = context.maximum_version = version
        return context


def files(pair):
    """As the keys under `tls` name them."""
    return {"certificate": pair.certificate, "key": pair.key}
