"""Client libraries in other languages, by TLS. Each sends itself a message; the audit trail says how it came in."""

import os
import re
import subprocess
from pathlib import Path
from urllib.parse import quote

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, load_pem_private_key, pkcs12

from operations.security.broker import PASSWORD
from support import ROOT, qpid_clients
from support.waiting import TIMEOUT

PROGRAMS = Path(__file__).parent / "clients"
LIBRARIES = ROOT / "tests/protocols/amqp_0_9_1"


@pytest.fixture
def run(broker, name):
    """Runs a program as the user `name`, and expects a login by each of these mechanisms."""
    broker.add_user(name)
    usual = {"PORT": str(broker.tls_port), "AUTHORITY": broker.authority.file, "NAME": name, "PASSWORD": PASSWORD}

    def run(command, mechanisms, cwd=None, **variables):
        done = subprocess.run(command, cwd=cwd, env={**os.environ, **usual, **variables}, capture_output=True, text=True, timeout=TIMEOUT)
        assert (done.returncode, done.stdout) == (0, "two apples\n" * len(mechanisms)), done.stderr
        for mechanism in mechanisms:
            broker.logged(audit="login", user=name, mechanism=mechanism, tls=True)

    return run


@pytest.fixture
def java(authority, tmp_path, name):
    """The command, with stores that have the authority and a certificate of the user."""
    pair, encryption = authority.issue(f"CN={name}"), BestAvailableEncryption(PASSWORD.encode())
    own, trusted = (x509.load_pem_x509_certificate(file.read_bytes()) for file in (pair.certificate, authority.file))
    stores = {
        "keyStore": pkcs12.serialize_key_and_certificates(b"own", load_pem_private_key(pair.key.read_bytes(), None), own, None, encryption),
        "trustStore": pkcs12.serialize_java_truststore([pkcs12.PKCS12Certificate(trusted, b"authority")], encryption),
    }
    command = ["java", "-XX:TieredStopAtLevel=1"]
    for store, content in stores.items():
        (tmp_path / store).write_bytes(content)
        command += [f"-Djavax.net.ssl.{store}={tmp_path / store}", f"-Djavax.net.ssl.{store}Password={PASSWORD}"]
    return command


def test_java_by_a_client_certificate(run, java):
    run([*java, "-cp", os.environ["SPRING"] + "/*", PROGRAMS / "OverTls.java"], ["EXTERNAL"])


def test_jms_over_0_10(run, java):
    mechanisms = ["PLAIN", "SCRAM-SHA-256", "EXTERNAL"]
    run([*java, "-cp", os.environ["QPID_JMS"] + "/*", PROGRAMS / "JmsOverTls.java", *mechanisms], mechanisms)


def test_qpid_messaging(run):
    run(qpid_clients.command(PROGRAMS / "messaging_over_tls.py"), ["PLAIN"], PYTHONPATH=os.environ["QPID_PYTHON"])


def test_javascript_by_a_token_that_it_renews(run, issuer, name):
    # A module is looked for from the folder of the program, which is the current one if it has no file.
    command = ["node", "--input-type=module", "--eval", (PROGRAMS / "over_tls.js").read_text()]
    first = issuer.token(sub=name, scope="fairlead.configure:*/*")
    run(command, ["PLAIN"], LIBRARIES / "javascript", FIRST_TOKEN=first, SECOND_TOKEN=issuer.token(sub=name))


def test_the_documented_program_in_go_needs_only_another_address(run, broker, tmp_path, name):
    program = re.search(r"^```go\n(.*?)^```", (ROOT / "docs/clients/README.md").read_text(), re.M | re.S)[1]
    address = f"amqps://{name}:{PASSWORD}@127.0.0.1:{broker.tls_port}/%2F?cacertfile={quote(str(broker.authority.file))}"
    program, replaced = re.subn(r'amqp://[^"]*', address, program)
    assert replaced == 1
    (tmp_path / "example.go").write_text(program)
    run(["go", "run", tmp_path / "example.go"], ["PLAIN"], LIBRARIES / "go")
