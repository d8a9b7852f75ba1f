"""SIGKILL at random moments while clients publish, consume, declare, delete and commit: what was promised holds.

One life in six is stopped as an operator does it, while all that goes on: 1200 ends are 1,000 kills and 200 stops.
Kills during a start come on top. The clients, and what each checks, are in load.py and load_*.py.
Each tier has one run, and each test looks at one kind of fault in it. FAIRLEAD_KILLS sets the number of ends above the
core tier. FAIRLEAD_KILL_SEED repeats a run's choices; what the machine does meanwhile differs each time.
This proves recovery. The page cache outlives the process: the sync itself is proven by the order of system calls.
"""

import os
import random
import shutil
import time
from collections import Counter, defaultdict
from itertools import islice

import pytest

import support
from storage.durability.accounts import Accounts
from storage.durability.ledger import Ledger, parse
from storage.durability.load import Consumer, Declarer, Publisher, Shared, Transactor, declare_all
from storage.durability.load_branches import Brancher
from storage.durability.load_catalogue import Cataloguer
from storage.durability.load_moves import Bequests, ChainByArguments, ChainByPolicies
from storage.durability.load_queues import Expiry, Groups, LastValues, Limits, Priorities
from storage.durability.load_quorum import AtLeastOnce, NotPersistent
from storage.durability.routes import QUEUES
from support.node import Node
from support.waiting import TIMEOUT, until

KILLS = int(os.environ.get("FAIRLEAD_KILLS", "0"))
SEED = int(os.environ.get("FAIRLEAD_KILL_SEED") or support.SEED)
# A life, from the first client that can come in to the kill, in seconds.
LIFE = (0.02, 0.35)
# One life in so many is a full one: that time begins only when all clients have worked.
FULL = 25
# Some are killed so soon after their start that they are still reading the journal.
IN_RECOVERY, RECOVERY = 0.1, 0.03
# One end in so many is a clean shutdown.
CLEAN = 6
# The clients that have a kind of fault and a count under the name of their queue.
FEATURES = (Expiry, Limits, Priorities, Groups, LastValues, ChainByArguments, ChainByPolicies, Bequests, NotPersistent, AtLeastOnce)
COUNTS = [
    *(feature.QUEUE for feature in FEATURES),
    "queues declared in bursts",
    "checkpoints",
]
BRANCH_COUNTS = ["branches committed", "branches rolled back", "branches found prepared"]
CHECKPOINT = "checkpoint created"
# Of each kind of fault, so many are told.
TOLD = 10
KINDS = [
    "lost",
    "came back",
    "phantom",
    "order",
    "unflagged",
    "twice",
    "refused",
    "declaration",
    "transaction",
    "branch",
    "stalled",
    *(feature.QUEUE for feature in FEATURES),
]
pytestmark = pytest.mark.timeout(900 + KILLS * 3)


