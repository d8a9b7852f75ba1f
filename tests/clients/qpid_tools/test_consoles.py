"""Tools that listen: for events, and for how objects are."""

import os
import re
import select
import urllib.request
from pathlib import Path

from support.waiting import TIMEOUT, until

CONSOLE = Path(__file__).with_name("console.py")


def read_until(process, word, patience=30):
    """What comes up to the end of the line with that word; read past the pipe's own buffer, which select knows nothing of."""
    seen = getattr(process, "rest", "")
    while word not in seen or "\n" not in seen[seen.index(word) :]:
        ready = select.select([process.stdout], [], [], patience)[0]
        more = os.read(process.stdout.fileno(), 65536).decode() if ready else ""
        assert more, f"{word} did not come:\n{seen}"
        seen += more
    end = seen.index("\n", seen.index(word)) + 1
    process.rest = seen[end:]
    return seen[:end]


def test_printevents_tells_what_happens(node, start, config):
    events = start("qpid-printevents", f"127.0.0.1:{node.port}", bufsize=1)
    read_until(events, "brokerConnected")
    # It binds after it has said so: the first event that it hears may be a later one.
    for number in range(100):
        config("add", "queue", f"q{number}")
        if select.select([events.stdout], [], [], 0.5)[0]:
            break
    told = read_until(events, "queueDeclare")
    assert "org.apache.qpid.broker" in told and "disp=created" in told
    config("bind", "amq.topic", f"q{number}", "k")
    assert ":bind" in read_until(events, "exName=amq.topic")
    config("del", "queue", f"q{number}")
    # The tool's own queues go, too.
    read_until(events, f"queueDelete qName=q{number} ")


def test_route_lists_that_there_is_none(node, run):
    assert run("qpid-route", "route", "list", f"127.0.0.1:{node.port}") == ""


def test_route_is_told_at_once_that_a_host_is_not_allowed(node, run):
    """It ignores the refusal of `connect`, and would wait for its link for ever unless that appeared as failed."""
    said = run("qpid-route", "link", "add", f"127.0.0.1:{node.port}", "127.0.0.1:1", code=1)
    assert "is not in bridges.allowed_hosts" in said


def counted(node, name):
    """A counter of /metrics."""
    with urllib.request.urlopen(node.http + "/metrics", timeout=TIMEOUT) as answer:
        return int(re.search(rf"^fairlead_management_{name}_total (\d+)$", answer.read().decode(), re.M)[1])


def ask(tool, command):
    """What qpid-tool prints for a command; it complains of the next one, which tells the end."""
    tool.stdin.write(f"{command}\nend\n")
    tool.stdin.flush()
    return read_until(tool, "Unknown syntax: end")


def test_tool_shows_objects_as_they_come_change_and_go(node, start):
    channel = node.channel()
    channel.queue_declare("q")
    channel.basic_publish("", "q", b"0123456789")
    tool = start("qpid-tool", f"127.0.0.1:{node.port}", bufsize=1)

    def row():
        return re.search(r"(\d+) +(\S+) +(\S+) +org.apache.qpid.broker:queue:q\n", ask(tool, "list queue"))

    def shows(words):
        return re.search(words, ask(tool, f"show {number}"))

    number, _, destroyed = until(row, "the queue").groups()
    assert destroyed == "-"
    until(lambda: shows(r"msgDepth +1\n"), "its message")
    channel.basic_publish("", "q", b"0123456789")
    until(lambda: shows(r"msgDepth +2\n"), "its second message")
    assert re.search(r"org.apache.qpid.broker +exchange +9 +0\n", ask(tool, "list"))
    tool.stdin.write(f"call {number} purge 1 {{}}\n")
    tool.stdin.flush()
    read_until(tool, "OK (0)")
    until(lambda: shows(r"msgDepth +1\n"), "the purge")
    channel.queue_delete("q")
    until(lambda: row()[3] != "-", "its end")


def test_tool_shows_the_transactions_of_a_session(node, start):
    channel = node.channel(confirms=False)
    channel.tx_select()
    channel.tx_commit()
    channel.tx_commit()
    channel.tx_rollback()
    tool = start("qpid-tool", f"127.0.0.1:{node.port}", bufsize=1)
    # Its session is called by its connection.
    client = channel.connection._impl._transport._sock.getsockname()[1]
    listed = until(lambda: re.search(rf"(\d+) .*:{client}:1\n", ask(tool, "list session")), "the session")
    shown = ask(tool, f"show {listed[1]}")
    found = [re.search(rf"Txn{name} +(\d+)\n", shown)[1] for name in ["Starts", "Commits", "Rejects", "Count"]]
    assert found == ["4", "2", "1", "3"]


def test_queue_stats_tells_rates(node, start):
    channel = node.channel()
    channel.queue_declare("q")
    stats = start("qpid-queue-stats", "-a", f"127.0.0.1:{node.port}", "-f", "^q$", bufsize=1)
    read_until(stats, "Queue Name")

    def told():
        # It tells of queues that change.
        channel.basic_publish("", "q", b"x")
        return select.select([stats.stdout], [], [], 0.1)[0]

    read_until(stats, "=====")
    until(told, "a line")
    name, seconds, depth, enqueued, dequeued = read_until(stats, "q ").split()
    assert name == "q" and float(seconds) >= 1 and int(depth) > 0
    assert float(enqueued) > 0 and float(dequeued) == 0


def test_consoles_hear_heartbeats_and_all_there_is_when_they_come(node, start, config):
    channel = node.channel()
    channel.queue_declare("q")
    assert counted(node, "objects") == 0, "nobody is there to hear"
    for _ in range(2):
        # The second one hears of the queue too, which has not changed.
        console = start(CONSOLE)
        read_until(console, "queue q there")
        read_until(console, "heartbeat BrokerAgent")
    channel.queue_delete("q")
    read_until(console, "queue q deleted")
    assert counted(node, "objects") > 0
    assert counted(node, "requests") > counted(node, "requests_refused") == 0
    config("del", "queue", "q", code=1)
    assert counted(node, "requests_refused") == 1
