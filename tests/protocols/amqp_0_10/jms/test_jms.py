"""JMS over AMQP 0-10 by Apache Qpid's own client. The cases themselves are in Java; one program runs them all, on one broker."""

import re
from pathlib import Path

import pytest

from support import java
from support.node import OPEN
from support.waiting import TIMEOUT

HERE = Path(__file__).parent
# As they are added in these files.
CASES = [
    name
    for file in ("Messages", "Sessions", "Destinations", "Branches")
    for name in re.findall(r'cases\.add(?:With\(.*?, |\()"([^"]+)"', (HERE / f"{file}.java").read_text())
]


@pytest.fixture(scope="session")
def outcomes(class_path, port):
    """What became of each case."""
    lines = java.run(class_path, port, "Cases", timeout=180)
    words = [re.fullmatch(r"(PASS|FAIL) ([^:]+)(?:: (.*))?", line) for line in lines]
    return {word[2]: word[3] if word[1] == "FAIL" else None for word in words}


@pytest.mark.parametrize("case", CASES)
def test_case(outcomes, case):
    assert case in outcomes, "it was not run"
    assert outcomes[case] is None, outcomes[case].replace(" | ", "\n")


def test_all_cases_are_looked_at(outcomes):
    assert sorted(outcomes) == sorted(CASES)


USERS = """
authentication: {mechanisms: [SCRAM-SHA-256, SCRAM-SHA-1, PLAIN]}
users: [{name: ann, password: "horse", permissions: [{configure: ".*", write: ".*", read: ".*"}]}]
"""
# Those that the client knows.
MECHANISMS = {"6.4.0": ["SCRAM-SHA-256", "SCRAM-SHA-1", "PLAIN"], "0.18": ["PLAIN"]}


def test_logins(client, class_path, make_node):
    node = make_node(USERS).start()
    mechanisms = MECHANISMS[client]
    passwords = {"horse": "in", "wrong": "refused"}
    tried = [(it, mechanism) for mechanism in mechanisms for it in passwords]
    words = [word for password, mechanism in tried for word in ("ann", password, mechanism)]
    assert java.run(class_path, node.port, "Logins", *words) == [passwords[password] for password, _ in tried]
    assert java.run(class_path, node.port, "Logins", "guest", "guest", "PLAIN") == ["refused"]
    assert java.run(class_path, node.port, "Logins", "guest", "guest", "ANONYMOUS") == ["refused"]


def test_failover(class_path, make_node):
    """The broker is killed in the middle of a stream, and started again: nothing is lost, and what comes twice says so."""
    count = 1200
    node = make_node(OPEN).start()
    # The client comes back to where it was.
    node.amqp = f"127.0.0.1:{node.port}"
    program = java.start(class_path, node.port, "Failover", str(count), str(count // 2))
    try:
        lines = []
        for line in program.stdout:
            if line == "half\n":
                node.kill()
                node.start()
            else:
                lines.append(re.fullmatch(r"(text \d+) (true|false)\n", line).groups())
        assert program.wait(timeout=TIMEOUT) == 0
    finally:
        program.kill()
        program.wait()
    seen = set()
    for text, redelivered in lines:
        assert text not in seen or redelivered == "true", f"{text!r} came again and does not say so"
        seen.add(text)
    assert seen == {f"text {number}" for number in range(count)}
    assert node.queue("failover")["messages"] == 0
