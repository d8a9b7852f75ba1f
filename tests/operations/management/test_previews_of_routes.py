"""Previews count the messages that an action loses outside its own object: in delayed exchanges and in bridges' buffers."""

import subprocess

import pika
import pytest

from support.node import binary
from support.previews import Previewed, hold, wait_for_empty_buffer
from support.publishing import fill, publish
from support.waiting import TIMEOUT, until


def delay(node, api, kind, *bindings):
    """Lets 10 messages wait in the exchange `later`. A binding is the end of its path, and its key."""
    api.put("exchanges/%2F/later", type="x-delayed-message", arguments={"x-delayed-type": kind})
    api.put("exchanges/%2F/next", type="direct"), fill(node, "q"), fill(node, "other")
    for path, key in map(str.split, bindings):
        api.post(f"bindings/%2F/e/{path}", routing_key=key)
    publish(node.channel(), "k", *[b""] * 10, exchange="later", headers={"x-delay": 86_400_000})


@pytest.mark.parametrize(
    ("kind", "bindings", "deleted", "lost"),
    [
        pytest.param("direct", [], "exchanges/%2F/later", 10, id="the exchange"),
        pytest.param("direct", ["later/q/q k"], "queues/%2F/q", 10, id="the only queue"),
        pytest.param("direct", ["later/q/q k"], "bindings/%2F/e/later/q/q/k", 10, id="the only binding"),
        pytest.param("direct", ["later/q/q k"], "queues/%2F/other", 0, id="an unbound queue"),
        pytest.param("direct", ["later/q/q k", "later/q/other j"], "queues/%2F/q", 10, id="the only queue for a key"),
        pytest.param("direct", ["later/q/q k", "later/q/other k"], "queues/%2F/q", 0, id="one of two queues for a key"),
        pytest.param("topic", ["later/q/q k", "later/q/other #"], "queues/%2F/q", 0, id="another queue takes all"),
        pytest.param("fanout", ["later/e/next k", "next/e/later j", "next/q/q k"], "queues/%2F/q", 10, id="a queue after a cycle"),
        pytest.param("fanout", ["later/e/next k", "next/q/q k"], "exchanges/%2F/next", 10, id="an exchange on the way"),
        pytest.param("fanout", ["later/e/next k"], "exchanges/%2F/next", 0, id="a dead end"),
    ],
)
def test_a_deletion_counts_the_delayed_messages_that_lose_their_route(node, api, kind, bindings, deleted, lost):
    delay(node, api, kind, *bindings)
    deletion = Previewed(api, "DELETE", deleted)
    assert deletion["would_lose"] == lost
    publish(node.channel(), "k", b"", exchange="later", headers={"x-delay": 86_400_000})
    assert deletion.is_outdated() == (lost > 0)
    assert api.request("GET", deleted)[0] == (200 if lost else 404)


@pytest.mark.parametrize(
    ("arguments", "is_chained"),
    [
        pytest.param({"x-dead-letter-routing-key": "k"}, False, id="their own expiry"),
        pytest.param({"x-message-ttl": 3_600_000}, False, id="their own keys"),
        pytest.param({"x-message-ttl": 3_600_000, "x-dead-letter-routing-key": "k"}, True, id="behind a delayed exchange"),
    ],
)
def test_the_deletion_of_a_retry_queues_target_counts_the_messages_on_their_way(node, api, arguments, is_chained):
    fill(node, "retry", 3, **{"x-dead-letter-exchange": "next", **arguments}), fill(node, "unrelated")
    delay(node, api, "direct", "next/q/q k", "next/q/other j", *["later/q/retry k"] * is_chained)
    assert Previewed(api, "DELETE", "queues/%2F/q")["would_lose"] == 3 + 10 * is_chained
    assert Previewed(api, "DELETE", "queues/%2F/unrelated")["would_lose"] == 0


def test_the_deletion_of_a_retry_queues_policy_counts_its_messages(node, api):
    definition = {"message-ttl": 3_600_000, "dead-letter-exchange": "", "dead-letter-routing-key": "q"}
    api.put("policies/%2F/retry", pattern="^retry$", definition=definition)
    fill(node, "q"), fill(node, "retry", 5)
    assert Previewed(api, "DELETE", "policies/%2F/retry")["would_lose"] == 5


