"""Clients of the kill test for quorum queues. They publish nothing as persistent."""

import json

from storage.durability.load_moves import Mover
from storage.durability.load_queues import Filler

QUORUM = {"x-queue-type": "quorum"}


class NotPersistent(Filler):
    QUEUE, ARGUMENTS = "quorum", QUORUM

    def properties(self, _mark):
        return None

    def kept(self, messages):
        return messages


class AtLeastOnce(Mover):
    """Messages expire into a queue that is mostly full. The way there exists only once the definitions file is applied."""

    QUEUE, SOURCE = "dead letters at least once", "at least once"

    @classmethod
    def definitions(cls):
        source = QUORUM | {"x-message-ttl": 30, "x-overflow": "reject-publish", "x-dead-letter-exchange": "transient"}
        target = QUORUM | {"x-max-length": 3, "x-overflow": "reject-publish"}
        sections = {
            "exchanges": [{"name": "transient", "type": "fanout", "durable": False}],
            "queues": [{"name": cls.SOURCE, "arguments": source}, {"name": cls.QUEUE, "arguments": target}],
            "bindings": [{"source": "transient", "destination": cls.QUEUE}],
            "policies": [{"name": "safe", "pattern": f"^{cls.SOURCE}$", "definition": {"dead-letter-strategy": "at-least-once"}}],
        }
        return json.dumps({name: [{"vhost": "/", **one} for one in objects] for name, objects in sections.items()})

    def select(self, channel):
        channel.confirm_delivery()

    def send(self, channel, _port):
        return [self.publish(channel, self.SOURCE, None)]
