"""Fair queues, and message groups whose bodies are on disk, on a single broker."""

import os
import subprocess

import pytest

from support.client import Client
from support.delays import send
from support.jobs import ctl_queues, submit, take_all
from support.node import binary
from support.publishing import declare
from support.steps import Inbox, channel_refused

KEYS = "queues/%2F/q/keys"


def test_an_operator_lists_the_keys_and_purges_one(node, how):
    channel = declare(node, fair_key="tenant", max_fair_keys=4)
    submit(channel, "a1 a2 a3 b1 b2")
    send(channel, "q", "none")
    send(channel, "q", "long", headers={"tenant": "x" * 65_536})
    send(channel, "q", "seven", headers={"tenant": 7})
    node.restart(how)
    api = Client(node)
    listed = [(it["key"], it["exact"], it["messages_ready"]) for it in api.get(KEYS)["keys"]]
    assert listed == [("a", True, 3), ("b", True, 2), ("", True, 1), ("x" * 1024, False, 1), (None, False, 1)]
    assert ctl_queues(node, "keys", "q", "--count", "1").splitlines()[1].split()[:2] == ["a", "3"]
    for key, count in (("a", "3"), ("7", "at most 1")):
        assert f"would purge {count} messages" in ctl_queues(node, "purge-key", "q", key, "--dry-run")
    token = ctl_queues(node, "purge-key", "q", "a", "--dry-run").split()[-1]
    assert "purged 3 messages" in ctl_queues(node, "purge-key", "q", "a", "--confirm", token)
    assert [api.accepted("DELETE", f"{KEYS}?key={key}")["messages"] for key in ("7", "", "missing")] == [1, 1, 0]
    assert "key is missing" in api.refused(400, "DELETE", KEYS)
    assert "nothing was changed" in api.refused(400, "DELETE", f"{KEYS}?key=b&dryrun=true")
    assert api.add_user("blind", read="^$").request("GET", KEYS)[0] in (401, 403)
    node.restart(how)
    assert take_all(node.channel()) == "b1 long b2"


def test_a_full_queue_refuses_the_large_tenant_up_to_the_operators_limit(node):
    channel = declare(node, fair_key="tenant", max_length=2, overflow="reject-publish")
    Client(node).put("operator-policies/%2F/cap", pattern="q", definition={"max-length": 3})
    submit(channel, "a1 a2 b1")
    for job in ("a3", "c1"):
        with pytest.raises(Exception, match="NACK"):
            submit(channel, job)
    assert take_all(channel) == "a1 b1 a2"


@pytest.mark.extended
def test_delayed_and_transacted_messages_keep_their_keys(node, how, qpid):
    channel = declare(node, fair_key="tenant", max_unacked_per_key=1)
    send(channel, "q", "b1", headers={"tenant": "b", "x-opt-delivery-delay": 1500})
    transacted = node.channel(confirms=False)
    transacted.tx_select()
    submit(transacted, "a1 a2 b2")
    transacted.tx_commit()
    qpid(node).put("s", "q", "c1", True, {"tenant": "c"})
    send(channel, "q", "d1", headers={"tenant": "d", "x-opt-delivery-delay": 1500})
    node.restart(how)
    assert [body[:1] for body in sorted(Inbox(node.channel(), "q").wait(4))] == [b"a", b"b", b"c", b"d"]
    assert sorted((it["key"], it["messages_unacknowledged"]) for it in Client(node).get(KEYS)["keys"]) == [(key, 1) for key in "abcd"]


def test_a_selector_is_refused(node):
    with channel_refused(403):
        Inbox(declare(node, fair_key="tenant"), "q", arguments={"x-filter-jms-selector": "tenant = 'a'"})


@pytest.mark.parametrize("settings", [{"group_key": "tenant"}, {"fair_key": "tenant", "max_unacked_per_key": 1}], ids=["groups", "fair"])
def test_a_backlog_stays_on_disk_and_does_not_hold_up_another_tenant(make_node, settings, how):
    node = make_node("memory: {queue: 1 MiB}").start()
    channel = declare(node, **settings)
    for number in range(400):
        send(channel, "q", f"{number:<50000}", headers={"tenant": "a"})
    submit(channel, "b1")
    node.restart(how)
    first, second = (node.channel() for _ in range(2))
    for channel in (first, second):
        channel.basic_qos(prefetch_count=1)
    inbox = Inbox(first, "q")
    inbox.wait(1)
    assert Inbox(second, "q").wait(1) == [b"b1"]
    assert node.queue("q")["memory"] < 4 << 20
    for count in range(1, 401):
        assert int(inbox.wait(count)[-1]) == count - 1
        first.basic_ack(count)


def test_show_describes_a_queue_only_on_a_terminal(node):
    declare(node, fair_key="tenant")
    screen, terminal = os.openpty()
    with open(screen, "rb", buffering=0) as shown, open(terminal, "wb") as output:
        subprocess.run([binary(), "ctl", "--url", node.http, "--user", "guest:guest", "queues", "show", "q"], stdout=output, check=True)
        assert shown.readline().decode().strip() == ctl_queues(node, "describe", "q").splitlines()[0]
    assert ctl_queues(node, "show", "q") == ctl_queues(node, "list")