@pytest.mark.parametrize(("expiration", "lost"), [("3600000", 1), (None, 0)])
def test_the_deletion_of_a_dead_letter_policy_counts_messages_with_their_own_expiry(node, api, expiration, lost):
    api.put("policies/%2F/retry", pattern="^retry$", definition={"dead-letter-exchange": "", "dead-letter-routing-key": "q"})
    fill(node, "q"), fill(node, "retry")
    node.channel().basic_publish("", "retry", b"", pika.BasicProperties(expiration=expiration))
    assert Previewed(api, "DELETE", "policies/%2F/retry")["would_lose"] == lost


def test_a_time_to_live_counts_delayed_messages(node, api):
    path = fill(node, "q", 10, **{"x-delayed-retry-min": 3_600_000, "x-delayed-retry-type": "all"})
    hold(node, "q", 10).basic_nack(multiple=True)
    until(lambda: api.get(path)["messages_delayed"] == 10)
    assert Previewed(api, "PUT", "policies/%2F/p", pattern="^q", definition={"message-ttl": 0}).counts == (10, 0)
    assert Previewed(api, "PUT", "policies/%2F/p", pattern="^q", definition={"message-ttl": 500})["would_expire"] == 10


@pytest.mark.parametrize("is_remote", [False, True])
def test_a_policy_that_ends_a_federation_link_is_destructive(node, api, is_remote):
    def policy(**definition):
        return Previewed(api, "PUT", "policies/%2F/new", pattern="^amq.topic$", priority=5, definition=definition)

    link = {"vhost": "/", "name": "federation:u:exchange:amq.topic"}
    api.put("vhosts/up")
    api.put("permissions/up/guest", configure=".*", write=".*", read=".*")
    api.put("parameters/federation-upstream/%2F/u", value={"uri": f"amqp://guest:guest@127.0.0.1:{node.port}/up" if is_remote else "amqp:///up"})
    api.put("policies/%2F/f", pattern="^amq.topic$", definition={"federation-upstream": "u"})
    until(lambda: api.get(f"bridges/%2F/{link['name']}")["backlog"] == 0)
    assert not policy(**{"federation-upstream-set": "all"})["destructive"]
    for change in (policy(**{"alternate-exchange": "amq.fanout"}), Previewed(api, "DELETE", "policies/%2F/f")):
        assert change["destructive"] and change["bridges"] == [link | {"would_lose": 0}]
    api.post(f"bridges/%2F/{link['name']}/pause")
    if is_remote:
        assert change.is_outdated()
    change, expected = policy(**{"alternate-exchange": "amq.fanout"}), None if is_remote else 0
    assert (change["bridges"], change["uncounted"], not change["confirm"]) == ([link | {"would_lose": expected}], is_remote, is_remote)


def test_the_deletion_of_a_bridge_or_of_its_virtual_host_counts_its_buffer(node, api):
    api.put("vhosts/v")
    api.put("queues/v/full", durable=True, arguments={"x-max-length": 0, "x-overflow": "reject-publish"})
    api.put("bridges/v/b", **{"from": {"vhost": "/", "exchange": "amq.topic", "keys": ["#"]}, "to": {"queue": "full"}})
    wait_for_empty_buffer(api, "bridges/v/b", "amq.topic")
    empty = Previewed(api, "DELETE", "bridges/v/b")
    publish(node.channel(), "k", *[b""] * 5, exchange="amq.topic", headers={})
    for path in ("bridges/v/b", "vhosts/v"):
        until(lambda path=path: Previewed(api, "DELETE", path)["would_lose"] == 5)
    assert empty.is_outdated()
    command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", "bridges", "delete", "b", "--vhost", "v"]
    shown = subprocess.check_output([*command, "--dry-run"], text=True, timeout=TIMEOUT)
    assert 'bridge "b" in virtual host "v" would end: up to 5 messages lost' in shown
    subprocess.check_output([*command, "--confirm", shown.split()[-1]], timeout=TIMEOUT)
    api.refused(404, "GET", "bridges/v/b")


def test_a_lower_limit_counts_the_messages_of_a_delayed_exchange(node, api):
    delay(node, api, "direct", "later/e/next k", "next/q/q k")
    for queue, limit, lost in (("q", 2, 8), ("q", 10, 0), ("other", 2, 0)):
        assert Previewed(api, "PATCH", f"queues/%2F/{queue}", arguments={"x-max-length": limit}).counts == (lost, 0)


