"""Definitions and probes that the tests of exports and imports share."""
import pika

from support.client import Client
from support.steps import get_one

JOBS = {"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}


def behaviour(channel):
    """The first delivery of the queue `jobs`, and the number of deliveries of a message that always fails, up to 30."""
    channel.queue_declare("jobs", durable=True, arguments=JOBS)
    for body, priority in [(b"ordinary", None), (b"urgent", 9)]:
        channel.basic_publish("", "jobs", body, pika.BasicProperties(priority=priority))
    first, _ = (get_one(channel, "jobs").body for _ in range(2))
    for body in (b"bad", b"good"):
        channel.basic_publish("", "jobs", body)
    deliveries = 0
    while deliveries < 30 and (got := get_one(channel, "jobs", auto_ack=False)).body == b"bad":
        channel.basic_nack(got.method.delivery_tag)
        deliveries += 1
    if deliveries < 30:
        assert get_one(channel, "dead").body == b"bad"
    return first, deliveries


def lifted(is_lifted):
    """Definitions whose tags are empty and whose limits are -1, or which only limit channels."""
    user = {"tags": [], "limits": {"max-connections": -1, "max-channels": -1, "unknown": -1}} if is_lifted else {"limits": {"max-channels": 5}}
    of_host = {"vhost": "/", "component": "vhost-limits", "name": "limits", "value": {"max-queues": -1}}
    return {"users": [{"name": "ann", "password": "secret", **user}], "parameters": [of_host] * is_lifted}


def set_tags_and_limits(node):
    api = Client(node)
    api.put("users/ann", password="secret", tags="administrator")
    for limit in ("user-limits/ann/max-connections", "user-limits/ann/max-channels", "vhost-limits/%2F/max-queues"):
        api.put(limit, value=7)


def tags_and_limits(node):
    api = Client(node)
    return api.get("users/ann")["tags"], sum(len(it["value"]) for it in api.get("user-limits") + api.get("vhost-limits"))
