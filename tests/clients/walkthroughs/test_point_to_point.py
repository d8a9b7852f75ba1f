"""Walkthrough 2: a queue by qpid-config, bound to amq.direct; a sender and a receiver over JMS."""

from clients.walkthroughs.stocks import LINES

SENT = [f"Sending message: {line}" for line in LINES]
READ = [f"Reading message: {line}" for line in LINES]


def under(listing, heading):
    """The lines of `qpid-config -r` that belong to a heading."""
    begun = listing.index(heading) + 1
    rest = listing[begun:]
    ends = [index for index, line in enumerate(rest) if not line.startswith("    ")]
    return rest[: ends[0]] if ends else rest


def test_what_is_sent_over_jms_is_read_in_order(node, run_qpid):
    address = f"127.0.0.1:{node.port}"
    run_qpid("qpid-config", "-b", address, "add", "queue", "direct")
    run_qpid("qpid-config", "-b", address, "bind", "amq.direct", "direct", "direct")
    listing = run_qpid("qpid-config", "-b", address, "-r", "exchanges")
    assert "    bind [direct] => direct" in under(listing, "Exchange 'amq.direct' (direct)")
    assert run_qpid("point_to_point/P2PSender.java") == SENT
    assert node.queue("direct")["messages"] == len(LINES) + 1
    assert run_qpid("point_to_point/P2PReceiver.java") == READ
    assert node.queue("direct")["messages"] == 0
