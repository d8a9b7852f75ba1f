"""Nodes and strangers that do not belong: each is refused or waited for, the log names it, and the others go on."""

import hmac
import random
import shutil
import socket
import struct
import time

import pytest

from cluster.members import Members, check_flow, free_address, start, together


def host_and_port(node):
    host, port = node.section["listen"].split(":")
    return host, int(port)


@pytest.fixture(scope="module")
def two_of_three(tmp_path_factory):
    """c1 and c2 run. c3 is a member, and is stopped."""
    with Members(tmp_path_factory.mktemp("three")) as members:
        nodes = members.started(3)
        nodes[2].terminate()
        yield nodes


@pytest.fixture
def stranger(two_of_three, members):
    """A node with the configuration of c3 and an empty disk. Whatever it does, the others go on."""
    c1, c2, c3 = two_of_three
    stranger = members.one(**c3.section)
    yield stranger
    check_flow(c1, c2)
    assert c1.states() == {"c1": "up", "c2": "up", "c3": "down"}


def is_refused(stranger, member, *words):
    stranger.start().logs(*words)
    member.logs(stranger.name, *words)
    assert "not_joined" in stranger.reasons() and not stranger.is_ready()


def test_another_secret(two_of_three, stranger, members):
    stranger.section["secret_file"] = members.secret
    is_refused(stranger, two_of_three[0], "different cluster secret")


def test_a_node_of_another_cluster(two_of_three, stranger):
    section, address = stranger.section, free_address()
    stranger.section = {**section, "listen": address, "peers": {"c3": address}}
    together(stranger.start())[0].terminate()
    stranger.section = section
    stranger.start().logs("belongs to a different cluster")
    two_of_three[0].logs("c3", "belongs to a different cluster")


def test_two_nodes_of_one_name(two_of_three, stranger):
    address = free_address()
    stranger.name = "c2"
    stranger.section.update(name="c2", listen=address, peers={**stranger.section["peers"], "c2": address})
    is_refused(stranger, two_of_three[0], "two nodes have the name c2")


def sized(data):
    return struct.pack(">I", len(data)) + data


@pytest.mark.parametrize(("formats", "ahead", "fault"), [((98, 99), 0, "incompatible version"), ((1, 99), 3 * 3600 + 20, "180 minutes apart")])
def test_another_version_or_a_clock_that_is_hours_away(two_of_three, stranger, formats, ahead, fault):
    """No later version exists, and a static binary takes no false clock. So the test greets as such a node would."""
    hello = struct.pack(">II16s", *formats, random.randbytes(16)) + sized(b"c3") + sized(stranger.section["listen"].encode())
    hello += struct.pack(">QQBQB", 1, 1, 0, int(time.time()) + ahead, 0)
    with socket.create_connection(host_and_port(two_of_three[0])) as peer, peer.makefile("rb") as answers:
        peer.sendall(b"FAIRLEAD" + sized(hello))
        theirs = answers.read(struct.unpack(">8xI", answers.read(12))[0])
        secret = stranger.section["secret_file"].read_bytes().strip()
        peer.sendall(sized(hmac.digest(secret, sized(b"dialler") + sized(hello) + sized(theirs), "sha256")))
        assert fault.encode() in answers.read()
    two_of_three[0].logs("c3", fault)


@pytest.mark.parametrize(
    ("sent", "fault"),
    [(b"\xff" * 8, "garbage"), (b"AMQP\0\0\x09\x01", "sent AMQP"), (b"FAIRLEAD\xff\xff\xff\xff", "4096 bytes"), (b"", "not finished")],
)
def test_a_caller_that_sends_garbage_or_nothing(two_of_three, stranger, sent, fault):
    with socket.create_connection(host_and_port(two_of_three[0])) as peer:
        peer.sendall(sent)
        assert peer.recv(1) == b""
    two_of_three[0].logs("from 127.0.0.1", fault)


def test_a_peer_that_answers_garbage(members):
    c1, c2 = members.planned(2)
    with socket.create_server(host_and_port(c2)) as server:
        c1.start()
        with server.accept()[0] as peer:
            peer.sendall(b"\xff" * 100)
            c1.logs("c2", "garbage")
    together(c1, c2.start())


def test_nothing_is_founded_while_a_peer_is_silent_until_an_operator_says_so(members):
    c1, c2, c3 = members.planned(3)
    with socket.create_server(host_and_port(c3)):
        start(c1, c2)
        c1.logs("waiting for", "c3", "does not respond")
        assert [(node.status()["cluster"], node.is_ready()) for node in (c1, c2)] == [(None, False)] * 2
        c2.ctl("found", "--without", "c3")
        together(c1, c2)
    together(c1, c2, c3.start())


def test_an_empty_disk_under_a_known_name_waits_until_the_old_one_is_forgotten(members):
    c1, c2, c3 = members.started(3)
    c3.terminate()
    shutil.rmtree(c3.folder / "data")
    is_refused(c3, c1, "empty or different data directory")
    check_flow(c1, c2)
    c1.ctl("forget", "c3")
    together(c1, c2, c3)
    check_flow(c1, c3)


def refusal(node):
    """The log of a start that is refused, and changes nothing."""

    def files():
        return {path: path.stat().st_mtime_ns for path in node.folder.glob("data/**/*")}

    before = files()
    node.spawn()
    assert (node.ended(), files()) == (2, before)
    return node.log()


def test_a_node_does_not_take_the_folder_of_a_single_broker(members):
    (node,) = members.planned(1)
    section, node.section = node.section, None
    node.start().terminate()
    node.section = section
    assert "has the data of a single broker" in refusal(node)


def test_the_folder_of_a_node_is_only_for_a_node_and_only_as_a_whole(members):
    (node,) = members.started(1)
    node.terminate()
    section, node.section = node.section, None
    assert "`cluster` is not set" in refusal(node)
    node.section = section
    shutil.rmtree(node.folder / "data/journal")
    assert "no journal" in refusal(node)


def test_a_short_or_missing_secret(members):
    (node,) = members.planned(1)
    members.secret.write_text("short" + "\n" * 20)
    assert "has 5 bytes" in refusal(node)
    members.secret.unlink()
    assert "cannot be read" in refusal(node)
