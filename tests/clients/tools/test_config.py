"""`fairlead config` and `stat` beside qpid-config and qpid-stat: the same changes, the same lines."""

import re

import pytest

# A tool's queue for answers has a name of its own.
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")

LISTS = [
    ["config"],
    ["config", "exchanges"],
    ["config", "exchanges", "amq"],
    ["config", "-r", "exchanges"],
    ["config", "--ignore-default", "-r", "exchanges"],
    ["config", "queues"],
    ["config", "queues", "long"],
    ["config", "-r", "queues"],
    ["config", "--ignore-default", "-r", "queues"],
    ["config", "list", "queue"],
    ["config", "list", "binding"],
    ["config", "list", "exchange", "--show-property", "name", "--show-property", "nosuch"],
    ["stat", "-q"],
    ["stat", "-q", "long-name-of-a-queue"],
    ["stat", "-q", "nosuch"],
    ["stat", "--acl"],
]


def alike(lines):
    """What is to be the same of a list, in which names stand in order."""
    return sorted(UUID.sub("UUID", line) for line in lines)


@pytest.fixture
def topology(ours, theirs):
    """Queues, exchanges and bindings, by either's tool."""
    # Without a management agent this fails at once, where theirs waits for a minute.
    assert ours("config")[0].startswith("Total Exchanges: ")
    ours("config", "add", "queue", "a", "--durable", "--max-queue-count", "5", "--limit-policy", "ring")
    theirs("config", "add", "queue", "long-name-of-a-queue", "--argument", "foo=bar", "--argument", "n=5")
    ours("config", "add", "queue", "lvq", "--lvq-key", "k", "--alternate-exchange", "amq.fanout")
    ours("config", "add", "exchange", "topic", "news", "--durable")
    theirs("config", "add", "exchange", "direct", "mail", "--alternate-exchange", "amq.fanout")
    ours("config", "bind", "amq.direct", "a", "direct")
    theirs("config", "bind", "news", "a", "usa.#")
    ours("config", "bind", "amq.match", "a", "k", "any", "x=1", "colour=red")
    theirs("config", "bind", "amq.match", "lvq", "k", "all", "x=1", "y=2")


def test_lists_are_the_same_line_by_line(topology, ours, tool, theirs):
    for name, *arguments in LISTS:
        _, out, error = tool(name, *arguments)
        assert error == ""
        assert alike(out.splitlines()) == alike(theirs(name, *arguments)), f"{name} {arguments}"


def test_the_broker_and_its_connections(topology, ours, theirs):
    general, other = ours("stat", "-g"), theirs("stat", "-g")
    # Asking counts too, and takes time.
    assert general[:2] == other[:2] and general[3].split()[1:] == other[3].split()[1:]
    assert [line.split()[:1] for line in general[4:]] == [line.split()[:1] for line in other[4:]]
    for what in "-c", "-u":
        _, heads, _, *rows = ours("stat", what)
        assert heads.split() == theirs("stat", what)[1].split()
        assert len(rows) == 1 and "fairlead stat" in rows[0]
    sort = ["-S", "exchange", "-I", "-L", "5"]
    exchanges, other = ours("stat", "-e", *sort), theirs("stat", "-e", *sort)
    assert len(exchanges) == 8 and [line.split()[0] for line in exchanges] == [line.split()[0] for line in other]


def test_the_form_of_2010_lists_bindings(topology, bare, theirs, node, monkeypatch):
    # There -b shows bindings, and -a is the address.
    address = f"127.0.0.1:{node.port}"
    code, out, error = bare("config", "-b", "exchanges", "-a", address)
    assert (code, error) == (0, "") and "    bind [direct] => a" in out.splitlines()
    assert alike(out.splitlines()) == alike(theirs("config", "-r", "exchanges"))
    monkeypatch.setenv("FAIRLEAD_BROKER", address)
    by_variable = bare("config", "-b", "exchanges")
    assert alike(by_variable[1].splitlines()) == alike(out.splitlines()), by_variable[2]


def test_either_takes_away_what_the_other_has_made(topology, ours, tool, theirs):
    theirs("config", "unbind", "amq.direct", "a", "direct")
    ours("config", "unbind", "news", "a", "usa.#")
    listing = ours("config", "--ignore-default", "-r", "queues")
    assert "    bind [direct] => amq.direct" not in listing and "    bind [usa.#] => news" not in listing
    ours("send", "a", "--content", "x")
    code, _, error = tool("config", "del", "queue", "a")
    assert code == 1 and "406" in error
    ours("config", "del", "queue", "a", "--force-if-not-empty")
    theirs("config", "del", "queue", "lvq")
    ours("config", "del", "exchange", "mail")
    left = [line.split()[0] for line in theirs("config", "queues")[2:] if not UUID.match(line)]
    assert left == ["long-name-of-a-queue"]


def test_what_is_there_already_is_said(tool, ours):
    ours("config", "add", "queue", "q")
    assert tool("config", "add", "queue", "q") == (1, "", "fairlead config: object already exists: q\n")
    said = "fairlead config: object already exists: amq.topic\n"
    assert tool("config", "add", "exchange", "topic", "amq.topic") == (1, "", said)
