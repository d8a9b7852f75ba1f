"""The age of a queue's oldest message, and its threshold."""

import signal

import pytest

from cluster.members import Members, start, together
from cluster.replicas import are_current, leader_of
from support.jobs import submit
from support.metrics import by_label, finding_series
from support.publishing import declare
from support.waiting import until


def ages(node):
    return by_label(node, "queue_oldest_message_age_seconds", "queue")


def since(node):
    return node.queue("q")["oldest_ready_since"]


def await_saved(node):
    until((node.folder / "data/message-ages").exists, "the saved ages", deadline=60, pause=0.2)


@pytest.mark.extended
def test_a_threshold_in_an_argument_or_a_policy_gives_a_finding(node, api):
    api.put("policies/%2F/slow", pattern="^(by-policy|patient|events)$", definition={"message-age-warning": 1000})
    queues = {"q": {"message_age_warning": 1000}, "by-policy": {}, "patient": {"message_age_warning": 600_000}, "events": {"queue_type": "stream"}}
    for name, settings in queues.items():
        submit(declare(node, name, **settings), "a", name)
    declare(node, "q")
    declare(node, "empty", message_age_warning=1)
    assert "x-message-age-warning" in api.refused(400, "PUT", "queues/%2F/bad", arguments={"x-message-age-warning": 0})
    until(lambda: finding_series(node) == {("messages_old", "q"), ("messages_old", "by-policy")}, pause=0.2)
    assert {name: age > 0 for name, age in ages(node).items() if name != "patient"} == {"q": True, "by-policy": True, "empty": False}
    api.delete("queues/%2F/by-policy/contents")
    api.accepted("PATCH", "queues/%2F/q", {"arguments": {"x-message-age-warning": 600_000}})
    until(lambda: not finding_series(node), pause=0.2)


@pytest.mark.long
def test_the_age_outlasts_a_crash_but_does_not_pass_to_new_messages(node):
    channel = declare(node)
    submit(channel, "old")
    channel.basic_publish("", "q", b"transient")
    before = until(lambda: since(node), pause=0.2)
    await_saved(node)
    node.restart(signal.SIGKILL)
    until(lambda: since(node) == before, "the restored age", pause=0.2)
    assert ages(node)["q"] >= 10
    channel = node.channel()
    submit(channel, "new")
    channel.basic_get("q", auto_ack=True)
    until(lambda: (since(node) or 0) > before, "the age of the new message", pause=0.2)
    node.terminate()
    (node.folder / "data/message-ages").write_bytes(b"damaged")
    node.start()
    assert until(lambda: since(node), pause=0.2) > before


@pytest.mark.long
@pytest.mark.timeout(300)
def test_the_age_outlasts_failovers_and_old_discards_are_not_reported_again(tmp_path):
    with Members(tmp_path) as members:
        nodes = members.started(3)
        submit(declare(nodes[0], max_length=2), "a b c d")
        before = until(lambda: since(nodes[0]), pause=0.2)
        for node in nodes:
            until(lambda node=node: finding_series(node) == {("no_consumers", "q")}, "the end of limit_drops", deadline=90, pause=0.5)

        def check(running):
            """Watches the leader's metric for two samples and rounds."""

            def age():
                assert all(("limit_drops", "q") not in finding_series(it) for it in running)
                return max(ages(it).get("q", 0) for it in running)

            first = until(age, "a leader", pause=0.2)
            assert first >= 50
            until(lambda: age() > first + 10, "a higher age", pause=0.5)
            assert {since(it) for it in running} == {before}

        for how in (signal.SIGKILL, signal.SIGTERM):
            until(lambda: are_current(nodes), "three replicas", pause=0.2)
            (leader,) = (it for it in nodes if it.name == leader_of(nodes[0], "q"))
            leader.end(how)
            check([it for it in nodes if it is not leader])
            (leader.folder / "data/message-ages").unlink()
            leader.start()
            together(*nodes)
            check(nodes)
            await_saved(leader)
        for node in nodes:
            node.kill()
        together(*start(*nodes))
        check(nodes)
