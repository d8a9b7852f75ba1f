"""Mechanisms, clients from elsewhere, and wrong passwords: docs/operating/logins.md.

All clients are on loopback. A PROXY header makes the broker take them for clients at addresses that are reserved for documentation.
"""

import base64
import hashlib
import select
import time

import pytest
from pika import data, spec

from capacity.holders import hold, resumable
from operations.security.broker import PASSWORD, basic, bearer, user
from operations.security.faces import DONE, Amqp010, Amqp091, outcome, round_trip
from support.raw import decode_method
from support.waiting import until

SCRAM = ["SCRAM-SHA-512", "SCRAM-SHA-256", "SCRAM-SHA-1"]
ELSEWHERE = "192.0.2.1"


@pytest.fixture(scope="module")
def settings():
    return {"listeners": {"proxy_protocol": True}, "authentication": {"mechanisms": [*SCRAM, "PLAIN", "AMQPLAIN"]}, "users": [user("guest")]}


def attempt(broker, name, password=PASSWORD, source=ELSEWHERE, tls=True, mechanism="PLAIN"):
    """Sends a login over AMQP 0-9-1, whatever is offered, and does not wait for the answer."""
    raw = broker.greeted(broker.authority.context() if tls else None, source=source)
    table = []
    data.encode_table(table, {"LOGIN": name, "PASSWORD": password})
    raw.login(None, mechanism=mechanism, response=f"\0{name}\0{password}" if mechanism == "PLAIN" else b"".join(table)[4:])
    return raw


def is_in(raw):
    with raw:
        try:
            return isinstance(decode_method(raw.read_frame().payload), spec.Connection.Tune)
        except EOFError:
            return False


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_passwords_and_tokens_from_elsewhere_are_offered_and_taken_by_tls_only(broker, connect, issuer, tls):
    token = issuer.token()
    for mechanism, secret in (("PLAIN", PASSWORD), ("AMQPLAIN", PASSWORD), ("PLAIN", token)):
        raw = attempt(broker, "admin", secret, tls=tls, mechanism=mechanism)
        assert (mechanism in raw.offered, is_in(raw)) == (tls, tls)
    way = {"tls": tls, "source": ELSEWHERE}
    assert connect(Amqp010, broker, "admin", mechanism="SCRAM-SHA-1", **way).offered == SCRAM + ["PLAIN"] * tls
    for secret in (PASSWORD, token):
        assert outcome(connect, Amqp010, broker, "admin", secret, **way) == (DONE if tls else Amqp010.NO_LOGIN)


def test_a_forwarded_request_from_a_proxy_on_this_machine_logs_in_with_or_without_https(broker, issuer):
    for login in (basic("admin"), bearer(issuer.token(scope="fairlead.tag:monitoring"))):
        headers = {**login, "X-Forwarded-For": ELSEWHERE}
        assert broker.request("GET", "/api/whoami", headers=headers, tls=True)[0] == 200
        assert broker.request("GET", "/api/whoami", headers=headers)[0] == 200


def test_guest_stays_out_also_by_tls(broker, connect):
    assert not is_in(attempt(broker, "guest"))
    assert not is_in(attempt(broker, "guest", source="127.0.0.1"))
    assert outcome(connect, Amqp010, broker, "guest", tls=True, source=ELSEWHERE, mechanism="SCRAM-SHA-256") == Amqp010.NO_LOGIN


def test_the_two_switches_let_guest_in_without_tls(start):
    switches = {"plain_without_tls": True, "guest_from_anywhere": True}
    assert is_in(attempt(start(listeners={"proxy_protocol": True}, authentication=switches, users=[user("guest")]), "guest", tls=False))


def test_tls_on_the_plain_port_behind_a_proxy_counts_as_tls(start, connect):
    broker = start(listeners={"proxy_protocol": True}, tls={"on_plain_port": True})
    connect(Amqp010, broker, "admin", tls=True, port=broker.port, source=ELSEWHERE)
    assert broker.connection_of("admin")["peer_host"] == ELSEWHERE


