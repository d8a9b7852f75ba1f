"""Changing a queue's arguments in place, on a single broker."""

import subprocess

from support.client import Client
from support.jobs import submit, take_all
from support.node import binary
from support.publishing import arguments, declare
from support.steps import Inbox, channel_refused, depth, wait_depth

PATH = "queues/%2F/q"


def change(node, query="", **settings):
    return Client(node).accepted("PATCH", PATH + query, {"arguments": arguments(**settings)})


def test_a_change_keeps_messages_and_consumers_and_survives_a_restart(node, how):
    channel = declare(node, max_length=2, overflow="reject-publish", message_ttl=3_600_000)
    channel.basic_qos(prefetch_count=1)
    inbox = Inbox(channel, "q")
    submit(channel, "a b c")
    for _ in range(2):
        change(node, max_length=4, message_ttl=None, deduplication_window=60_000)
    submit(channel, "d d e")
    channel.basic_ack(1)
    assert inbox.wait(2) == [b"a", b"b"] and not inbox.cancelled
    assert node.log().count("queue arguments changed") == 1
    submit(channel, "f")
    change(node, max_unacked=9)
    node.restart(how)
    assert node.queue("q")["arguments"] == arguments(max_length=4, overflow="reject-publish", deduplication_window=60_000, max_unacked=9)
    declare(node, max_length=2, overflow="reject-publish", message_ttl=3_600_000)
    channel = declare(node, max_length=4, overflow="reject-publish")
    assert node.queue("q")["arguments"]["x-max-length"] == 4
    with channel_refused(406):
        declare(node, max_length=4, overflow="drop-head")
    assert take_all(channel) == "b c d e f"


def test_no_sequence_of_changes_locks_an_application_out(node):
    declare(node, max_delivery_rate=50, max_unacked=7)
    declarations = [{"max_delivery_rate": 50}]
    for rate, length in [(5, 1), (10, 2), (50, None), (None, 3), (20, 3)]:
        change(node, max_delivery_rate=rate)
        change(node, max_length=length)
        declarations.append({name: value for name, value in [("max_delivery_rate", rate), ("max_length", length)] if value})
        for declaration in declarations:
            declare(node, **declaration)
    assert node.queue("q")["arguments"] == arguments(max_delivery_rate=20, max_length=3, max_unacked=7)
    with channel_refused(406):
        declare(node, max_unacked=8)


def test_a_time_to_live_reaches_the_earlier_messages_after_a_restart(node, how):
    submit(declare(node), "old")
    change(node, message_ttl=1500)
    node.restart(how)
    wait_depth(node.channel(), "q", 0)


def test_a_preview_counts_the_messages_that_a_change_drops(node):
    channel = declare(node)
    submit(channel, "a b c")
    outdated = change(node, "?dry_run=true", max_length=1)["preview"]
    assert (outdated["would_lose"], depth(channel, "q")) == (2, 3)
    submit(channel, "d")
    Client(node).refused(409, "PATCH", f"{PATH}?confirm={outdated['confirm']}", arguments=arguments(max_length=1))
    command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", "queues", "update", "q", "--arguments", '{"x-max-length": 1}']
    assert "--confirm" in subprocess.run([*command, "--dry-run"], capture_output=True, text=True, check=True).stdout
    assert depth(channel, "q") == 4
    subprocess.run(command, capture_output=True, check=True)
    assert take_all(channel) == "d"


def test_a_change_needs_valid_arguments_and_the_permissions_of_a_declaration(node):
    api = Client(node)
    declare(node, dead_letter_exchange="", dead_letter_routing_key="dead")
    for settings, text in [
        ({"max_priority": 3}, "'x-max-priority'"),
        ({"fair_key": "tenant"}, "cannot be changed in place"),
        ({"unknown": 1}, "cannot be changed in place"),
        ({"max_length": "many"}, "expected integer"),
        ({"dead_letter_exchange": None}, "routing_key_but_no_dlx_defined"),
    ]:
        assert text in api.refused(400, "PATCH", PATH, arguments=arguments(max_length_bytes=1, **settings))
    assert "'durable' cannot be changed" in api.refused(400, "PATCH", PATH, durable=False, arguments={})
    api.refused(404, "PATCH", "queues/%2F/missing", arguments={})
    for user in (api.add_user("reader", configure="^$"), api.add_user("narrow", write="^q$")):
        assert user.request("PATCH", PATH, {"arguments": arguments(dead_letter_exchange="amq.topic")})[0] in (401, 403)
    assert node.queue("q")["arguments"] == arguments(dead_letter_exchange="", dead_letter_routing_key="dead")
