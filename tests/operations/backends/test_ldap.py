"""Logins and groups from a real OpenLDAP server, which accepts passwords only over TLS."""

import json
import socket
import time
from contextlib import closing

import pika
import pytest

from cluster.members import free_address
from operations.backends.services import BASE, PEOPLE, Directory, is_refused, login
from operations.drop_in.server import Server
from support.certificates import Authority
from support.session import Session
from support.waiting import TIMEOUT, pump_until, until

pytestmark = pytest.mark.extended

PATTERN = {"user_dn": f"uid={{username}},{PEOPLE}"}
SEARCH = {"user_base": PEOPLE, "bind_dn": f"cn=broker,{BASE}", "bind_password": "secret"}
GROUPS = {f"CN=Shop, {BASE}": ["configure:*/shop.*", "read:*/shop.*"], f"cn=operators,{BASE}": "tag:monitoring", f"cn=gone,{BASE}": "read:*/*"}


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def directory(tmp_path, authority):
    with closing(Directory(tmp_path, authority.server())) as directory:
        yield directory.start()


@pytest.fixture
def start(make_node, directory, authority):
    def start(lookup=PATTERN, cache="1 s", recheck=True, **more):
        ldap = {"urls": [f"ldaps://{directory.tls}"], "authorities": str(authority.file), "groups": GROUPS, "scopes": ["configure:*/{username}.*"]}
        backends = {"order": ["ldap", "internal"], "cache": cache, "recheck": recheck, "ldap": ldap | lookup | more}
        return make_node(json.dumps({"auth_backends": backends})).start()

    return start


def may_declare(node, user, queue):
    try:
        node.connect(**login(user)).channel().queue_declare(queue)
    except pika.exceptions.ChannelClosedByBroker:
        return False
    return True


@pytest.mark.parametrize("lookup", [PATTERN, SEARCH], ids=["pattern", "search"])
def test_groups_give_permissions_and_names_stay_text(start, lookup):
    node = start(lookup)
    assert [may_declare(node, user, "shop.orders") for user in ["ann", "x,y", "bob", "a*"]] == [True, True, False, False]
    assert may_declare(node, "a*", "a*.mine") and not may_declare(node, "a*", "ann.hers")
    assert Session(node, "ann", "secret").get("whoami")["tags"] == ["monitoring"]
    for user, password in [("ann", "wrong"), ("ann", ""), ("an*", "secret"), ("*", "secret"), ("x)(uid=ann", "secret"), ("{dn}", "secret")]:
        assert is_refused(node, user, password), user
    assert is_refused(node, "ann ")
    assert not is_refused(node, "guest", "guest") and "unavailable" not in node.log()
    assert node.log().count(f"cn=gone,{BASE}") == 1


def test_the_scope_of_one_name_never_has_the_queues_of_another(start):
    node = start(scopes=["configure:*/{username}.*", "configure:*/{username}:*"])
    assert [may_declare(node, "ann.lee", queue) for queue in ("ann.lee.jobs", "ann.lee:jobs")] == [False, True]
    assert "contain its separator" in node.log()
    with pytest.raises(AssertionError, match="expected a separator"):
        start(scopes=["read:*/{username}*"])


def test_all_spellings_of_a_name_share_its_limits(start):
    node = start()
    node.put("/api/users/Ann", {})
    node.put("/api/user-limits/Ann/max-connections", {"value": 1})
    first = node.connect(**login("ann"))
    for spelling in ("ANN", "\uff41nn"):
        with pytest.raises(pika.exceptions.AMQPConnectionError, match="limit"):
            node.connect(**login(spelling))
    first.close()
    until(lambda: not is_refused(node, "ANN"), "the end of the first connection")


def stomp_login(node, host, password):
    """The connection, if the login from this address succeeds."""
    client = socket.create_connection(("127.0.0.1", node.port), TIMEOUT, source_address=(f"127.0.0.{host}", 0))
    client.sendall(f"CONNECT\naccept-version:1.2\nhost:/\nlogin:ann\npasscode:{password}\n\n\0".encode())
    return client if client.recv(999).startswith(b"CONNECTED") else client.close()


@pytest.mark.parametrize("lookup", [PATTERN, SEARCH], ids=["pattern", "search"])
def test_a_password_change_under_20_connections_locks_no_account(start, directory, lookup):
    node = start(lookup, cache="4 s")
    workers = [stomp_login(node, 10 + number % 6, "secret") for number in range(20)]
    directory.set_password("ann", "changed")
    for worker in workers:
        with worker:
            assert worker.recv(999).startswith(b"ERROR")
    assert not any(stomp_login(node, 10 + number, "secret") for number in range(6))
    assert not is_refused(node, "ann", "changed")


