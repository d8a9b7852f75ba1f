"""Who has access to the stand-in after its files or its users have changed."""

import json

import pytest

from operations.backends.services import is_refused
from operations.drop_in.server import Server
from operations.drop_in.test_protocols import LOOPBACK, PLUGINS, mqtt_reason, ports

ANONYMOUS = "authentication: {mechanisms: [PLAIN, ANONYMOUS]}"
NO_LOGIN = {"user": None, "password": None}


def with_own_file(server, text):
    (file := server.folder / "own.yaml").write_text(text)
    server.environment["FAIRLEAD_CONFIG"] = str(file)
    return server


def add_definitions(server, conf="", **definitions):
    (file := server.folder / "definitions.json").write_text(json.dumps(definitions))
    with (server.folder / "rabbitmq.conf").open("a") as lines:
        lines.write(f"\nload_definitions = {file}\n{conf}")
    return server


def permission(user, pattern):
    return {"user": user, "vhost": "/", "configure": pattern, "write": pattern, "read": pattern}


def test_anonymous_clients_are_refused_once_guest_is_deleted(make_node):
    server = with_own_file(make_node(LOOPBACK, PLUGINS, kind=Server), ANONYMOUS).start()
    assert mqtt_reason(ports(server)["mqtt"], **NO_LOGIN) == 0
    server.ctl("delete_user", "guest")
    assert mqtt_reason(ports(server)["mqtt"], **NO_LOGIN) == 0x86


def test_another_user_for_anonymous_clients_is_refused(make_node):
    assert "anonymous_login_user" in with_own_file(make_node("anonymous_login_user = sensor", kind=Server), ANONYMOUS).refusal()


@pytest.mark.parametrize("has_run", [False, True])
def test_a_list_of_users_removes_guest(make_node, has_run):
    server = make_node(kind=Server)
    if has_run:
        server.start().ctl("add_user", "ann", "secret")
        server.kill()
    assert with_own_file(server, "users: []").start().ctl("list_users").split() == (["ann", "[]"] if has_run else [])


@pytest.mark.parametrize("beside", ["definitions", "a default user"])
def test_a_list_of_users_removes_guest_beside_other_users(make_node, beside):
    server = make_node(kind=Server).start()
    server.ctl("add_vhost", "stored")
    server.kill()
    if beside == "definitions":
        add_definitions(server, queues=[])
    else:
        server.environment["RABBITMQ_DEFAULT_USER"] = "app"
    assert is_refused(with_own_file(server, "users: []").start(), "guest", "guest")


def test_the_default_user_may_be_given_without_the_prefix(make_node):
    server = make_node(kind=Server)
    server.environment |= {"DEFAULT_USER": "app", "DEFAULT_PASS": "secret"}
    assert is_refused(server.start(), "guest", "guest") and not is_refused(server, "app")


def test_definitions_that_are_added_later_overwrite_the_default_user(make_node):
    server = make_node(kind=Server).start()
    server.ctl("add_vhost", "stored")
    server.kill()
    add_definitions(server, users=[{"name": "guest", "password": "secret", "tags": ""}], permissions=[permission("guest", "^public")]).start()
    assert is_refused(server, "guest", "guest") and server.ctl("list_users").split() == ["guest", "[]"]
    assert server.ctl("list_permissions").split() == ["guest", *3 * ["^public"]]


@pytest.mark.parametrize("skips", [False, True])
def test_a_deleted_user_returns_unless_unchanged_definitions_are_skipped(make_node, skips):
    conf = f"definitions.skip_if_unchanged = {str(skips).lower()}"
    server = add_definitions(make_node(kind=Server), conf, users=[{"name": "ann", "password": "secret", "tags": ""}]).start()
    server.ctl("delete_user", "ann")
    server.kill()
    assert ("ann" in server.start().ctl("list_users")) != skips


def test_the_last_of_two_permissions_counts_at_every_start(make_node):
    users, permissions = [{"name": "ann", "password": "secret", "tags": ""}], [permission("ann", ".*"), permission("ann", "^ann")]
    server = add_definitions(make_node(kind=Server), users=users, permissions=permissions)
    for _ in range(2):
        assert server.start().ctl("list_permissions").split() == ["ann", *3 * ["^ann"]]
        server.ctl("add_vhost", "stored")
        server.kill()


def test_default_permissions_that_rabbitmq_would_swap_are_refused(make_node):
    assert "default_permissions.write: RabbitMQ swaps" in make_node("default_permissions.write = ^$", kind=Server).refusal()
