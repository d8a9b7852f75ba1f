"""Definitions files as people have them, and what a startup does with a file that has changed."""

import base64
import hashlib
import json
import signal
import subprocess

import pytest

from operations.management import company
from operations.management.definitions import lifted, set_tags_and_limits, tags_and_limits
from support.client import Client
from support.node import binary
from support.steps import get_one

ALL = {"vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}


def logs_in(node, login):
    return Client(node, login).request("GET", "whoami")[0] == 200


def policy(name, definition, **fields):
    return {"vhost": "/", "name": name, "pattern": "", "definition": definition, **fields}


@pytest.fixture
def restart_with(make_node, tmp_path):
    """Writes a definitions file with the administrator `guest`, and starts or restarts one broker with it."""
    file = tmp_path / "definitions.json"
    node = make_node(f"definitions: {file}\n")

    def restart_with(users=(), permissions=(), **sections):
        guest = {"name": "guest", "password": "guest", "tags": ["administrator"]}
        file.write_text(json.dumps({"users": [guest, *users], "permissions": [ALL | {"user": "guest"}, *permissions], **sections}))
        if node.process:
            node.terminate()
        return node.start()

    return restart_with


@pytest.mark.parametrize("definition", [{"queue-mode": "lazy"}, {"ha-mode": "all"}, {"shards-per-node": 2}, {}])
def test_a_policy_without_an_effect_still_hides_lower_ones(node, api, definition):
    low, high = policy("all", {"max-length": 0}), policy("keep", definition, pattern="^keep", priority=9)
    operators = [{"vhost": "/", "component": "operator_policy", "name": one["name"], "value": one} for one in (low, high)]
    api.post("definitions", queues=[{"vhost": "/", "name": "keep"}], policies=[low, high], parameters=operators)
    node.restart(signal.SIGKILL)
    node.channel().basic_publish("", "keep", b"kept")
    assert get_one(node.channel(), "keep").body == b"kept"


def test_definitions_are_durable_by_default_and_put_is_not(node, api):
    queues = [{"vhost": "/", "name": "jobs"}, {"vhost": "/", "name": "safe", "arguments": {"x-queue-type": "quorum"}}]
    api.post("definitions", queues=queues, exchanges=[{"vhost": "/", "name": "events"}])
    api.put("queues/%2F/passing")
    node.restart(signal.SIGKILL)
    assert [queue["name"] for queue in api.get("queues")] == ["jobs", "safe"]
    assert api.get("exchanges/%2F/events")["durable"]


WITHDRAWALS = {
    "empty hash": {"password_hash": ""},
    "empty password": {"password": ""},
    "sha512": company.user("new", "sha512"),
    "md5": company.user("new", "md5"),
}


@pytest.mark.parametrize("way", ["put", "import"])
@pytest.mark.parametrize("fields", WITHDRAWALS.values(), ids=WITHDRAWALS)
def test_a_replaced_password_does_not_log_in(node, api, way, fields):
    api.add_user("ann")
    assert logs_in(node, "ann:secret")
    if way == "put":
        api.put("users/ann", **fields)
    else:
        assert api.post("definitions", users=[fields | {"name": "ann"}])["changed"] == ["user 'ann'"]
    for _ in range(2):
        assert [logs_in(node, f"ann:{password}") for password in ("secret", "", "new")] == [False, False, "name" in fields]
        node.restart(signal.SIGKILL)


def test_an_unusable_hash_removes_the_password(node, api):
    api.add_user("ann")
    imported = api.post("definitions", users=[{"name": "ann", "password_hash": "$2a$x", "hashing_algorithm": "rabbit_password_hashing_bcrypt"}])
    assert "the user now has no password" in imported["left_out"][0] and not logs_in(node, "ann:secret")


def test_our_own_exports_keep_the_passwords_that_they_lack(node, api):
    api.add_user("ann")
    export = api.get("definitions")
    assert all("password_hash" not in user for user in export["users"])
    api.post("definitions", **export)
    api.post("definitions", product_name="Fairlead", users=[{"name": "ann", "password_hash": ""}])
    assert logs_in(node, "ann:secret")


def test_a_user_who_has_left_the_configuration_is_neither_listed_nor_exported(make_node):
    guest = "{name: guest, password: guest, tags: [administrator]}"
    api = Client(node := make_node(f"users: [{guest}, {{name: ann, password: secret}}]\n").start())
    api.put("permissions/%2F/ann", configure="^ann", write="^ann", read="^ann")
    api.put("topic-permissions/%2F/ann", exchange="amq.topic", write="^ann", read="^ann")
    api.put("user-limits/ann/max-connections", value=1)
    for users in (guest, f"{guest}, {{name: ann, password: secret}}"):
        node.configure(f"users: [{users}]\n")
        node.restart(signal.SIGTERM)
        api = Client(node)
        for path in ("permissions", "topic-permissions", "user-limits"):
            assert any(it["user"] == "ann" for it in api.get(path)) == ("ann" in users), path
        api.post("definitions", **api.get("definitions"))


def test_a_start_applies_what_the_file_has_changed_and_nothing_else(restart_with):
    def file(password, tags, read, length):
        users = [{"name": "ann", "password": password, "tags": "management"}, {"name": "bob", "password": "file", "tags": tags}]
        return {"users": users, "permissions": [ALL | {"user": "ann", "read": read}], "policies": [policy("p", {"max-length": length})]}

    node = restart_with(**file("leaked", "management", ".*", 1))
    restart_with(**file("leaked", "management", ".*", 1))
    assert "differs" not in node.log()
    Client(node).put("users/bob", password="http")
    restart_with(**file("fresh", "monitoring", "^own", 2))
    api = Client(node)
    assert [logs_in(node, login) for login in ("ann:leaked", "ann:fresh", "bob:file", "bob:http")] == [False, True, False, True]
    assert (api.get("users/bob")["tags"], api.get("permissions/%2F/ann")["read"]) == (["monitoring"], "^own")
    assert api.get("policies/%2F/p")["definition"] == {"max-length": 2}


def test_empty_tags_and_limits_of_minus_one_apply_once(restart_with):
    set_tags_and_limits(restart_with(**lifted(False)))
    node = restart_with(**lifted(True))
    assert tags_and_limits(node) == ([], 0)
    set_tags_and_limits(node)
    assert tags_and_limits(restart_with(**lifted(True))) == (["administrator"], 3)


@pytest.mark.parametrize("changed", [False, True])
@pytest.mark.parametrize("client", ["replaces the exchange", "fills the virtual host"])
def test_clients_cannot_keep_the_broker_from_starting(restart_with, client, changed):
    file = {
        "exchanges": [{"vhost": "/", "name": "orders", "type": "topic"}],
        "queues": [{"vhost": "/", "name": "eu"}],
        "bindings": [{"vhost": "/", "source": "orders", "destination": "eu", "routing_key": "eu.#"}],
    }
    node = restart_with(**file)
    channel = node.channel()
    if client == "replaces the exchange":
        channel.exchange_delete("orders")
        channel.exchange_declare("orders", "x-consistent-hash", durable=True)
    else:
        Client(node).put("vhost-limits/%2F/max-queues", value=1)
        channel.queue_delete("eu")
        channel.queue_declare("other", durable=True)
    restart_with(**file, policies=[policy("new", {"max-length": 1})] * changed)
    assert "a part of the definitions was not applied" in node.log()
    assert len(Client(node).get("policies")) == changed


def test_users_as_rabbitmqs_operator_and_ansible_send_them(node, api):
    sha512 = {"hashing_algorithm": "rabbit_password_hashing_sha512", "tags": "management"}
    users = {"a": company.user("a", "sha512"), "b": sha512 | {"password_hash": ""}, "c": {"password": ""}, "d": sha512 | {"password": "d"}}
    for name, fields in users.items():
        assert api.request("PUT", f"users/{name}", fields)[0] == 201
    old = base64.encodebytes(b"salt" + hashlib.md5(b"salte").digest()).decode()
    api.post("definitions", users=[{"name": "e", "password_hash": old, "administrator": True}])
    assert [logs_in(node, f"{name}:{name}") for name in "abcde"] == [True, False, False, True, True]
    assert api.get("users/a") == users["a"] | {"previous_password_expires_at": 0, "source": "api"}
    assert (api.get("users/b")["password_hash"], api.get("users/e")["tags"]) == ("", ["administrator"])


def test_what_rabbitmq_imports_is_taken_or_listed(node, api):
    def queue(name, **fields):
        return {"vhost": "/", "name": name, **fields}

    policies = [policy("limit", {"delivery-limit": -1}), policy("key", {"dead-letter-routing-key": "k", "queue-version": 2})]
    imported = api.post(
        "definitions",
        policies=policies,
        queues=[queue("q", arguments={"x-queue-type": "undefined"}), queue("q", durable=False), queue("amq.mine"), queue("private", exclusive=True)],
        exchanges=[queue("amq.other"), queue("ring", type="x-consistent-hash")],
        bindings=[{"vhost": "/", "source": "ring", "destination": to, "routing_key": key} for to, key in (("q", "5000"), ("private", "1"))],
        users=[company.user("ann")],
        permissions=[ALL | {"user": "ann", "configure": r"^\Qa.b\E$", "read": "|".join(f"queue-{number}" for number in range(300))}],
        plugin=[{"name": 7}],
    )
    assert imported["differing"] == ["queue 'q' in virtual host '/'"] and api.get("queues/%2F/q")["durable"]
    assert [line.split()[0] for line in imported["left_out"]] == ["exchange", "queue", "exclusive", "binding", "binding", "plugin"]
    assert [api.get(f"policies/%2F/{one['name']}")["definition"] for one in policies] == [one["definition"] for one in policies]
    assert [Client(node, "ann:ann").request("PUT", f"queues/%2F/{name}")[0] for name in ("a.b", "axb")] == [201, 403]


def test_a_policy_keeps_harmless_keys_and_refuses_misspelt_ones(api):
    definition = {"max-length": 5, "queue-mode": "lazy", "dead-letter-strategy": "at-most-once"}
    api.put("policies/%2F/p", pattern="", definition=definition)
    assert api.get("policies/%2F/p")["definition"] == definition
    for wrong in ({"queue-mod": "lazy"}, {"dead-letter-strategy": "at-least-one"}, {"shards-per-node": 2}):
        assert next(iter(wrong)) in api.refused(400, "PUT", "policies/%2F/p", pattern="", definition=wrong)


def test_a_virtual_host_keeps_its_protection_and_its_default_queue_type(node, api):
    api.put("vhosts/shop")
    api.put("queues/shop/older", durable=True)
    file = {
        "vhosts": [{"name": "shop", "metadata": {"protected_from_deletion": True, "default_queue_type": "quorum"}}],
        "queues": [{"vhost": "shop", "name": "new"}],
    }
    api.post("definitions", **file)
    assert api.post("definitions", **file)["unchanged"] == 2
    export = api.get("definitions")
    node.restart(signal.SIGKILL)
    assert "protected" in api.refused(412, "DELETE", "vhosts/shop")
    api.delete("vhosts/shop/deletion/protection")
    api.delete("vhosts/shop")
    api.post("definitions", **export)
    assert {queue["name"]: queue["type"] for queue in api.get("queues/shop")} == {"older": "classic", "new": "quorum"}
    assert "stream" in api.refused(400, "PUT", "vhosts/shop", default_queue_type="stream")


def test_an_export_leaves_out_arguments_that_are_not_in_force(node, api):
    def add(*words):
        subprocess.run([binary(), "config", "--broker", f"guest/guest@127.0.0.1:{node.port}", "add", *words, "--durable"], check=True)

    add("queue", "old", "--argument", "x-dead-letter-exchange=amq.fanout", "--argument", "x-message-ttl=1", "--argument", "team=a")
    add("exchange", "direct", "old", "--argument", "alternate-exchange=amq.fanout")
    arguments = {"x-dead-letter-exchange": "amq.fanout", "x-message-ttl": 1}
    api.put("queues/%2F/proper", arguments=arguments)
    export = api.get("definitions")
    assert [one["arguments"] for one in export["queues"] + export["exchanges"]] == [{"team": "a"}, arguments, {}]