def test_a_lockout_by_another_client_closes_no_connection(start, directory):
    node = start(SEARCH)
    channel, other = node.connect(**login("ann")).channel(), node.connect(**login("bob"))
    assert not any(stomp_login(node, 10 + number, "wrong") for number in range(5)) and directory.is_locked("ann")
    until(lambda: is_refused(node, "ann"), "the end of the cache time")
    directory.set_password("bob", "changed")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="no longer accepts"):
        pump_until(other, lambda: False, "a round after the lockout")
    channel.queue_declare("shop.orders")


def test_an_open_connection_does_not_keep_an_expired_password_valid(start, directory):
    directory.set_password("ann", "secret")
    node = start(SEARCH)
    with node.connect(**login("ann")):
        directory.modify(f"cn=policy,{BASE}", "pwdMaxAge", 1)
        until(lambda: is_refused(node, "ann"), "the refusal of a new login")


@pytest.mark.parametrize(
    ("attribute", "seconds", "has_failure"), [("pwdAccountLockedTime", 0, False), ("pwdAccountLockedTime", 0, True), ("pwdStartTime", 9999, True)]
)
def test_a_lock_by_an_administrator_closes_the_connection(start, directory, attribute, seconds, has_failure):
    node = start(SEARCH)
    connection = node.connect(**login("ann"))
    if has_failure:
        assert is_refused(node, "ann", "mistyped")
        failed_at = int(time.time())
        until(lambda: time.time() > failed_at + 1, "a time that differs from that of the failure")
    directory.modify(f"uid=ann,{PEOPLE}", attribute, time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + seconds)))
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="no longer accepts"):
        pump_until(connection, lambda: False, "the end of the connection")


def test_leaving_a_group_ends_its_access_without_recheck(start, directory):
    channel = start(recheck=False).connect(**login("ann")).channel()
    channel.basic_consume(channel.queue_declare("shop.orders").method.queue, print)
    directory.modify(f"cn=shop,{BASE}", "member", f"uid=bob,{PEOPLE}")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="read access"):
        pump_until(channel.connection, lambda: False, "the end of the connection")


def test_groups_are_refused_if_no_dn_is_known(make_node):
    ldap = {"urls": ["ldap://127.0.0.1:1"], "user_dn": "{username}@corp.example", "groups": GROUPS}
    node = make_node(json.dumps({"auth_backends": {"order": ["ldap"], "ldap": ldap}}))
    node.spawn()
    assert node.ended() == 2 and "no group could match" in node.log()


def test_the_password_for_searches_may_be_in_a_file(start, tmp_path):
    (file := tmp_path / "password").write_bytes(b"secret\r\n")
    assert may_declare(start(SEARCH | {"bind_password": "", "bind_password_file": str(file)}), "ann", "shop.orders")


def test_start_tls_and_the_next_server(start, directory):
    assert may_declare(start(urls=[f"ldap://{free_address()}", f"ldap://{directory.plain}"], start_tls=True), "ann", "shop.orders")


def test_a_server_with_another_certificate_gets_no_password(start, tmp_path):
    node = start(authorities=str(Authority(tmp_path, "other").file))
    assert is_refused(node, "ann")
    until(lambda: "certificate" in node.log(), "the cause in the log")


def test_an_outage_keeps_a_consumer_and_leaving_the_group_ends_it(start, directory):
    node = start()
    channel = node.connect(**login("ann")).channel()
    channel.basic_consume(channel.queue_declare("shop.orders").method.queue, print)
    directory.close()
    until(lambda: is_refused(node, "ann"), "the end of the cache time")
    assert channel.queue_declare("shop.orders").method.consumer_count == 1 and not is_refused(node, "guest", "guest")
    directory.groups["shop"].remove("ann")
    directory.start()
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="read access"):
        pump_until(channel.connection, lambda: False, "the end of the connection")


def test_rabbitmqs_keys_configure_the_directory(make_node, directory, authority):
    settings = {
        "servers.1": "127.0.0.1",
        "port": directory.tls.split(":")[1],
        "use_ssl": "true",
        "ssl_options.cacertfile": authority.file,
        "dn_lookup_attribute": "host",
        "user_dn_pattern": "${username}@corp.example",
        "dn_lookup_base": PEOPLE,
        "dn_lookup_bind.user_dn": SEARCH["bind_dn"],
        "dn_lookup_bind.password": "secret",
    }
    server = make_node("auth_backends.1 = ldap\n" + "".join(f"auth_ldap.{key} = {value}\n" for key, value in settings.items()), kind=Server).start()
    assert may_declare(server, "bob", "anything") and is_refused(server, "guest", "guest") and is_refused(server, "bob@corp.example")
