"""Changes of the metadata that race with each other, or with the leaders of groups, have the result of one order."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from support.steps import depth


def test_a_binding_is_refused_or_keeps_its_auto_delete_exchange(pair):
    first, second = (node.channel() for node in pair)
    first.queue_declare("qa")
    second.queue_declare("qb")
    both = threading.Barrier(2)

    def attempt(action, *arguments):
        both.wait()
        try:
            action(*arguments)
        except pika.exceptions.ChannelClosedByBroker as refusal:
            return refusal.reply_code
        return None

    with ThreadPoolExecutor(2) as pool:
        for name in (f"x{number}" for number in range(40)):
            first.exchange_declare(name, "fanout", auto_delete=True)
            first.queue_bind("qa", name)
            unbind, bind = pool.submit(attempt, first.queue_unbind, "qa", name), pool.submit(attempt, second.queue_bind, "qb", name)
            assert unbind.result() is None and bind.result() in (None, 404)
            assert pair[0].api.request("GET", f"exchanges/%2F/{name}")[0] == (bind.result() or 200)
            second = second if second.is_open else second.connection.channel()


@pytest.mark.long
def test_every_new_replicated_queue_has_its_policy_and_its_arguments(members):
    """A leader creates a queue while its node still applies the declaration. Only thousands of queues reveal that race."""
    nodes = members.started(3)
    nodes[0].api.put("policies/%2F/short", pattern="", definition={"max-length": 2})

    def declare_and_fill(worker):
        channel = nodes[worker % 3].channel()
        for name in (f"q{worker}.{number}" for number in range(500)):
            channel.queue_declare(name, durable=True, arguments={"x-deduplication-window": 3_600_000})
            for id in "abcc":
                channel.basic_publish("", name, id, pika.BasicProperties(message_id=id))
            assert (depth(channel, name), channel.basic_get(name, auto_ack=True)[2]) == (2, b"b"), name
            channel.queue_delete(name)

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(declare_and_fill, range(6)))
