"""Who has access to the stand-in after its files or its users have changed."""

import json

import pika
import pytest

from operations.backends.services import is_refused
from operations.drop_in.server import Server
from operations.drop_in.settings import LOOPBACK, PLUGINS, mqtt_reason, ports, tls_keys, tls_port
from support.certificates import Authority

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
def test_a_deleted_user_never_returns_and_a_queue_does_unless_unchanged_definitions_are_skipped(make_node, skips):
    conf = f"definitions.skip_if_unchanged = {str(skips).lower()}"
    users, queues = [{"name": "ann", "password": "secret", "tags": ""}], [{"name": "orders", "vhost": "/", "durable": True}]
    server = add_definitions(make_node(kind=Server), conf, users=users, queues=queues).start()
    server.ctl("delete_user", "ann")
    server.ctl("delete_queue", "orders")
    server.kill()
    assert "ann" not in server.start().ctl("list_users")
    assert ("orders" in server.ctl("list_queues")) != skips


def test_the_last_of_two_permissions_counts_at_every_start(make_node):
    users, permissions = [{"name": "ann", "password": "secret", "tags": ""}], [permission("ann", ".*"), permission("ann", "^ann")]
    server = add_definitions(make_node(kind=Server), users=users, permissions=permissions)
    for _ in range(2):
        assert server.start().ctl("list_permissions").split() == ["ann", *3 * ["^ann"]]
        server.ctl("add_vhost", "stored")
        server.kill()


def test_default_permissions_that_rabbitmq_would_swap_are_refused(make_node):
    assert "default_permissions.write: RabbitMQ swaps" in make_node("default_permissions.write = ^$", kind=Server).refusal()


# Subjects as RFC 4514 writes them, with the names that `subject` and RabbitMQ 4.2.5 give them.
SUBJECTS = {
    "1.2.840.113549.1.9.1=a@b,CN=ann": ("emailAddress=a@b,CN=ann", "EMAILADDRESS=a@b,CN=ann"),
    "2.5.4.5=1,2.5.4.12=t,2.5.4.42=g": ("serialNumber=1,title=t,GN=g", "SERIALNUMBER=1,TITLE=t,GIVENNAME=g"),
    "2.5.4.9=s,2.5.4.17=1,2.5.4.43=i": ("street=s,postalCode=1,2.5.4.43=#0C0169", "2.5.4.9=s,2.5.4.17=1,INITIALS=i"),
    "CN=a+OU=b": ("OU=b+CN=a", "CN=a+OU=b"),
    "CN=jörg~": ("CN=jörg~", r"CN=j\C3\B6rg\7E"),
    r"CN=j\\C3\\B6rg\\7E": (r"CN=j\\C3\\B6rg\\7E", r"CN=j\\C3\\B6rg\\7E"),
}


@pytest.mark.parametrize("as_rabbitmq", [False, True])
def test_a_subject_names_its_user_in_either_spelling(make_node, tmp_path, as_rabbitmq):
    authority, names = Authority(tmp_path), [name for both in SUBJECTS.values() for name in both]
    server = make_node(tls_keys(authority.server(), authority.file) + "auth_mechanisms.1 = EXTERNAL", kind=Server)
    add_definitions(server, users=[{"name": name, "password_hash": ""} for name in names], permissions=[permission(name, ".*") for name in names])
    with_own_file(server, "tls: {user_from: rabbitmq_subject}" * as_rabbitmq).start()
    server.port = tls_port(server)
    for subject, both in SUBJECTS.items():
        tls = pika.SSLOptions(authority.context(authority.issue(subject)), "localhost")
        channel = server.connect(ssl_options=tls, credentials=pika.credentials.ExternalCredentials()).channel()
        channel.confirm_delivery()
        # The broker refuses a user_id that is not the connection's user.
        channel.basic_publish("", "nowhere", b"", pika.BasicProperties(user_id=both[as_rabbitmq]))