@pytest.mark.parametrize("mechanism", SCRAM)
def test_scram_for_users_of_the_file_and_of_http(broker, connect, name, mechanism):
    broker.add_user(name)
    way = {"mechanism": mechanism, "source": ELSEWHERE}
    connect(Amqp010, broker, "admin", **way)
    round_trip(connect(Amqp010, broker, name, tls=True, **way), name)
    assert broker.connection_of(name)["auth_mechanism"] == mechanism
    assert outcome(connect, Amqp010, broker, name, "wrong", **way) == Amqp010.NO_LOGIN


def test_scram_accepts_a_replaced_password_during_its_overlap(broker, connect, name):
    broker.add_user(name)
    broker.admin("PUT", "users", name, password="new", previous_password_seconds=600)
    way = {"mechanism": "SCRAM-SHA-256", "source": ELSEWHERE}
    assert [outcome(connect, Amqp010, broker, name, password, **way) for password in (PASSWORD, "new")] == [DONE, DONE]
    broker.admin("PUT", "users", name, previous_password_seconds=0)
    assert outcome(connect, Amqp010, broker, name, PASSWORD, **way) == Amqp010.NO_LOGIN


def test_a_user_that_leaves_the_file_leaves_nothing_behind(start):
    broker = start()
    broker.add_user("svc", tags="administrator")
    users = broker.settings["users"]
    broker.settings["users"] = [*users, user("svc", password="another")]
    broker.reload()
    broker.logged("stored user or permissions replaced by the configuration")
    broker.settings["users"] = users
    broker.reload()
    until(lambda: [it["name"] for it in broker.admin("GET", "users")] == ["admin"], "the reload")
    assert broker.request("GET", "/api/whoami", headers=basic("svc"))[0] == 401
    broker.admin("PUT", "users", "svc", password=PASSWORD, tags="")
    assert broker.admin("GET", "users", "svc", "permissions") == []


def test_a_replaced_user_does_not_return_without_the_list(start):
    broker = start()
    broker.add_user("svc")
    broker.settings["users"].append(user("svc"))
    broker.reload()
    broker.logged("stored user or permissions replaced by the configuration")
    broker.add_user("root", tags="administrator")
    broker.restart_without_users()
    assert [it["name"] for it in broker.request("GET", "/api/users", headers=basic("root"))[1]] == ["root"]


def hash_of(password):
    return base64.b64encode(b"salt" + hashlib.sha256(b"salt" + password.encode()).digest()).decode()


@pytest.mark.parametrize(
    ("change", "password"),
    [({"tags": "administrator,impersonator"}, "guest"), ({"password_hash": hash_of("guest")}, "guest"), ({"password": "own"}, "own")],
)
def test_a_list_of_users_removes_a_changed_guest_unless_it_has_another_password(start, change, password):
    broker = start()
    users = broker.restart_without_users()
    assert broker.request("PUT", "/api/users/guest", change, basic("guest", "guest"))[0] == 204
    assert broker.request("GET", "/api/whoami", headers=basic("guest", password))[0] == 200
    broker.settings["users"] = users
    broker.reload()
    until(lambda: broker.request("GET", "/api/whoami", headers=basic("admin"))[0] == 200, "the list of users")
    assert [it["name"] for it in broker.admin("GET", "users")] == (["admin"] if password == "guest" else ["admin", "guest"])


def test_guest_stays_until_the_restart_that_imports_the_definitions(start, tmp_path):
    broker = start()
    broker.restart_without_users()
    (file := tmp_path / "definitions.json").write_text("{}")
    broker.settings["definitions"] = file
    broker.reload()
    broker.logged("configuration reloaded")
    assert broker.request("GET", "/api/whoami", headers=basic("guest", "guest"))[0] == 200


@pytest.mark.parametrize("face", [Amqp091, Amqp010])
def test_enabling_authentication_closes_the_connections_that_had_none(start, connect, face):
    broker = start(authentication={"required": False})
    clients = [connect(face, broker, name, "unchecked") for name in ("anybody", "admin")]
    broker.settings["authentication"] = {"required": True}
    broker.reload()
    assert [client.await_close() for client in clients] == [face.CLOSED] * 2
    round_trip(connect(face, broker, "admin"), "orders")


