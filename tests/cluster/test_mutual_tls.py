"""Links by mutual TLS, without a secret."""

import random
import shutil
import signal
import socket
import ssl

import pytest
from cryptography import x509

from cluster.members import check_flow, start, together
from support.certificates import CLIENT, SERVER, THIS_MACHINE, Authority, files
from support.steps import get_one


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


def issue(authority, names=THIS_MACHINE):
    return files(authority.issue("CN=node", names, [SERVER, CLIENT]))


@pytest.fixture
def nodes(members, authority):
    nodes = members.planned(2, secret_file="")
    for node in nodes:
        node.section["tls"] = {**issue(authority), "authorities": authority.file}
    return nodes


def test_messages_cross_and_a_caller_without_a_certificate_is_refused(nodes, authority):
    c1, c2 = together(*start(*nodes))
    host, port = c1.section["listen"].split(":")
    with pytest.raises(ssl.SSLError, match="CERTIFICATE_REQUIRED"):
        authority.context().wrap_socket(socket.create_connection((host, port)), server_hostname=host).recv(1)
    c1.channel().queue_declare("long")
    channel, body = c2.channel(), random.randbytes(10 << 20)
    channel.basic_publish("", "long", body)
    unchanged = get_one(channel, "long").body == body
    assert unchanged


def test_a_node_without_tls_is_refused(nodes):
    c1, c2 = nodes
    del c2.section["tls"]
    start(c1, c2)
    c1.logs("does not speak TLS")
    c2.logs("it sent TLS")
    assert c1.status()["cluster"] is None


@pytest.mark.parametrize("fault", ["UnknownIssuer", "not valid for name"])
def test_a_wrong_certificate_is_refused_until_its_files_are_replaced(nodes, authority, tmp_path, fault):
    c1, c2 = nodes
    wrong = issue(Authority(tmp_path, "other")) if fault == "UnknownIssuer" else issue(authority, [x509.DNSName("other.example")])
    c2.section["tls"].update(wrong)
    start(c2, c1)
    c1.logs(fault)
    assert c1.status()["cluster"] is None
    for key, path in issue(authority).items():
        shutil.copy(path, wrong[key])
    check_flow(*together(c1, c2))


def test_the_expiry_of_a_nodes_certificate_is_in_the_health_check_and_the_metrics(nodes):
    c1, _ = together(*start(*nodes))
    with open(c1.section["tls"]["certificate"], "rb") as file:
        expiry = x509.load_pem_x509_certificate(file.read()).not_valid_after_utc.timestamp()
    assert 0 < c1.metrics()['fairlead_certificate_expiry_timestamp_seconds{protocol="clustering"}'] <= expiry
    status, answer = c1.api.request("GET", "health/checks/certificate-expiration/100/years")
    assert (status, [it["protocol"] for it in answer["expired"]]) == (503, ["clustering"])


def test_a_running_cluster_switches_to_tls_one_node_at_a_time(members, authority):
    nodes = members.started(2)
    for is_optional in (True, False):
        for node in nodes:
            node.section["tls"] = {**issue(authority), "authorities": authority.file, "optional": is_optional}
            node.restart(signal.SIGTERM)
            check_flow(*together(*nodes))


def test_optional_tls_needs_a_secret_and_hides_no_wrong_certificate(members, authority):
    c1, c2 = nodes = members.planned(2)
    for node in nodes:
        node.section["tls"] = {**issue(authority, [x509.DNSName("other.example")]), "authorities": authority.file, "optional": True}
    start(c1, c2)
    c1.logs("not valid for name")
    assert c1.status()["cluster"] is None
    c2.kill()
    c2.section["secret_file"] = ""
    c2.spawn()
    assert c2.ended() == 2 and "optional without cluster.secret_file" in c2.log()
