"""Deduplication on a single broker."""

import json
import socket

import pytest

from support.client import Client
from support.delays import send
from support.jobs import SETTLEMENTS, replace_job_by_successor, submit, take_all
from support.messages import transfer
from support.publishing import declare
from support.steps import channel_refused, depth, get_one, wait_depth
from support.waiting import until

HOUR = 3_600_000
ID = "x-deduplication-header"


def test_ids_and_keys_survive_a_restart_before_and_after_a_checkpoint(make_node, how):
    node = make_node("logging: {level: 'info,fairlead_engine::store::checkpoints=debug'}").start()
    channel = declare(node, deduplication_window=HOUR, fair_key="tenant")
    submit(channel, "a0")
    assert take_all(channel) == "a0"
    submit(channel, "a1 a2 a1 a3 b1")
    submit(channel, "t1", delivery_mode=1)
    node.restart(how)
    channel = declare(node, "ballast")
    submit(channel, "a0 a1 b1 t1 c1")
    for _ in range(70):
        send(channel, "ballast", "x" * (1 << 20))
    until(lambda: "checkpoint created" in node.log())
    submit(channel, "b2")
    node.restart(how)
    channel = node.channel()
    submit(channel, "a0 a1 b1 b2 c1 t1")
    assert [(it["key"], it["messages_ready"]) for it in Client(node).get("queues/%2F/q/keys")["keys"]] == [("a", 3), ("b", 2), ("t", 1), ("c", 1)]
    assert take_all(channel) == "a1 b1 t1 c1 a2 b2 a3"
    assert '"duplicate": 6' in json.dumps(Client(node).get("discards"))


def test_the_plugins_argument_drops_a_message_only_while_its_twin_is_in_the_queue(node, how):
    channel = declare(node, message_deduplication=True)
    for body in ("first", "second"):
        send(channel, "q", body, headers={ID: "job"})
        send(channel, "q", f"{body}-delayed", headers={ID: "later", "x-opt-delivery-delay": HOUR})
    submit(channel, "same same")
    assert get_one(channel, "q", auto_ack=False)[2] == b"first"
    send(channel, "q", "while-unacknowledged", headers={ID: "job"})
    node.restart(how)
    channel = node.channel()
    send(channel, "q", "after-restart", headers={ID: "job"})
    send(channel, "q", "while-delayed", headers={ID: "later"})
    assert take_all(channel) == "first same same"
    channel.queue_purge("q")
    for identifier in ("job", "later"):
        send(channel, "q", identifier, headers={ID: identifier})
    assert take_all(channel) == "job later"


@pytest.mark.parametrize("settlement", SETTLEMENTS)
def test_a_settled_job_does_not_suppress_its_successor(node, settlement):
    declare(node, message_deduplication=True)
    assert replace_job_by_successor(node, settlement) == "successor"


def publish_together(node, way, jobs):
    """Publishes words in one packet. The first letter of each is its id, and the second is its key."""
    channel = node.channel(confirms=False)
    if way == "transaction":
        channel.tx_select()
    channel.connection._impl._transport._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    for job in jobs.split():
        send(channel, "q", job, headers={ID: job[0], "key": job[1]})
    if way == "transaction":
        channel.tx_commit()
    channel.connection.close()


@pytest.mark.parametrize("way", ["packet", "transaction"])
@pytest.mark.parametrize("earlier", ["", "ax0"])
def test_a_replaced_message_suppresses_nothing(node, way, earlier):
    channel = declare(node, message_deduplication=True, last_value_key="key")
    publish_together(node, way, earlier)
    publish_together(node, way, "ax1 cy2 bx3 ax4 ax5 cy6")
    assert take_all(channel) == "cy2 ax4"


@pytest.mark.parametrize("way", ["packet", "transaction"])
def test_a_message_that_expires_at_once_suppresses_nothing(node, way):
    declare(node, "dead")
    channel = declare(node, message_deduplication=True, message_ttl=0, dead_letter_exchange="", dead_letter_routing_key="dead")
    publish_together(node, way, "ax1 ax2 bx3")
    assert [get_one(channel, "dead")[2] for _ in range(2)] == [b"ax1", b"ax2"]


def test_lavinmqs_cache_size_is_a_window_by_number(node):
    channel = declare(node, message_deduplication=True, cache_size=2, deduplication_header="tenant")
    submit(channel, "a1 b1")
    assert take_all(channel) == "a1 b1"
    submit(channel, "a2 c1 a3")
    assert take_all(channel) == "c1 a3"


def test_dead_letters_and_an_operators_moves_are_not_duplicates(node):
    channel = declare(node, deduplication_window=HOUR, dead_letter_exchange="", dead_letter_routing_key="wait")
    declare(node, "wait", message_ttl=0, dead_letter_exchange="", dead_letter_routing_key="q")
    declare(node, "parked")
    submit(channel, "job")
    channel.basic_reject(get_one(channel, "q", auto_ack=False)[0].delivery_tag, requeue=False)
    wait_depth(channel, "q", 1)
    assert transfer(Client(node), "queues/%2F/q/move", destination="parked") == 1
    assert transfer(Client(node), "queues/%2F/parked/move", destination="q") == 1
    assert take_all(channel) == "job"


