"""Clients of the kill test whose messages the broker moves: as dead letters over three queues, or out of a deleted queue.

Flow: each publishes at the beginning of its way and consumes at the end -> what was confirmed is owed until it arrives ->
after the last life nothing stays owed. A target has a message before its source drops it, so a kill may double one that is on
its way. Nothing else may.
"""

import subprocess
import time

from storage.durability.ledger import Ledger
from storage.durability.load import Client
from support.node import binary
from support.publishing import PERSISTENT
from support.waiting import TIMEOUT


class Moved(Ledger):
    """Messages by their numbers."""

    def __init__(self):
        super().__init__()
        # How many kills there had been when each was published.
        self.kills_before = []
        self.owed, self.seen = set(), set()
        # Those that were settled for sure with no kill on their way.
        self.gone = set()

    def arrived(self, queue, number, flagged, kills):
        if number in self.gone:
            self.fault("came back", f"{number} of {queue} was settled, and no kill had come on its way")
        elif number in self.seen and not flagged:
            if self.kills_before[number] == kills:
                self.fault("unflagged", f"{number} of {queue} came again, and no kill had come on its way")
            else:
                self.notes["doubled by a kill on its way"] += 1
        self.counts[queue] += number not in self.seen
        self.seen.add(number)
        self.owed.discard(number)


class Mover(Client):
    """`QUEUE` is the end of the way, and also the kind of its faults and the name of its count."""

    SHARE = 0.3

    def __init__(self, shared, seed):
        super().__init__(shared, seed, Moved())

    def live(self, port):
        self.work(port, lambda: True)

    def finish(self, node):
        # It goes on publishing, because only later messages push the last ones out of a queue with a limit.
        owed, deadline = set(self.ledger.owed), time.monotonic() + TIMEOUT
        self.work(node.port, lambda: owed & self.ledger.owed and time.monotonic() < deadline)
        for number in sorted(owed & self.ledger.owed):
            self.ledger.fault(self.QUEUE, f"{number} was confirmed and has never arrived")

    def work(self, port, goes_on):
        ledger, connection = self.ledger, self.connect(port)
        # For each acknowledged message, the number of messages that had been published by then.
        self.acknowledged = {}
        connection.channel().basic_consume(self.QUEUE, self.delivered)
        channel = connection.channel()
        self.select(channel)
        while goes_on():
            ledger.owed.update(self.send(channel, port))
            # That was synced, and so is what was acknowledged before it. But a message can be consumed before its source
            # has dropped it. The source has done so when a message arrives that was published after that consumption.
            kills, newest = self.shared.kills.value, max(self.acknowledged, default=0)
            dropped = [number for number, published in self.acknowledged.items() if published <= newest]
            ledger.gone.update(number for number in dropped if ledger.kills_before[number] == kills)
            self.acknowledged = {number: self.acknowledged[number] for number in self.acknowledged.keys() - dropped}
            connection.process_data_events()
        connection.close()

    def publish(self, channel, queue, properties=PERSISTENT):
        number = len(self.ledger.kills_before)
        self.ledger.kills_before.append(self.shared.kills.value)
        channel.basic_publish("", queue, b"%d" % number, properties)
        return number

    def delivered(self, channel, method, _properties, body):
        self.ledger.arrived(self.QUEUE, int(body), method.redelivered, self.shared.kills.value)
        channel.basic_ack(method.delivery_tag)
        self.acknowledged[int(body)] = len(self.ledger.kills_before)
        self.has_worked.value = True


class ChainByArguments(Mover):
    QUEUE = "dead letters by arguments"
    # What ends a message's stay in each of the three queues, and what `x-death` calls that.
    RULES = ({"message-ttl": 60}, {"max-length": 3}, {"message-ttl": 20})
    REASONS = ("expired", "maxlen", "expired")

    def way(self):
        return [f"{self.QUEUE} {step}" for step in range(len(self.RULES))] + [self.QUEUE]

    def set_up(self, node):
        node.channel().queue_declare(self.QUEUE, durable=True)
        for queue, target, rule in zip(self.way(), self.way()[1:], self.RULES):
            self.declare(node, queue, {**rule, "dead-letter-exchange": "amq.direct", "dead-letter-routing-key": target})
        for target in self.way()[1:]:
            node.channel().queue_bind(target, "amq.direct", target)

    def declare(self, node, queue, rules):
        node.channel().queue_declare(queue, durable=True, arguments={f"x-{key}": value for key, value in rules.items()})

    def select(self, channel):
        channel.confirm_delivery()

    def send(self, channel, _port):
        return [self.publish(channel, self.way()[0])]

    def delivered(self, channel, method, properties, body):
        deaths = [(death["queue"], death["reason"]) for death in reversed(properties.headers["x-death"])]
        if deaths != list(zip(self.way(), self.REASONS)):
            self.ledger.fault(self.QUEUE, f"{int(body)} came by {deaths}")
        super().delivered(channel, method, properties, body)


class ChainByPolicies(ChainByArguments):
    QUEUE = "dead letters by policies"

    def declare(self, node, queue, rules):
        node.channel().queue_declare(queue, durable=True)
        node.put(f"/api/policies/%2F/{queue.replace(' ', '-')}", {"pattern": f"^{queue}$", "definition": rules})


class Bequests(Mover):
    """Again and again it deletes a queue with an alternate exchange, declares it anew, and fills it."""

    QUEUE, SOURCE = "bequests", "deleted.source"

    def set_up(self, node):
        channel = node.channel()
        channel.queue_declare(self.QUEUE, durable=True)
        channel.queue_bind(self.QUEUE, "amq.fanout")

    def select(self, channel):
        channel.tx_select()

    def send(self, channel, port):
        channel.queue_delete(self.SOURCE)
        # AMQP 0-9-1 cannot give a queue an alternate exchange.
        words = ["add", "queue", self.SOURCE, "--durable", "--alternate-exchange", "amq.fanout"]
        done = subprocess.run([binary(), "config", "--broker", f"guest/guest@127.0.0.1:{port}", *words], capture_output=True, timeout=TIMEOUT)
        if done.returncode != 0:
            raise ConnectionError(done.stderr)
        numbers = [self.publish(channel, self.SOURCE) for _ in range(self.rng.choice((1, 10, 100)))]
        channel.tx_commit()
        return numbers
