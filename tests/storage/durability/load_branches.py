"""The kill test's client of distributed transactions, by Apache Qpid's client of AMQP 0-10.

Flow: a branch takes the heads of two queues and puts the source's into the target -> it is prepared -> a later message comes
into the source -> the branch is committed or rolled back, in this life or another. Each life must begin with the state after
the last step that was answered, or after the one that was under way.
"""

import json
import select
import subprocess
from collections import namedtuple
from contextlib import contextmanager
from pathlib import Path

from storage.durability.ledger import Ledger
from storage.durability.load import Client, get_all
from support import qpid_clients
from support.publishing import PERSISTENT

SOURCE, TARGET = "branch.source", "branch.target"
# The bodies in both queues, with the heads that a branch holds, and the name of that branch if it is prepared.
State = namedtuple("State", "source target prepared")
OK = 0


def visible(state):
    """What others see of a state: the ready messages of both queues, and the prepared branches."""
    return (state.source[1:], state.target[1:], [state.prepared]) if state.prepared else (state.source, state.target, [])


class Branched(Ledger):
    def __init__(self):
        super().__init__()
        self.state = self.attempt = State(["1"], ["0"], None)
        self.number = 1

    def next_name(self):
        self.number += 1
        return str(self.number)

    @contextmanager
    def changing(self, **changes):
        self.attempt = self.state._replace(**changes)
        yield
        self.state = self.attempt

    def check(self, found):
        if found == visible(self.attempt):
            self.state = self.attempt
        elif found != visible(self.state):
            self.fault("branch", f"found {found}, expected {visible(self.state)} or {visible(self.attempt)}")
        self.attempt = self.state
        self.counts["branches found prepared"] += bool(self.state.prepared)


class Brancher(Client):
    def __init__(self, shared, seed):
        super().__init__(shared, seed, Branched())
        self.qpid = None

    def set_up(self, node):
        channel = node.channel()
        for queue, (body,) in zip((SOURCE, TARGET), self.ledger.state):
            channel.queue_declare(queue, durable=True)
            channel.basic_publish("", queue, body, PERSISTENT)

    def run(self):
        try:
            super().run()
        finally:
            self.end_qpid()

    def live(self, port):
        ledger, self.port = self.ledger, port
        if ledger.faults:
            # The state is not known any more.
            self.has_worked.value = True
            return
        channel = self.confirming(port)
        self.check(channel.connection)
        self.call("reconnect", port)
        decided = False
        while not ledger.faults:
            if not ledger.state.prepared:
                self.prepare()
            if len(ledger.state.source) < 3:
                body = ledger.next_name()
                with ledger.changing(source=[*ledger.state.source, body]):
                    channel.basic_publish("", SOURCE, body, PERSISTENT)
            if decided and not self.has_worked.value and ledger.counts["branches committed"] and ledger.counts["branches rolled back"]:
                # So the end of a full life finds a prepared branch.
                self.rest(channel)
            self.decide()
            decided = True

    def finish(self, node):
        self.check(node.connect())

    def check(self, connection):
        channel = connection.channel()
        prepared = [branch["global_id"] for branch in self.ask("branches")]
        source, target = ([body.decode() for _, body in get_all(channel, queue)] for queue in (SOURCE, TARGET))
        channel.close()
        self.ledger.check((source, target, prepared))

    def prepare(self):
        state, name = self.ledger.state, self.ledger.next_name()
        self.expect(OK, "start", name)
        self.expect(state.source[:1], "take", SOURCE, 1)
        self.expect(state.target, "take", TARGET, 1)
        self.expect(None, "put", TARGET, state.source[0])
        self.expect(OK, "end", name)
        with self.ledger.changing(prepared=name):
            self.expect(OK, "prepare", name)

    def decide(self):
        ledger, state = self.ledger, self.ledger.state
        if self.rng.random() < 0.5:
            with ledger.changing(source=state.source[1:], target=state.source[:1], prepared=None):
                self.expect(OK, "commit", state.prepared)
            ledger.counts["branches committed"] += 1
        else:
            with ledger.changing(prepared=None):
                self.expect(OK, "rollback", state.prepared)
            ledger.counts["branches rolled back"] += 1

    def expect(self, wanted, method, *arguments):
        answer = self.call(method, "worker", *arguments)
        if answer != wanted:
            self.ledger.fault("branch", f"{method}{arguments} gave {answer}, expected {wanted}")

    def call(self, *words):
        """One process serves many lives, because its start takes as long as a short one."""
        if self.qpid is None:
            self.qpid = qpid_clients.start(self.port, Path(__file__).parent / "qpid_client.py", "--many-lives", stdin=subprocess.PIPE)
        print(json.dumps(words), file=self.qpid.stdin, flush=True)
        while not select.select([self.qpid.stdout], [], [], 3)[0]:
            if self.shared.amqp.value != self.port:
                self.end_qpid()
                raise ConnectionError("Qpid's client waits for a broker that has ended")
        answer = json.loads(self.qpid.stdout.readline())
        if isinstance(answer, dict):
            if self.shared.amqp.value == self.port:
                self.ledger.fault("branch", f"{words} failed while the broker ran: {answer}")
            raise ConnectionError(answer)
        return answer

    def end_qpid(self):
        if self.qpid is not None:
            self.qpid.kill()
            self.qpid.communicate()
            self.qpid = None
