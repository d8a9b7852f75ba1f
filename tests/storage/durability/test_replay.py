"""Clients of AMQP 0-10 that go on by themselves when their broker is back: qpid.messaging, which repeats in a new session
what it was not told of. JMS is held to the same in the suite `jms`."""

from pathlib import Path

import pytest

from support import qpid_clients

# Apache Qpid's client needs Python 2.7.
pytestmark = pytest.mark.extended

COUNT = 1000


@pytest.fixture
def replay(node):
    """Runs the program to its good end; when it says `half`, the broker is ended by the signal `how`, if any, and started again."""
    node.amqp = f"127.0.0.1:{node.port}"
    started = []

    def run(what, how=None):
        program = qpid_clients.start(node.port, Path(__file__).parent / "replay.py", what, str(COUNT))
        started.append(program)
        lines = []
        for line in program.stdout:
            if line == "half\n":
                if how is not None:
                    node.restart(how)
            else:
                lines.append(line.split())
        assert program.wait() == 0
        return lines

    yield run
    for program in started:
        program.kill()
        program.communicate()


ALL = {str(number) for number in range(COUNT)}


def test_what_a_writer_repeats_is_all_there(node, replay, how):
    """It does not say which messages it sends again, so nobody can flag them."""
    replay("send", how)
    bodies = [body for body, _ in replay("receive")]
    assert set(bodies) == ALL
    assert [body for body in dict.fromkeys(bodies)] == [str(number) for number in range(COUNT)], "in order"


def test_what_a_reader_gets_again_is_flagged(node, replay, how):
    replay("send")
    seen = set()
    for body, redelivered in replay("receive", how):
        assert body not in seen or redelivered == "True", f"{body} came again and does not say so"
        seen.add(body)
    assert seen == ALL
    assert node.queue("replay")["messages"] == 0