@pytest.mark.parametrize("source", ["local shovel", "remote shovel", "client"])
def test_dead_letters_that_return_are_stored_and_others_are_checked(node, source):
    channel = declare(node, deduplication_window=HOUR, dead_letter_exchange="", dead_letter_routing_key="dead")
    declare(node, "dead")
    declare(node, "other", dead_letter_exchange="", dead_letter_routing_key="dead")
    for queue, jobs in ("q", "a b"), ("other", "a c"):
        submit(channel, jobs, queue)
        for _ in range(2):
            channel.basic_reject(get_one(channel, queue, auto_ack=False)[0].delivery_tag, requeue=False)
    wait_depth(channel, "dead", 4)
    if source == "client":
        for _, properties, body in [get_one(channel, "dead") for _ in range(4)]:
            channel.basic_publish("", "q", body, properties)
    else:
        uri = "amqp://" if source == "local shovel" else f"amqp://guest:guest@127.0.0.1:{node.port}"
        node.put("/api/parameters/shovel/%2F/back", {"value": {"src-uri": uri, "src-queue": "dead", "dest-uri": uri, "dest-queue": "q"}})
    until(lambda: node.queue("dead")["messages"] == 0 and depth(channel, "q") >= 3, pause=0.1)
    submit(channel, "a b c")
    assert take_all(channel) == "a b c"


def test_a_rolled_back_publish_can_be_repeated(node):
    channel, transacted = declare(node, deduplication_window=HOUR), node.channel(confirms=False)
    transacted.tx_select()
    submit(transacted, "a b")
    transacted.tx_rollback()
    submit(channel, "a")
    submit(transacted, "a b b")
    transacted.tx_commit()
    submit(channel, "b")
    assert take_all(channel) == "a b"


@pytest.mark.extended
def test_a_branch_that_is_committed_after_a_restart_makes_its_ids_known(node, qpid, how):
    declare(node, deduplication_window=HOUR)
    client = qpid(node)
    client.start("s", "x")
    client.put("s", "q", "first", True, {ID: "job"})
    client.end("s", "x")
    client.prepare("s", "x")
    node.restart(how)
    client = qpid(node)
    client.commit("s", "x")
    client.put("plain", "q", "second", True, {ID: "job"})
    assert take_all(node.channel()) == "first"


@pytest.mark.parametrize(
    ("first", "second", "stored"),
    [("x" * 65_536, "x" * 65_536, 1), ("x" * 65_536, "x" * 65_535 + "y", 2), (7, 7, 1), (7, "7", 2), (b"\xff", b"\xff", 1)]
    + [(value, value, 2) for value in ("", None, True, [1], {"a": 1})],
    ids=lambda value: repr(value)[:12],
)
def test_only_equal_strings_and_integers_are_duplicates(node, first, second, stored):
    channel = declare(node, deduplication_window=HOUR)
    for value in (first, second):
        send(channel, "q", "job", headers={ID: value})
    assert depth(channel, "q") == stored


def test_a_policy_switches_deduplication_on_and_a_finding_reports_the_bound(node):
    api, channel = Client(node), declare(node)
    api.put("policies/%2F/once", pattern="^q$", definition={"deduplication-window": HOUR, "max-deduplication-ids": 2})
    submit(channel, "a a b c a")
    assert take_all(channel) == "a b c a"
    names = iter(range(1000))
    until(lambda: submit(channel, f"n{next(names)}") or "ids_forgotten" in json.dumps(api.get("findings")), pause=0.5)


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({"deduplication_window": 0}, "expected an integer from 1 to 604800000, got 0"),
        ({"deduplication_window": 1, "message_deduplication": True}, "not supported together with"),
        ({"fair_key": "tenant", "max_priority": 3}, "not supported together with"),
        ({"max_unacked_per_key": 1}, "needs x-fair-key"),
        ({"fair_key": "tenant", "max_unacked_per_key": 1, "delayed_retry_min": 5}, "keeps each key in order"),
        ({"consumer_timeout_action": "retry"}, "expected one of close, cancel, requeue"),
    ],
)
def test_invalid_arguments_are_refused_by_name(node, settings, text):
    with pytest.raises(Exception, match=f"406.*invalid arg.*{text}"):
        declare(node, **settings)


def test_a_declaration_that_asks_for_deduplication_gets_it_or_is_refused(node):
    declare(node)
    with channel_refused(406):
        declare(node, deduplication_window=HOUR)
    with channel_refused(403):
        node.channel().exchange_declare("e", arguments={"x-message-deduplication": True})
    with pytest.raises(Exception, match="give the queue the argument"):
        node.channel().exchange_declare("e", "x-message-deduplication")