@pytest.mark.parametrize(("limit", "bindings", "lost"), [(1, [], 10), (10, [], 0), (1, ["later/q/other k"], 0)])
def test_delayed_messages_must_fit_into_a_remaining_queue(node, api, limit, bindings, lost):
    fill(node, "audit", **{"x-max-length": limit})
    delay(node, api, "topic", "later/q/q k", "later/q/audit #", *bindings)
    assert Previewed(api, "DELETE", "queues/%2F/q")["would_lose"] == lost


def copy_from(api, source, **target):
    api.put("bridges/%2F/b", **{"from": {"exchange": source, "keys": ["#"]}, "to": target})
    wait_for_empty_buffer(api, "bridges/%2F/b", source)


@pytest.mark.parametrize(("bindings", "lost"), [([], 10), (["later/q/other #"], 0)])
def test_the_deletion_of_a_bridge_counts_the_delayed_messages_that_lose_their_route(node, api, bindings, lost):
    delay(node, api, "topic", *bindings)
    copy_from(api, "later", queue="q")
    deletion = Previewed(api, "DELETE", "bridges/%2F/b")
    assert deletion["would_lose"] == lost
    deletion.confirm()


@pytest.mark.parametrize("vhost", ["/", "v"])
def test_a_deletion_behind_a_bridge_counts_its_buffer_and_delayed_messages(node, api, vhost):
    host = vhost.replace("/", "%2F")
    api.put("vhosts/v"), api.put(f"queues/{host}/target"), api.put(f"queues/{host}/unrelated")
    api.post(f"bindings/{host}/e/amq.direct/q/target", routing_key="k")
    delay(node, api, "topic")
    copy_from(api, "later", vhost=vhost, exchange="amq.direct")
    api.post("bridges/%2F/b/pause")
    until(lambda: not any(it["consumers"] for it in api.get("queues")), "the end of the bridge's consumer")
    publish(node.channel(), "k", *[b""] * 5, exchange="later", headers={})
    assert Previewed(api, "DELETE", f"queues/{host}/unrelated")["would_lose"] == 0
    deletion = Previewed(api, "DELETE", f"queues/{host}/target")
    assert deletion["would_lose"] == 15
    assert ("later" in str(deletion["queues"])) == (vhost == "/"), "only the caller's virtual host shows its names"
    deletion.confirm()
    api.post("bridges/%2F/b/resume")
    until(lambda: api.get("bridges/%2F/b")["dropped"] == 5)


def test_a_deletion_behind_a_bridge_needs_the_count_of_a_remote_buffer(node, api):
    fill(node, "q")
    api.post("bindings/%2F/e/amq.direct/q/q", routing_key="k")
    remote = {"urls": [f"amqp://127.0.0.1:{node.port}"], "user": "guest", "password": "guest"}
    api.put("bridges/%2F/b", **{"from": {"remote": remote, "exchange": "amq.topic", "keys": ["#"]}, "to": {"exchange": "amq.direct"}})
    wait_for_empty_buffer(api, "bridges/%2F/b", "amq.topic")
    assert Previewed(api, "DELETE", "queues/%2F/q")["confirm"]
    api.post("bridges/%2F/b/pause")
    deletion = Previewed(api, "DELETE", "queues/%2F/q")
    assert (deletion["uncounted"], deletion["confirm"]) == (1, None)


@pytest.mark.parametrize(("auto_delete", "other_consumers", "lost"), [(True, 0, 5), (True, 1, 0), (False, 0, 0)])
def test_the_deletion_of_a_bridge_counts_its_auto_delete_source(node, api, auto_delete, other_consumers, lost):
    api.put("queues/%2F/k", durable=True, auto_delete=auto_delete)
    fill(node, "full", **{"x-max-length": 0, "x-overflow": "reject-publish"})
    api.put("bridges/%2F/b", **{"from": {"queue": "k"}, "to": {"queue": "full"}})
    for _ in range(other_consumers):
        node.channel().basic_consume("k", print)
    until(lambda: api.get("queues/%2F/k")["consumers"] == 1 + other_consumers)
    publish(node.channel(), "k", *[b""] * 5, headers={})
    deletion = Previewed(api, "DELETE", "bridges/%2F/b")
    assert deletion["would_lose"] == lost
    deletion.confirm()
    until(lambda: api.request("GET", "queues/%2F/k")[0] == (404 if lost else 200))