def configuration(folder):
    """The smallest segments, and a checkpoint every 16 MiB in place of 64, as on a disk that is within four times its alarm's mark."""
    mark = min(shutil.disk_usage(folder).free * 3 // 10 >> 20, 16 << 20)
    (folder / "definitions.json").write_text(AtLeastOnce.definitions())
    return f"""
definitions: {folder / "definitions.json"}
users: [{{name: guest, password: guest, tags: [administrator]}}]
journal: {{segment_size: 8 MiB, stop_publishers_below: {mark} MiB}}
logging: {{level: "info,fairlead_engine::store::checkpoints=debug"}}
"""


def static(node):
    """What was declared before the first kill, as it is now."""
    names = [one["name"] for what in ("queues", "exchanges", "policies") for one in node.ask(f"/api/{what}/%2F")]
    names += [
        f"{one['source']} -> {one['destination']} by {one['routing_key']}" for one in node.ask("/api/bindings/%2F")
    ]
    return sorted(name for name in names if not name.startswith(("declared.", "barrier.", "deleted.")))


class Run:
    """All lives, and what came of them."""

    def __init__(self, folder, ends, with_branches):
        self.ends = ends
        self.count_names = COUNTS + BRANCH_COUNTS if with_branches else COUNTS
        self.rng = random.Random(SEED)
        self.node = Node(folder, configuration(folder.parent))
        self.stops = 0
        self.shared = Shared()
        self.own = Ledger()
        self.clients = [
            Publisher(self.shared, SEED + 1, "p"),
            Publisher(self.shared, SEED + 2, "q"),
            Consumer(self.shared, SEED + 3, ("d0", "d1", "d2", "dead")),
            Consumer(self.shared, SEED + 4, ("f0", "f1", "t0", "t1")),
            Declarer(self.shared, SEED + 5),
            Transactor(self.shared, SEED + 6),
        ]
        kinds = (*FEATURES, Cataloguer, *([Brancher] if with_branches else []))
        self.clients += [kind(self.shared, seed) for seed, kind in enumerate(kinds, SEED + 7)]

    def run(self):
        began = time.monotonic()
        self.node.start()
        declare_all(self.node.channel())
        for client in self.clients:
            client.set_up(self.node)
        self.wanted = static(self.node)
        for client in self.clients:
            client.start()
        self.starts = []
        stopped = set(self.rng.sample(range(self.ends), self.ends // CLEAN))
        for kill in range(self.ends):
            if kill % FULL == 0 and "stalled" not in self.own.faults:
                self.await_work()
            self.life(in_order=kill in stopped, last=kill == self.ends - 1)
            if kill % 100 == 99:
                print(f"{kill + 1} of {self.ends} ends after {time.monotonic() - began:.0f} s", flush=True)
        self.took = time.monotonic() - began
        ledgers = [self.ledger_of(client) for client in self.clients]
        self.shared.announce(self.node)
        for client, ledger in zip(self.clients, ledgers):
            client.ledger = ledger
            client.finish(self.node)
        left = self.drain()
        publishers, consumers = ledgers[:2], ledgers[2:4]
        accounts = Accounts(publishers, consumers, left)
        self.faults, self.notes, self.counts = defaultdict(list), Counter(), Counter()
        for ledger in (*ledgers, accounts.ledger, self.own):
            for kind, texts in ledger.faults.items():
                self.faults[kind] += texts
            self.notes += ledger.notes
            self.counts += ledger.counts
        self.summary = self.summarize(*ledgers[:6], left)
        return self

    def await_work(self):
        """Lets this life go on until all clients have worked in it, however slow the machine is."""
        for client in self.clients:
            client.has_worked.value = False
        self.shared.announce(self.node)
        try:
            for client in self.clients:
                until(lambda client=client: client.has_worked.value, f"the work of {client.name}", 4 * TIMEOUT)
            until(lambda: self.own.counts["checkpoints"] or CHECKPOINT in self.node.log(), "the first checkpoint", 4 * TIMEOUT)
        except AssertionError as error:
            # The run goes on, because the ledgers may tell why.
            self.own.fault("stalled", str(error))

    def kill(self):
        self.node.kill()
        self.shared.kills.value += 1

    def life(self, in_order, last):
        """The clients work until the kill; then the next life is begun, and what must be there is."""
        self.own.lives += 1
        self.shared.announce(self.node)
        time.sleep(self.rng.uniform(*LIFE))
        self.shared.stop.value = last
        self.shared.withdraw()
        if in_order:
            self.node.terminate()
            self.stops += 1
        else:
            self.kill()
        assert "panicked" not in self.node.log(), self.node.log()
        self.own.counts["checkpoints"] += self.node.log().count(CHECKPOINT)
        while not last and self.rng.random() < IN_RECOVERY:
            self.node.spawn()
            time.sleep(self.rng.uniform(0, RECOVERY))
            self.kill()
        began = time.monotonic()
        self.node.start()
        self.starts.append(time.monotonic() - began)
        found = static(self.node)
        if found != self.wanted:
            self.own.fault("declaration", f"found {found}, expected {self.wanted}")

    @staticmethod
    def ledger_of(client):
        """What a client has kept; it has lost its connection, and the test is over."""
        until(lambda: client.receiver.poll(0.1) or not client.is_alive(), f"the ledger of {client.name}")
        assert client.receiver.poll(), f"{client.name} ended with {client.exitcode} and without a ledger"
        ledger = client.receiver.recv()
        client.join(10)
        return ledger

    def drain(self):
        """What the queues hold, in order."""
        left = {}
        for queue in QUEUES:
            channel, left[queue] = self.node.channel(), []
            count = channel.queue_declare(queue, passive=True).method.message_count
            for method, _, body in islice(channel.consume(queue, auto_ack=True, inactivity_timeout=TIMEOUT), count):
                assert method, f"{queue} counts {count} messages and gives {len(left[queue])}"
                message = parse(body)
                if message is None:
                    self.own.fault("phantom", f"{queue} holds {len(body)} bytes that nobody published")
                else:
                    left[queue].append(message)
        return left

    def summarize(self, p, q, first, second, declarer, transactor, left):
        records = sorted(self.starts)
        return (
            f"seed {SEED}: {self.ends} ends, {self.ends - self.stops} by a kill and {self.stops} in order, in {self.took:.1f} s; "
            f"{self.shared.kills.value + self.stops - self.ends} more kills during starts; "
            f"starts {records[len(records) // 2] * 1000:.0f} ms in the median, {records[-1] * 1000:.0f} ms at most; "
            f"published {len(p.routes) + len(q.routes)}, "
            f"confirmed {sum(p.confirmed) + sum(q.confirmed)}; "
            f"delivered {first.deliveries + second.deliveries}, of them flagged {first.redeliveries + second.redeliveries}, "
            f"surely settled {sum(len(one) for ledger in (first, second) for one in ledger.surely_settled.values())}, "
            f"left {sum(map(len, left.values()))}; declared {declarer.number}, checked {declarer.checks} times; "
            f"committed {transactor.commits}, unknown {transactor.unknown}, checked {transactor.checks} times; "
            f"{', '.join(f'{name} {self.counts[name]}' for name in self.count_names)}; "
            f"notes {dict(self.notes)}; faults {({kind: len(texts) for kind, texts in self.faults.items()})}"
        )

    def close(self):
        self.shared.stop.value = True
        for client in self.clients:
            if client.is_alive():
                client.terminate()
                client.join(10)
        self.node.close()


# Transaction branches need Apache Qpid's client, and so Python 2.7.
RUNS = [
    pytest.param((20, False), id="core"),
    pytest.param((KILLS or 50, True), id="extended", marks=pytest.mark.extended),
    pytest.param((KILLS or 200, True), id="long", marks=pytest.mark.long),
]


@pytest.fixture(scope="module", params=RUNS)
def run(request, tmp_path_factory):
    run = Run(tmp_path_factory.mktemp("kill") / "node", *request.param)
    print(f"seed {SEED}")
    try:
        yield run.run()
    finally:
        run.close()


def test_the_clients_have_worked(run, capsys):
    with capsys.disabled():
        print(f"\nmeasured: {run.summary}")
    assert f"seed {SEED}" in run.summary and run.own.lives == run.ends
    for client in ("published", "confirmed", "delivered", "declared", "committed"):
        assert f"{client} 0" not in run.summary, run.summary
    assert run.stops == run.ends // CLEAN
    for name in run.count_names:
        assert run.counts[name] > 0, run.summary


@pytest.mark.parametrize("name", COUNTS)
def test_everything_was_in_play(run, name):
    assert run.counts[name] > 0, run.summary


@pytest.mark.parametrize("kind", KINDS)
def test_there_is_no_fault(run, kind):
    faults = run.faults[kind]
    assert not faults, "\n".join([f"{len(faults)} of {kind!r}, seed {SEED}:", *faults[:TOLD]])


def test_every_kind_of_fault_has_a_case(run):
    assert set(run.faults) <= set(KINDS)
