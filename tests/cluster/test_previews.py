"""Previews and confirmations that reach other nodes than those of their queues."""

import pika
import pytest

from cluster.members import Members, start, together
from support.messages import numbers
from support.previews import Previewed, check_a_grown_queue_is_not_deleted, check_only_counted_messages_are_taken
from support.publishing import fill
from support.waiting import until

KINDS = pytest.mark.parametrize("kind", ["classic", "quorum"])


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("trio")) as members:
        yield members.started(3, replicate="quorum")


@KINDS
@pytest.mark.parametrize("action", ["discard", "move", "purge"])
def test_returned_and_later_messages_are_spared(trio, action, kind):
    check_only_counted_messages_are_taken(trio[0], trio[1].api, f"{action}.{kind}", action, **{"x-queue-type": kind})


@KINDS
def test_a_grown_queue_is_not_deleted(trio, kind):
    for index, node in enumerate(trio):
        check_a_grown_queue_is_not_deleted(trio[0], node.api, f"grown.{kind}.{index}", **{"x-queue-type": kind})


@KINDS
def test_one_node_previews_a_policy_and_another_confirms_it(trio, kind):
    def preview(lost):
        change = Previewed(trio[1].api, "PUT", f"policies/%2F/{kind}", pattern=f"^{kind}", definition={"max-length": 1})
        change.api = trio[2].api
        # A busy node may be too late with its statistics.
        assert change["uncounted"] or change.counts == (lost, 0)
        return change["confirm"] and change

    path = fill(trio[0], kind, 5, **{"x-queue-type": kind})
    first = until(lambda: preview(4))
    fill(trio[0], kind, 1, first=5, **{"x-queue-type": kind})
    assert first.is_outdated()
    second = until(lambda: preview(5))
    until(lambda: not second.is_outdated())
    until(lambda: numbers(trio[0].api, path) == [5])


def test_every_node_counts_the_messages_of_a_delayed_exchange_at_once(trio):
    channel, path = trio[0].channel(), fill(trio[0], "due")
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
    channel.queue_bind("due", "later")
    for count, node in enumerate(trio, 1):
        channel.basic_publish("later", "", b"", pika.BasicProperties(headers={"x-delay": 86_400_000}))
        for deleted in ("exchanges/%2F/later", path):
            deletion = Previewed(node.api, "DELETE", deleted)
            assert deletion["uncounted"] or deletion["would_lose"] == count


def test_the_queue_of_a_stopped_node_is_not_taken_for_empty(trio):
    api, path = trio[0].api, fill(trio[2], "absent", 5)

    def previews():
        return [Previewed(api, "DELETE", path), Previewed(api, "PUT", "policies/%2F/p", pattern="^absent", definition={"max-length": 9})]

    earlier = until(lambda: (found := previews()) and all(it["confirm"] for it in found) and found)
    trio[2].terminate()
    assert [(it["uncounted"], it["confirm"], it["destructive"]) for it in previews()] == [(1, None, True)] * 2
    assert all(it.is_outdated() for it in earlier)
    api.refused(503, "DELETE", f"{path}/contents?dry_run=true")
    start(trio[2]), together(*trio)
    assert len(numbers(api, path)) == 5


@KINDS
def test_every_node_reports_the_loss_of_an_unchecked_change(trio, kind):
    for index, node in enumerate(trio):
        name = f"reported.{kind}.{index}"
        path = fill(trio[0], name, 5, **{"x-queue-type": kind})
        until(lambda node=node, path=path: node.api.request("GET", path)[0] == 200)
        capped = node.api.put(f"policies/%2F/{name}", pattern=f"^{name}$", definition={"max-length": 2})["preview"]
        until(lambda path=path: numbers(trio[0].api, path) == [3, 4])
        deleted = node.api.request("DELETE", path, headers={"Prefer": "return=representation"})[1]["preview"]
        # A busy node may be too late with its statistics.
        assert (capped["uncounted"] or capped["would_lose"] == 3) and (deleted["uncounted"] or deleted["would_lose"] == 2)
