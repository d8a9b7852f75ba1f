"""Our own commands by TLS: docs/reference/command-line.md and qpid-tools.md."""

import os
import subprocess
from urllib.parse import quote

import pytest
from cryptography import x509

from operations.security.broker import PASSWORD
from support.certificates import CLIENT, THIS_MACHINE, Authority, files
from support.node import binary
from support.waiting import TIMEOUT


def run(*arguments, **variables):
    return subprocess.run([binary(), *arguments], env={**os.environ, **variables}, capture_output=True, text=True, timeout=TIMEOUT)


def printed(*arguments, **variables):
    done = run(*arguments, **variables)
    assert done.returncode == 0, done.stderr
    return done.stdout


def address(broker, login=f"admin/{PASSWORD}@", **parameters):
    query = "&".join(f"{key}={quote(str(value))}" for key, value in {"cacertfile": broker.authority.file, **parameters}.items())
    return f"amqps://{login}127.0.0.1:{broker.tls_port}?{query}"


def ctl(broker):
    return "ctl", "--url", f"https://127.0.0.1:{broker.https_port}", "--cacert", broker.authority.file, "--user", f"admin:{PASSWORD}"


def test_each_command(broker, name):
    where = ("-b", address(broker))
    printed("config", *where, "add", "queue", name)
    printed("spout", *where, name, "one")
    assert printed("receive", *where, name) == "one\n"
    printed("send", *where, "--content-string", "two", name)
    assert printed("drain", *where, "-p", "%(C)s", name) == "two\n"
    assert name in printed("stat", "-q", *where)
    assert name in printed(*ctl(broker), "list", "queues")


def test_addresses_and_authorities_from_the_environment(broker, authority):
    printed("stat", "-g", FAIRLEAD_BROKER=f"amqps://admin/{PASSWORD}@127.0.0.1:{broker.tls_port}", SSL_CERT_FILE=authority.file)
    where = {"FAIRLEAD_URL": f"https://127.0.0.1:{broker.https_port}", "FAIRLEAD_CACERT": authority.file}
    printed("ctl", "list", "vhosts", FAIRLEAD_USER="admin", FAIRLEAD_PASSWORD=PASSWORD, **where)


def test_a_certificate_without_a_user_is_external(broker, authority, name):
    broker.add_user(name)
    pair = authority.issue(f"CN={name}")
    printed("stat", "-g", "-b", address(broker, "", certfile=pair.certificate, keyfile=pair.key))
    broker.logged(audit="login", user=name, mechanism="EXTERNAL")


@pytest.mark.parametrize("fault", ["expired", "other_name", "other_authority", "for_clients"])
def test_a_broker_with_a_bad_certificate_gets_no_password(start, authority, tmp_path, fault):
    pairs = {
        "expired": authority.server(days=(-2, -1)),
        "other_name": authority.server([x509.DNSName("other.test")]),
        "other_authority": Authority(tmp_path).server(),
        "for_clients": authority.issue("CN=broker", THIS_MACHINE, CLIENT),
    }
    broker = start(tls=files(pairs[fault]))
    for done in (run("stat", "-g", "-b", address(broker)), run(*ctl(broker), "list", "queues")):
        assert done.returncode == 1 and "certificate" in done.stderr and PASSWORD not in done.stderr, done.stderr
    assert broker.lines(audit="login") == []
    if fault == "other_name":
        printed("stat", "-g", "-b", address(broker, server_name_indication="other.test"))
