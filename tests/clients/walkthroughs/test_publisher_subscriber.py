"""Walkthrough 4: a subscriber of amq.topic over qpid.messaging, and a publisher that is run twice."""

import re
import signal
from pathlib import Path

from clients.walkthroughs.stocks import LINES
from support import qpid_clients
from support.waiting import TIMEOUT, until

SENT = [f"Sending message: {line}" for line in LINES]
READ = [f"Reading message: {line}" for line in LINES]
HERE = Path(__file__).parent


def listed_session(node):
    """The only session, as an operator sees it once its connection has told of it."""
    (session,) = until(
        lambda: [it for it in node.ask("/api/channels") if it["consumer_count"] == 1], "the subscription is shown"
    )
    return session


def test_ten_lines_arrive_in_order(node, run_qpid):
    subscriber = qpid_clients.start(node.port, HERE / "publisher_subscriber/Subscriber.py")
    try:
        # Printed when its queue is bound.
        assert subscriber.stdout.readline() == "To end program, press Ctrl-c\n"
        # qpid.messaging names its sessions by a UUID and a number.
        assert re.fullmatch(r"[0-9a-f-]{36}:\d+", listed_session(node)["session_name"])
        for _ in range(2):
            assert run_qpid("publisher_subscriber/Publisher.py") == SENT
        assert [subscriber.stdout.readline().rstrip("\n") for _ in range(10)] == READ * 2
        subscriber.send_signal(signal.SIGINT)
        rest, _ = subscriber.communicate(timeout=TIMEOUT)
        assert (rest, subscriber.returncode) == ("", 0)
        assert node.ask("/api/queues") == [], "the library's queue went with its session"
    finally:
        subscriber.kill()
        subscriber.wait()
