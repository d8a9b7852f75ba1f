"""How a queue's type, arguments and policies combine, and what the broker says about them."""

import json
import subprocess

import pytest

from support.client import Client
from support.jobs import count_attempts, submit, take_all
from support.node import binary
from support.publishing import arguments, declare
from support.steps import channel_refused
from support.waiting import until

RABBITMQ_4 = "declarations: {rabbitmq_4_quorum_defaults: true}"


def ctl(node, *words, stdin=""):
    command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", *words]
    return subprocess.run(command, input=stdin, capture_output=True, text=True, check=True).stdout


def test_a_delivery_limit_is_checked_after_the_default_type_is_known(node):
    api, text = Client(node), "invalid arg 'x-delivery-limit' for queue 'q' in vhost '/' of queue type rabbit_classic_queue"
    with channel_refused(406, f"PRECONDITION_FAILED - {text}"):
        declare(node, delivery_limit=3)
    reason = api.refused(400, "PUT", "queues/%2F/q", durable=True, arguments=arguments(delivery_limit=3))
    assert text in reason and "x-queue-type: quorum" in reason
    api.put("vhosts/%2F", default_queue_type="quorum")
    with channel_refused(406):
        declare(node, delivery_limit=3, queue_type="classic")
    for _ in range(2):
        declare(node, delivery_limit=3)
    assert {"name": "delivery-limit", "value": 3, "source": "argument"} in node.queue("q")["effective_settings"]


def test_a_stream_does_not_list_the_policy_keys_that_it_ignores(node):
    declare(node, queue_type="stream")
    Client(node).put("policies/%2F/p", pattern="q", definition={"max-delivery-rate": 5, "max-age": "7D"})
    assert node.queue("q")["effective_policy_definition"] == {"max-age": "7D"}
    assert [it["name"] for it in node.queue("q")["ignored_settings"]] == ["max-delivery-rate"]


@pytest.mark.parametrize(("key", "reason"), [("delayed-retry-min", "message groups"), ("max-unacked-per-key", "needs x-fair-key")])
def test_describe_shows_the_setting_that_yields(node, key, reason):
    declare(node, group_key="tenant")
    Client(node).put("policies/%2F/p", pattern="q", definition={key: 5})
    effective, ignored = ctl(node, "queues", "describe", "q").partition("Settings")[2].split("Ignored settings")
    assert key not in effective and key in ignored and reason in ignored


def test_a_delayed_exchange_at_the_queue_limit_is_refused_with_the_reason(node):
    declare(node)
    Client(node).put("vhost-limits/%2F/max-queues", value=1)
    with pytest.raises(Exception, match=r"406.*queue limit \(1\).*holding queue.*delayed exchange 'later'"):
        node.channel().exchange_declare("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})


def test_the_import_and_the_log_warn_of_a_window_that_rabbitmq_would_ignore(node):
    settings = {"plain": arguments(message_deduplication=True), "sync": arguments(message_deduplication=True, cache_size=1000)}
    file = json.dumps({"queues": [{"name": name, "vhost": "/", "arguments": given} for name, given in settings.items()]})
    for options in (["--dry-run"], []):
        (warning,) = (line for line in ctl(node, "definitions", "import", "-", *options, stdin=file).splitlines() if "warning" in line)
        assert "'sync'" in warning and "x-cache-size" in warning
    (line,) = until(lambda: [line for line in node.log().splitlines() if "x-cache-size or" in line])
    assert "sync" in line


def test_only_queues_that_are_created_with_the_quorum_defaults_have_them(node, how):
    for name, configuration in [("old", RABBITMQ_4), ("new", "{}")]:
        channel = declare(node, name, queue_type="quorum")
        for jobs, priority in [("a", None), ("b", 4), ("C D", 5), ("E", 200)]:
            submit(channel, jobs, name, priority=priority)
        node.configure(configuration)
        node.restart(how)
        declare(node, name, queue_type="quorum")
    channel = node.channel()
    assert (take_all(channel, "old"), count_attempts(channel, "old")) == ("a b C D E", 30)
    assert (take_all(channel, "new"), count_attempts(channel, "new")) == ("C D a E b", 21)
    exported = Client(node).get("definitions")
    assert not any("queue" in line for line in exported["incomplete"])
    assert not Client(node).post("definitions", queues=exported["queues"])["differing"]


def test_arguments_and_policies_replace_the_default_delivery_limit(make_node):
    node = make_node(RABBITMQ_4).start()
    for limit, attempts in [(2, 3), (25, 26), (-1, 30)]:
        Client(node).put("policies/%2F/p", pattern="^q$", definition={"delivery-limit": limit})
        assert count_attempts(declare(node, queue_type="quorum")) == attempts
        assert count_attempts(declare(node, str(limit), queue_type="quorum", delivery_limit=limit), str(limit)) == attempts
    Client(node).delete("policies/%2F/p")
    assert {"name": "delivery-limit", "value": 20, "source": "default"} in node.queue("q")["effective_settings"]
    for name, settings in [("classic", {}), ("bridge.a", {"queue_type": "quorum"}), ("fair", {"queue_type": "quorum", "fair_key": "tenant"})]:
        assert count_attempts(declare(node, name, **settings), name) == 30
