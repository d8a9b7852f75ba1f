"""The limit on a virtual host's stored bytes, the finding for a reached limit, and its share of the HTTP API."""

import http.client
from contextlib import ExitStack, closing

import pika
import pytest

from cluster.members import Members
from support.client import Client
from support.metrics import samples
from support.steps import Inbox, depth
from support.waiting import TIMEOUT, until

LIMIT = "vhost-limits/%2F/max-stored-bytes"
HEADERS = pika.BasicProperties(delivery_mode=2, headers={"padding": "x" * 10_000})


def is_refused(node, queue="orders"):
    """Publishes a message that has large headers and no body."""
    channel = node.channel()
    try:
        channel.basic_publish("", queue, b"", HEADERS)
    except pika.exceptions.ChannelClosedByBroker as error:
        assert "byte limit in vhost '/' (25000) is reached" in error.reply_text
        return True
    finally:
        channel.connection.close()
    return False


@pytest.mark.parametrize("ending", ["kill", "terminate"])
def test_headers_count_and_still_do_after_a_restart(node, api, ending):
    api.put(LIMIT, value=25_000)
    node.channel().queue_declare("orders", durable=True)
    assert [is_refused(node) for _ in range(4)] == [False, False, False, True]
    stored = node.queue("orders")["message_bytes"]
    getattr(node, ending)()
    node.start()
    node.channel().queue_declare("orders", durable=True)
    assert is_refused(node) and node.queue("orders")["message_bytes"] == stored
    node.channel().queue_purge("orders")
    assert not is_refused(node)


def check_fan_out(node, declaring, is_durable):
    Client(node).put(LIMIT, value=25_000)
    for number in range(5):
        declaring.queue_declare(f"q{number}", durable=is_durable)
        declaring.queue_bind(f"q{number}", "amq.fanout")
    channel = node.channel(confirms=False)
    channel.tx_select()
    channel.basic_publish("amq.fanout", "", bytes(1000))
    channel.tx_commit()
    channel.basic_publish("amq.fanout", "", b"", HEADERS)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="byte limit"):
        channel.tx_commit()
    assert depth(declaring, "q0") == 1


def test_the_copies_of_a_transaction_must_fit(node):
    check_fan_out(node, node.channel(), True)


@pytest.mark.long
@pytest.mark.parametrize("is_durable", [True, False], ids=["replicated", "on another node"])
def test_the_copies_of_a_transaction_must_fit_in_a_cluster(members, is_durable):
    nodes = members.started(3)
    check_fan_out(nodes[0], nodes[1].channel(), is_durable)


def test_dead_letters_that_would_multiply_wait_at_the_limit_until_a_consumer_takes_them(node, api):
    api.put(LIMIT, value=25_000)
    channel = node.channel()
    channel.queue_declare("orders", durable=True, arguments={"x-dead-letter-exchange": "amq.fanout"})
    for queue in "audit", "dead":
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "amq.fanout")
    assert [is_refused(node) for _ in range(4)] == [False, False, False, True]
    Inbox(channel, "orders").wait(3)
    channel.basic_nack(3, multiple=True, requeue=False)
    until(lambda: node.queue("orders")["messages_dlx"] == 3, "the letters wait")
    assert depth(channel, "audit") == 0

    assert len(Inbox(channel, "dead", auto_ack=True).wait(3)) == 3
    assert depth(channel, "audit") == 3


def test_imported_queues_count_headers(node, api):
    api.put(LIMIT, value=25_000)
    api.put("queues/%2F/orders", durable=True)
    exported = api.get("definitions")
    api.delete("queues/%2F/orders")
    api.delete(LIMIT)
    api.post("definitions", **exported)
    assert [is_refused(node) for _ in range(4)] == [False, False, False, True]
    assert api.get("definitions") == exported


@pytest.mark.long
def test_a_replicated_queue_counts_headers_on_every_node(tmp_path):
    with Members(tmp_path) as members:
        nodes = members.started(3)
        Client(nodes[0]).put(LIMIT, value=25_000)
        nodes[0].channel().queue_declare("orders", durable=True, arguments={"x-queue-type": "quorum"})
        for node in nodes:
            until(lambda node=node: is_refused(node), "a refusal", pause=0.2)


@pytest.mark.long
def test_only_the_users_of_a_virtual_host_see_that_it_has_reached_its_limits(node, api):
    api.put(LIMIT, value=25_000)
    api.put("vhost-limits/%2F/max-queues", value=1)
    api.put("queues/%2F/orders", durable=True)
    insider, outsider = api.add_user("insider"), api.add_user("outsider")
    api.delete("permissions/%2F/outsider")
    until(lambda: is_refused(node), "a refusal")
    [finding] = until(lambda: [it for it in insider.get("findings") if len(it["evidence"]) == 2], "the finding", pause=0.3)
    assert (finding["code"], finding["object"]) == ("quota_reached", {"kind": "vhost", "vhost": "/", "name": "/"})
    assert "Publishes are refused, because max-stored-bytes (25000) is reached." in finding["summary"]
    assert [(it["code"], it["vhost"]) for it, _ in samples(node, "finding")] == [("quota_reached", "/")]
    assert outsider.get("findings") == []
    api.delete("queues/%2F/orders")
    until(lambda: api.get("findings") == [], "the end of the finding", pause=0.3, deadline=60)


@pytest.mark.long
def test_unread_responses_stop_only_the_users_of_one_virtual_host(node, api):
    slow, neighbour, other = (api.add_user(name) for name in ("slow", "neighbour", "other"))
    api.put("vhosts/other")
    api.put("permissions/other/other", configure=".*", write=".*", read=".*")
    api.delete("permissions/%2F/other")
    channel = node.channel()
    for number in range(200):
        channel.queue_declare(f"large-{number}", arguments={"note": "x" * 100_000})
    with ExitStack() as stack:
        for _ in range(4):
            connection = stack.enter_context(closing(http.client.HTTPConnection(node.http.removeprefix("http://"), timeout=TIMEOUT)))
            connection.request("GET", "/api/queues", headers=slow.login)
            stack.enter_context(connection.getresponse())
        assert [client.request("GET", "vhosts")[0] for client in (neighbour, other, api)] == [503, 200, 200]
    assert neighbour.get("vhosts")
