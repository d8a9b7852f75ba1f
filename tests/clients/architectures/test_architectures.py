"""The six architectures that the guide names, with many clients each, over AMQP 0-10 and over 0-9-1.

Every reader's texts are compared whole: nothing lost, nothing twice, each writer's texts in its order.
"""

import hashlib
import signal
from collections import Counter

import pytest

from clients.architectures.peers.arguments import BLOCK, block
from support.waiting import until

WRITERS = ["ann", "bob", "cid", "dot"]


def texts(writer, count):
    return [f"{writer} {number}" for number in range(count)]


def assert_complete(got, writers, count):
    """All texts once, each writer's in order."""
    assert len(got) == len(writers) * count
    for writer in writers:
        assert [text for text in got if text.startswith(f"{writer} ")] == texts(writer, count)


def test_store_and_forward(node, peers):
    """Many writers, one reader that comes later; the broker is stopped, and killed, in between."""
    peers.ended(peers.ready("receive", "orders", "--ends", 0))
    peers.run_all(["send", "/orders", "--writer", it, "--count", 100, "--ends", 0] for it in WRITERS[:2])
    node.restart(signal.SIGTERM)
    peers.run_all(["send", "/orders", "--writer", it, "--count", 100, "--ends", 0] for it in WRITERS[2:])
    node.restart(signal.SIGKILL)
    peers.run("send", "/orders")
    assert_complete(peers.run("receive", "orders")[1:], WRITERS, 100)
    assert node.queue("orders")["messages"] == 0


def test_transaction_distribution(node, peers):
    """Many writers and many readers work in transactions. One writer rolls back and repeats; one reader dies in the
    middle of a transaction, and its texts go to others."""
    peers.ended(peers.ready("receive", "orders", "--ends", 0))
    doomed = peers.ready("receive", "orders", "--transaction", 10, "--stop-in-transaction")
    readers = [peers.ready("receive", "orders", "--transaction", 10) for _ in range(3)]
    send = ["--count", 100, "--ends", 0, "--transaction", 10]
    peers.run_all(
        ["send", "/orders", "--writer", it, *send, *(["--roll-back-first"] if it == "ann" else [])]
        for it in WRITERS
    )
    assert doomed.stdout.readline() == "holding\n"
    doomed.kill()
    doomed.wait()
    until(lambda: node.queue("orders")["consumers"] == 3, "the end of the one that died")
    peers.run("send", "/orders", "--ends", len(readers))
    got = [peers.ended(reader) for reader in readers]
    wanted = Counter(text for writer in WRITERS for text in texts(writer, 100))
    assert Counter(text for texts_of_one in got for text in texts_of_one) == wanted
    assert all(got), "each had its share"


def test_publish_subscribe(peers):
    """Many writers, many readers: each reader has all that was published since it subscribed."""
    readers = [peers.ready("receive", "amq.topic/news.#") for _ in range(4)]
    peers.run_all(["send", "amq.topic/news.today", "--writer", it, "--count", 100, "--ends", 0] for it in WRITERS[:3])
    peers.run("send", "amq.topic/news.end")
    for reader in readers:
        assert_complete(peers.ended(reader), WRITERS[:3], 100)


def test_content_based_routing(peers):
    """Each reader has what its pattern, or its headers, ask for, and nothing else."""
    topics = {
        "quote.us.*": ["quote.us.red", "quote.us.ibm"],
        "quote.#": ["quote.us.red", "quote.us.ibm", "quote.eu.sap"],
        "*.eu.#": ["quote.eu.sap", "order.eu.sap"],
        "order.eu.sap": ["order.eu.sap"],
    }
    keys = sorted({key for matched in topics.values() for key in matched})
    headers = {
        '{"x-match": "all", "side": "buy", "size": "big"}': ["buy-big"],
        '{"x-match": "any", "side": "buy", "size": "big"}': ["buy-big", "buy-small", "sell-big"],
    }
    readers = {
        pattern: peers.ready("receive", f"amq.topic/{pattern}", "--ends", len(matched))
        for pattern, matched in topics.items()
    }
    readers |= {
        match: peers.ready("receive", f"amq.match/{match}", "--ends", len(matched)) for match, matched in headers.items()
    }

    def all_targets(*words):
        for key in keys:
            yield ["send", f"amq.topic/{key}", "--writer", key, *words]
        for side in ("buy", "sell"):
            for size in ("big", "small"):
                given = ["--header", f"side={side}", "--header", f"size={size}"]
                yield ["send", "amq.match/any", "--writer", f"{side}-{size}", *given, *words]

    peers.run_all(all_targets("--count", 20, "--ends", 0))
    peers.run_all(all_targets("--ends", 1))
    for asked, matched in (topics | headers).items():
        assert_complete(peers.ended(readers[asked]), matched, 20)


def sha256_of_file(size):
    digest = hashlib.sha256()
    for number in range(size // BLOCK):
        digest.update(block(number))
    return digest.hexdigest()


def memory(node):
    """Bytes of the broker's process: now, and at its peak."""
    status = dict(
        line.split(":", 1) for line in open(f"/proc/{node.process.pid}/status", encoding="ascii") if ":" in line
    )
    return tuple(int(status[key].split()[0]) * 1024 for key in ("VmRSS", "VmHWM"))


GIB = 1 << 30
MIB = 1 << 20
WHOLE_FILE = pytest.mark.memory_limit(None, reason="a message may have only a quarter of the limit, and this one has up to 1 GiB")


@pytest.mark.parametrize("size", [256 * MIB, pytest.param(GIB, marks=pytest.mark.long)], ids=["256-MiB", "1-GiB"])
@pytest.mark.parametrize("whole", [False, pytest.param(True, marks=WHOLE_FILE)], ids=["in-parts", "in-one-message"])
def test_queued_file_transfer(node, peers, whole, size):
    """A large file waits in a durable queue, and is fetched from there. The broker's memory does not follow what waits:
    in parts it stays near what an empty broker has; one message takes its own size once, while it moves."""
    part = size if whole else MIB
    if whole and peers.protocol == "amqp_0_10":
        # qpid.messaging joins the frames of a message in quadratic time: 64 MiB take it a minute.
        size = part = size // 32
    peers.ended(peers.ready("receive", "files", "--ends", 0))
    peers.run("send-file", "/files", "--bytes", size, "--part", part)
    if part == MIB:
        assert node.queue("files")["messages"] == size // MIB
        assert memory(node)[0] < 200 * MIB, "while all of it waits"
    fetched = peers.run("receive-file", "files", "--parts", size // part)
    assert fetched == ["ready", sha256_of_file(size)]
    assert memory(node)[1] < (200 * MIB if part == MIB else size + 200 * MIB), "at the peak"
    until(lambda: memory(node)[0] < 200 * MIB, "memory given back")
    assert node.queue("files")["messages"] == 0


def test_point_to_point(node, peers):
    """Two peers talk: questions through a queue, answers through one that is the asker's own. Three askers at a time."""
    server = peers.ready("answer")
    askers = [peers.start("ask", "--writer", writer, "--count", 50) for writer in WRITERS[:3]]
    for writer, asker in zip(WRITERS, askers):
        assert peers.ended(asker) == [f"{text}: {text.upper()}" for text in texts(writer, 50)]
    peers.run("send", "/requests")
    peers.ended(server)
    until(lambda: [queue["name"] for queue in node.ask("/api/queues")] == ["requests"], "the askers' queues gone")
