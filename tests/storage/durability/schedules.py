"""Schedules more delayed messages than a queue keeps in memory, and lists those that still wait."""
import random

from support.client import Client
from support.delays import TIME, send
from support.messages import browse

# A run then has 256 entries, and a page has 4.
SMALL_MEMORY = {"memory": {"queue": "64 KiB"}, "journal": {"segment_size": "8 MiB"}}
PATH, COUNT = "queues/%2F/q", 3000


def schedule(node, first_due, spread, count=COUNT):
    """Returns the due time of each message, by its number."""
    channel, due = node.channel(confirms=False), [first_due + random.randrange(spread) for _ in range(count)]
    for number, at in enumerate(due):
        if number == count - 1:
            channel.confirm_delivery()
        send(channel, "q", number, {TIME: at, "seventh": number % 7})
    return dict(enumerate(due))


def waiting(node):
    return {int(it["payload"]): it["due_at"] for it in browse(Client(node), PATH, state="delayed")}
