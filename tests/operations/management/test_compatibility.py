"""What tools that were written for RabbitMQ rely on: addresses, tags, audit lines, and warnings about typos."""

import http.client
import json
import subprocess
import urllib.request
from contextlib import closing
from urllib.parse import quote, unquote, urljoin

import pika
import pytest

from support.client import Client
from support.node import binary
from support.steps import channel_refused, connection_refused, get_one
from support.waiting import pump_until, until


def logged(node, *words):
    until(lambda: any(all(word in line for word in words) for line in node.log().splitlines()), f"a line with {words}")


def ctl(node, *words):
    done = subprocess.run([binary(), "ctl", "--url", node.http, *words], capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


@pytest.mark.parametrize("key", ["a.#", "eu.*", "a:b/c", "100%", "", "plain"])
def test_the_location_of_a_binding_is_relative_and_encoded_twice(node, api, key):
    api.put("queues/%2F/q")
    path = "/api/bindings/%2F/e/amq.topic/q/q"
    with closing(http.client.HTTPConnection(node.http.removeprefix("http://"))) as connection:
        connection.request("POST", path, json.dumps({"routing_key": key}), api.login)
        location = connection.getresponse().getheader("Location")
    destination, encoded = location.split("/")
    binding = api.get(urljoin(path, location).removeprefix("/api/"))
    assert (destination, unquote(encoded), key) == ("q", binding["properties_key"], binding["routing_key"])


@pytest.mark.parametrize("tag", ["policymaker", "monitoring"])
def test_a_tag_includes_management_only_with_explicit_permissions(make_node, tag):
    node = make_node(f"users: [{{name: guest, password: guest, tags: [administrator]}}, {{name: reader, password: p, tags: [{tag}]}}]\n").start()
    user = Client(node).add_user("app", tag, configure="^own")
    user.put("queues/%2F/own")
    user.post("exchanges/%2F/amq.default/publish", routing_key="own", payload="x")
    assert user.delete("queues/%2F/own/contents") == {"messages": 1}
    user.refused(403, "PUT", "queues/%2F/other")
    for method, path in (("DELETE", "queues/%2F/own"), ("DELETE", "queues/%2F/own/contents"), ("POST", "queues/%2F/own/browse")):
        Client(node, "reader:p").refused(403, method, path)


@pytest.mark.parametrize("tag", ["management", "policymaker"])
def test_a_user_sees_and_closes_only_what_is_theirs(node, api, tag):
    user = api.add_user("ann", tag)
    api.put("vhosts/other")
    for vhost in ("%2F", "other"):
        api.put(f"queues/{vhost}/q")
        api.post(f"exchanges/{vhost}/amq.default/publish", routing_key="q", payload="x")
    node.channel()
    own = node.connect(credentials=pika.PlainCredentials("ann", "secret"))
    own.channel()
    until(lambda: len(api.get("channels")) == 2)
    names = {one["user"]: quote(one["name"]) for one in api.get("connections")}
    assert [one["user"] for path in ("connections", "channels", "vhosts/%2F/connections") for one in user.get(path)] == ["ann"] * 3
    overview = user.get("overview")
    assert [overview["queue_totals"]["messages"], overview["object_totals"]["queues"], overview["object_totals"]["connections"]] == [1, 1, 1]
    for path in ("nodes", "configuration", "journal/snapshot"):
        user.refused(403, "GET", path)
    user.refused(404, "GET", f"connections/{names['guest']}")
    user.refused(403, "DELETE", f"connections/{names['guest']}")
    user.refused(403, "DELETE", "connections/username/guest")
    user.delete(f"connections/{names['ann']}")
    with connection_refused(320, "CONNECTION_FORCED - Closed via management plugin"):
        pump_until(own, lambda: False)


def test_an_impersonator_may_publish_as_another_user_until_the_tag_is_removed(node, api):
    api.add_user("relay", "impersonator")
    api.put("queues/%2F/q")
    channel = node.connect(credentials=pika.PlainCredentials("relay", "secret")).channel()
    channel.confirm_delivery()
    channel.basic_publish("", "q", b"", pika.BasicProperties(user_id="ann"))
    assert get_one(channel, "q").properties.user_id == "ann"
    api.put("users/relay", tags="")
    with channel_refused(406):
        channel.basic_publish("", "q", b"", pika.BasicProperties(user_id="ann"))


def test_errors_and_the_log_repeat_no_secret(node, api):
    for body in ({"users": {"name": "u", "password": "S3CRET"}}, [{"password": "S3CRET"}], {"users": [[{"password": "S3CRET"}]]}):
        status, answer = api.request("POST", "definitions", body)
        assert status == 400 and "S3CRET" not in answer["reason"]
    Client(node, "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJTM0NSRVQifQ.c2lnbmF0dXJl:").refused(401, "GET", "whoami")
    logged(node, "refused", "(a token)")


def test_the_audit_log_has_exports_passwords_and_policies(node, api):
    api.get("definitions")
    logged(node, "definitions exported", 'user="guest"')
    api.add_user("ann")
    for password, word in (("new", "changed"), ("", "removed")):
        api.put("users/ann", password=password)
        logged(node, "user changed", f'password="{word}"')
    api.put("policies/%2F/p", pattern="^all", definition={"message-ttl": 0})
    logged(node, "policy created", "^all", "message-ttl")


def test_a_typo_gets_a_warning_with_the_nearest_name(node, api, tmp_path):
    api.put("users/ann", tags="adminstrator")
    logged(node, "WARN", 'did you mean "administrator"')
    node.channel().queue_declare("q", arguments={"x-mesage-ttl": 5})
    logged(node, "WARN", 'did you mean "x-message-ttl"')
    (tmp_path / "d.json").write_text('{"queues": [{"vhost": "/", "name": "q", "arguments": {"x-max-lenght": 1}}]}')
    (tmp_path / "c.yaml").write_text(f"definitions: {tmp_path}/d.json\nusers: [{{name: a, password: b, tags: [monitorng]}}]\n")
    checked = subprocess.run([binary(), "check-config", tmp_path / "c.yaml"], capture_output=True, text=True, check=True)
    assert 'did you mean "monitoring"' in checked.stderr and 'did you mean "x-max-length"' in checked.stderr


def test_names_cannot_steer_a_terminal(make_node):
    node, name = make_node("logging: {format: json}\n"), "a\u202e\u2028\u0085\u009b\x1bb"
    node.start()
    node.http = node.http.split('"')[0]
    node.channel().queue_declare(name)
    until(lambda: "u202e" in node.log())
    as_json = ctl(node, "--json", "list", "queues")
    assert json.loads(as_json)[0]["name"] == name
    for text in (node.log(), as_json, ctl(node, "list", "queues"), ctl(node, "queues", "show", name + "x")):
        assert not set(name[1:-1]) & set(text), text


def test_small_things_that_clients_ask_for(node, api):
    api.put("queues/%2F/q")
    assert api.get("queues?lengths_age=60&lengths_incr=5")[0]["messages_details"]["samples"][0]["sample"] == 0
    assert api.get("overview")["contexts"] == api.get("shovels") == []
    for check in ("is-in-service", "ready-to-serve-clients", "below-node-connection-limit"):
        assert api.get(f"health/checks/{check}") == {"status": "ok"}
    for path, prefix in (("per-object", "rabbitmq"), ("detailed?family=queue_coarse_metrics", "rabbitmq_detailed")):
        with urllib.request.urlopen(f"{node.http}/metrics/{path}") as answer:
            assert f'{prefix}_queue_messages_ready{{queue="q",vhost="/"}} 0' in answer.read().decode()


@pytest.mark.memory_limit(None, reason="the threshold of 2 GiB is above the default limit")
def test_delivery_mode_0_and_a_memory_mark_alone_are_accepted(make_node):
    node = make_node("memory: {stop_publishers_above: 2 GiB}\n").start()
    channel = node.channel()
    channel.queue_declare("q")
    channel.basic_publish("", "q", b"", pika.BasicProperties(delivery_mode=0))
    assert (get_one(channel, "q").properties.delivery_mode, node.ask("/api/overview")["mem_limit"]) == (0, 2 << 30)


def test_a_modulus_hash_exchange_gives_each_key_to_one_queue(node):
    channel, homes = node.channel(), {}
    channel.exchange_declare("shards", "x-modulus-hash")
    for queue in "abc":
        channel.queue_declare(queue)
        channel.queue_bind(queue, "shards", "ignored")
    for key in [str(number) for number in range(60)] * 2:
        channel.basic_publish("shards", key, b"", mandatory=True)
    for queue in "abc":
        while method := channel.basic_get(queue, auto_ack=True)[0]:
            homes.setdefault(method.routing_key, []).append(queue)
    assert len(homes) == 60 and {tuple(queues) for queues in homes.values()} == {(queue, queue) for queue in "abc"}
