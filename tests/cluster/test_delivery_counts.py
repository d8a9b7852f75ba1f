"""The stop or the failure of a node is no failed delivery."""

import signal

import pytest

from cluster.members import together
from support.steps import get_one, wait_depth
from support.waiting import until


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["term", "kill"])
@pytest.mark.parametrize("ends", ["the consumer's node", "a third node"])
@pytest.mark.parametrize("replicate", ["none", "durable"])
def test_messages_outlive_a_delivery_limit_of_0(members, how, ends, replicate):
    home, visited, third = members.started(3, replicate=replicate)
    channel = home.channel()
    channel.queue_declare("jobs", durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})
    # The loss of a transient queue closes its consumer's connection.
    third.channel().queue_declare("other")
    for queue in ["jobs"] * 5 + ["other"]:
        channel.basic_publish("", queue, b"job")
    together(home, visited, third)
    consumer = visited.channel()
    for queue in ("jobs", "other"):
        consumer.basic_consume(queue, lambda *_: None)
    until(lambda: [home.queue(queue)["messages_unacknowledged"] for queue in ("jobs", "other")] == [5, 1])

    # The signal alone, because `terminate` would close the client first.
    victim = visited if ends == "the consumer's node" else third
    victim.process.send_signal(how)
    victim.ended()
    wait_depth(channel, "jobs", 5)
    assert not (get_one(channel, "jobs").properties.headers or {}).get("x-delivery-count")


def test_an_at_least_once_dead_letter_waits_for_a_full_queue_on_another_node(members):
    source, target = members.started(2)
    channel = target.channel()
    channel.queue_declare("due", durable=True, arguments={"x-max-length": 5, "x-overflow": "reject-publish"})
    arguments = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "due", "x-dead-letter-strategy": "at-least-once"}
    source.channel().queue_declare("wait", durable=True, arguments=arguments)
    for number in range(30):
        channel.basic_publish("", "wait", b"%d" % number)
    until(lambda: source.queue("wait")["messages_dlx"] == 25 and source.queue("due")["messages"] == 5)
    assert sorted(int(get_one(channel, "due").body) for _ in range(30)) == list(range(30))