@pytest.mark.parametrize("withdrawn", ["users/guest", "permissions/%2F/guest"])
def test_a_detached_session_ends_with_its_access(start, connect, withdrawn):
    broker = start()
    broker.admin("PUT", "users", "guest", password="guest", tags="")
    broker.permit("guest")
    owner = connect(Amqp091, broker, "admin")
    owner.declare_queue("orders")
    owner.publish("", "orders")
    hold(broker, resumable, "orders", 1)
    broker.logged("session detached; keeping it for resumption")
    assert broker.request("DELETE", f"/api/{withdrawn}", headers=basic("admin"))[0] < 300
    broker.logged("session ended: its user has lost access")
    assert until(lambda: owner.get("orders"), "the return of the message") == b"body"


def test_mechanisms_that_must_be_listed(start, connect):
    broker = start(users=[user("guest", permissions=[{"read": ".*"}])])
    broker.add_user("ann")
    mechanisms = ["SCRAM-SHA-512", "ANONYMOUS"]
    for mechanism in mechanisms:
        assert outcome(connect, Amqp010, broker, "ann", mechanism=mechanism) == Amqp010.NO_LOGIN
    broker.kill()
    broker.settings["authentication"] = {"mechanisms": mechanisms}
    broker.configure(broker.as_yaml())
    broker.start()
    connect(Amqp010, broker, "ann", mechanism="SCRAM-SHA-512").declare_queue("orders")
    assert outcome(connect(Amqp010, broker, "ann", mechanism="ANONYMOUS").declare_queue, "orders") == Amqp010.FORBIDDEN


@pytest.mark.parametrize(
    ("guesser", "other"), [("192.0.2.7", "192.0.2.8"), ("2001:db8:0:1::{}", "2001:db8:0:2::1")], ids=["IPv4", "IPv6_network"]
)
def test_guessing_is_slowed_and_locks_out_nobody(broker, name, guesser, other):
    broker.add_user(name)
    began = time.monotonic()
    for number in range(7):
        assert not is_in(attempt(broker, name, f"wrong {number}", guesser.format(number)))
    assert is_in(attempt(broker, name, source=other))
    assert is_in(attempt(broker, name, source=guesser.format(9)))
    # Three attempts after the five free ones, the right one among them.
    assert time.monotonic() - began > 1.9


# The others must log in before the delays end. src/core/engine/tests/access.rs has this on a simulated clock.
@pytest.mark.long
def test_many_guesses_at_once_are_refused_unchecked_while_others_come_in(start):
    broker = start(listeners={"proxy_protocol": True}, authentication={"plain_without_tls": True}, users=[user("ann")])
    guesses = [broker.greeted(source=ELSEWHERE) for _ in range(18)]
    for number, raw in enumerate(guesses):
        raw.login(None, "ann", f"wrong {number}")
    broker.logged("login refused: too many wrong passwords", audit="refusal")
    assert is_in(attempt(broker, "admin")) and is_in(attempt(broker, "ann", source="192.0.2.2"))
    answered = select.select([raw.sock for raw in guesses], [], [], 0)[0]
    assert len(answered) < len(guesses), "the others have waited for the guesses"
    for raw in guesses:
        raw.close()


def test_guessing_by_scram_is_slowed_too(broker, connect, name):
    broker.add_user(name)
    began = time.monotonic()
    for number in range(8):
        assert outcome(connect, Amqp010, broker, name, f"wrong {number}", mechanism="SCRAM-SHA-1", source=ELSEWHERE) == Amqp010.NO_LOGIN
    assert time.monotonic() - began > 1.9


def test_guessing_over_http_gets_429_and_leaves_who_was_in(broker, name):
    def status(*login):
        return broker.request("GET", "/api/whoami", headers=basic(*login), tls=True)[0]

    broker.add_user(name)
    assert status(name) == 200
    statuses = [status(name, f"wrong {number}") for number in range(12)]
    assert statuses[:5] == [401] * 5 and set(statuses) == {401, 429}
    assert status(name) == status("admin") == 200
