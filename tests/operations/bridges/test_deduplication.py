"""A queue with a deduplication window checks what a shovel brings for the first time, and stores what it brings back."""

import pytest

from support.jobs import submit, take_all
from support.publishing import declare
from support.steps import wait_depth
from support.waiting import until

HOUR = 3_600_000
# A trace escapes these characters.
JOBS = "jobs, 100%2F/a"


def shovel(node, name, source, target, uri="amqp://"):
    node.api.put(f"parameters/shovel/%2F/{name}", value={"src-uri": uri, "src-queue": source, "dest-uri": "amqp://", **target})


@pytest.mark.parametrize(("first_stop", "back"), [("aside", {"dest-queue": JOBS}), ("wait", {"dest-exchange": "amq.fanout"})])
def test_messages_that_a_shovel_took_from_the_queue_return_and_others_are_checked(here, first_stop, back):
    channel = declare(here, JOBS, deduplication_window=HOUR)
    channel.queue_bind(JOBS, "amq.fanout")
    declare(here, "wait", message_ttl=0, dead_letter_exchange="", dead_letter_routing_key="aside")
    submit(declare(here, "aside"), "b", "aside")
    submit(channel, "a b", JOBS)
    shovel(here, "out", JOBS, {"dest-queue": first_stop, "src-delete-after": 2})
    wait_depth(channel, "aside", 3)
    until(lambda: channel.queue_declare(JOBS, passive=True).method.consumer_count == 0)
    submit(channel, "a c c", "aside")
    shovel(here, "back", "aside", back)
    status = here.wait("back", forwarded=6)
    assert take_all(channel, JOBS) == "a b c"
    assert status["duplicates"] == 3


@pytest.mark.parametrize("source", ["q", "first"])
def test_messages_that_an_operator_has_moved_return(here, source):
    channel = declare(here, deduplication_window=HOUR)
    declare(here, "first")
    declare(here, "aside")
    submit(channel, "a b")
    if source == "first":
        shovel(here, "out", "q", {"dest-queue": "first", "src-delete-after": 2})
        wait_depth(channel, "first", 2)
        until(lambda: channel.queue_declare("q", passive=True).method.consumer_count == 0)
    here.api.post(f"queues/%2F/{source}/move", destination="aside")
    shovel(here, "back", "aside", {"dest-queue": "q"})
    here.wait("back", forwarded=2)
    assert take_all(channel) == "a b"


def test_messages_from_a_queue_of_the_same_name_on_another_broker_are_checked(here, there):
    channel = declare(here, deduplication_window=HOUR)
    submit(declare(there), "a a b")
    shovel(here, "in", "q", {"dest-queue": "q"}, there.url())
    here.wait("in", forwarded=3, duplicates=1)
    assert take_all(channel) == "a b"
    assert "DUPLICATES" in here.ctl("bridges", "list")


def test_ctl_says_that_it_has_published_a_duplicate(here):
    declare(here, deduplication_window=HOUR)
    outputs = [here.ctl("queues", "publish", "q", "job", "--properties", '{"message_id": "a"}').strip() for _ in range(2)]
    assert outputs == ["published", "a queue has dropped the message as a duplicate"]


def test_the_status_counts_what_a_target_confirms_without_storing_it(here):
    declare(here, deduplication_window=HOUR)
    submit(declare(here, "in"), "a a a b", "in")
    here.bridge("b", {"queue": "in"}, {"queue": "q"})
    here.wait("b", forwarded=4, not_stored=2, repeated=0)
