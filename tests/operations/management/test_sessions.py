"""docs/reference/sessions-api.md on a single broker. Expiry is tested on a simulated clock in src/admin/management/sessions."""

import base64
import hashlib
import json
import signal
import time
from urllib.parse import quote

import pytest

from support.client import Client
from support.node import Nodes
from support.session import PREFIXED, Session, fetch
from support.waiting import until

GUEST = {"username": "guest", "password": "guest"}


@pytest.fixture(scope="module")
def node(tmp_path_factory, configuration):
    with Nodes(tmp_path_factory.mktemp("sessions")) as nodes:
        yield nodes.make(configuration + "management: {trust_loopback: false}").start()


def rights(client):
    return {name for name, granted in client.get("session")["rights"].items() if granted}


def test_a_request_needs_both_secrets(node, api):
    session, other = Session(node), Session(node)
    assert session.get("whoami")["name"] == "guest"
    assert session.get("session")["expires_at"] / 1000 == pytest.approx(time.time() + 8 * 3600, abs=600)
    damaged = {"Cookie": session.cookie["Cookie"][:-1]}
    for given in ({}, session.cookie, session.secret, other.cookie | session.secret, damaged | session.secret):
        status, headers, _ = fetch(node, "GET", "/api/queues", PREFIXED | given)
        assert (status, headers["WWW-Authenticate"]) == (401, None), given
    assert fetch(node, "GET", "/api/queues")[1]["WWW-Authenticate"]
    assert api.request("GET", "whoami", headers=damaged)[0] == 200
    assert Client(node, None).request("GET", "session", headers=session.cookie)[1]["user"] is None
    assert not any(secret[-40:] in node.log() for secret in (session.cookie | session.secret).values())


def test_other_cookies_and_a_proxys_login_are_ignored(node):
    session, other = Session(node), Session(node)
    headers = {"Cookie": f"drink=café; {other.cookie['Cookie']}; {session.cookie['Cookie']}", "Authorization": "Negotiate proxy"}
    assert session.request("GET", "whoami", headers=headers)[0] == 200


def test_a_logout_ends_only_its_own_session(node):
    session, other = Session(node), Session(node)
    status, headers, _ = fetch(node, "DELETE", "/api/session", session.login)
    assert status == 204
    assert "=; Max-Age=0;" in headers["Set-Cookie"]
    assert (session.status(), session.status(method="DELETE"), other.status()) == (401, 204, 200)
    assert Session(node, headers=session.login).status() == 200


@pytest.mark.parametrize(
    ("headers", "port", "secure"),
    [
        ({"Host": "mq.test:8080", "Origin": "http://mq.test:8080"}, 8080, []),
        ({"X-Forwarded-Host": "mq.test", "Origin": "http://mq.test"}, 80, []),
        ({"Host": "upstream", "Origin": "https://mq.test", "Sec-Fetch-Site": "same-origin"}, 443, ["Secure"]),
        ({"Host": "mq.test", "X-Forwarded-Proto": "https"}, 443, ["Secure"]),
    ],
)
def test_the_cookie_suits_the_browsers_url(node, headers, port, secure):
    session = Session(node, headers=headers)
    assert session.cookie["Cookie"].startswith(f"fairlead_session_{port}=")
    assert session.attributes == ["Max-Age=28800", "HttpOnly", "SameSite=Strict", *secure]
    assert session.status() == 200


def test_refused_logins(node, api):
    anonymous = Client(node, None)
    api.add_user("untagged", tags="")
    assert "tags" in anonymous.refused(403, "POST", "session", username="untagged", password="secret")
    assert "wrong user name or password" in anonymous.refused(401, "POST", "session", username="untagged", password="wrong")
    assert "password is missing" in anonymous.refused(400, "POST", "session", username="guest")
    assert "1234" not in anonymous.refused(400, "POST", "session", username="guest", password=1234)
    assert "16384 bytes" in anonymous.refused(400, "POST", "session", username="guest", password="x" * 20_000)
    assert anonymous.request("POST", "session", GUEST, {"Origin": "http://other.test"})[0] == 403
    until(lambda: anonymous.request("POST", "session", {"username": "untagged", "password": "wrong"})[0] == 429, "throttling")


def test_the_seventeenth_session_of_a_user_ends_the_first(node, api):
    api.put("users/many", password_hash=base64.b64encode(b"salt" + hashlib.sha256(b"saltsecret").digest()).decode(), tags="management")
    other, sessions = Session(node), [Session(node, "many", "secret") for _ in range(17)]
    assert [session.status() for session in (*sessions, other)] == [401] + [200] * 17


def test_a_session_lasts_as_long_as_its_password(node, api):
    api.add_user("ann")
    before = Session(node, "ann", "secret")
    api.put("users/ann", password="new", previous_password_seconds=600)
    sessions = [before, Session(node, "ann", "secret"), Session(node, "ann", "new")]
    assert [session.status() for session in sessions] == [200, 200, 200]
    api.put("users/ann", previous_password_seconds=0)
    assert [session.status() for session in sessions] == [401, 401, 200]
    api.put("users/ann", password="third")
    assert sessions[2].status() == 401
    last = Session(node, "ann", "third")
    api.delete("users/ann")
    assert last.status() == 401


def test_a_reload_ends_the_sessions_of_changed_users(make_node, configuration):
    def with_users(**passwords):
        return configuration + "users: " + json.dumps([{"name": name, "password": it, "tags": ["administrator"]} for name, it in passwords.items()])

    node = make_node(with_users(kept="a", changed="a", removed="a")).start()
    kept, changed, removed = (Session(node, name, "a") for name in ("kept", "changed", "removed"))
    node.configure(with_users(kept="a", changed="b"))
    node.process.send_signal(signal.SIGHUP)
    until(lambda: changed.status() == 401)
    assert (kept.status(), removed.status()) == (200, 401)
    kept.put("users/made", tags="")
    assert {user["name"]: user["source"] for user in kept.get("users")} == {"kept": "file", "changed": "file", "made": "api"}
    assert rights(Client(node, None)) == {"read", "monitor"}


def test_rights_follow_tags_and_permissions(node, api):
    api.add_user("bob", configure="^bob")
    session = Session(node, "bob", "secret")
    assert session.get("session")["permissions"] == [{"vhost": "/", "configure": "^bob", "write": ".*", "read": ".*"}]
    everything = {"monitor", "policies", "close_connections", "maintain", "administer"}
    for tag, more in {"administrator": everything, "management": set(), "policymaker": {"policies"}, "monitoring": {"monitor"}}.items():
        api.put("users/bob", tags=tag)
        assert rights(session) == {"read", "manage", "purge"} | more, tag
        for right, path in {"monitor": "nodes?scope=cluster", "policies": "global-parameters", "administer": "events"}.items():
            assert session.request("GET", path)[0] == (200 if right in more else 403), (tag, path)
    api.delete("permissions/%2F/bob")
    assert rights(session) == {"read", "monitor"}
    assert api.get("session")["permissions"] is None
    assert rights(Client(node, None)) == set()
    assert Client(node, None).get("session")["cluster_name"] is None


@pytest.mark.parametrize("name", [".", "..", "~", "~a", "a/b#?%", "é", "detailed", "without-permissions", "bulk-delete"])
def test_a_prefixed_segment_is_always_a_name(node, name):
    session, segment = Session(node), "~" + quote(name, safe="")
    paths = [f"vhosts/{segment}", f"users/{segment}", f"queues/{segment}/{segment}"]
    for path in paths:
        session.put(path)
        assert session.get(path)["name"] == name
    assert [queue["name"] for queue in session.get(f"queues/{segment}?columns=name")] == [name]
    for path in reversed(paths):
        session.delete(path)
    session.refused(404, "GET", f"queues/{segment}")


def test_the_prefix_needs_the_header_and_keeps_permissions(node, api):
    api.put("vhosts/~plain")
    assert api.get("vhosts/~plain")["name"] == "~plain"
    assert api.request("GET", "vhosts", headers={"X-Fairlead-Names": "yes"})[0] == 400
    assert api.add_user("dora").request("GET", "queues/~~plain", headers=PREFIXED)[0] == 403
    Session(node).refused(404, "GET", "queues/~%2F/~")


def test_events_are_bounded_and_refusals_outlast_changes(make_node, configuration):
    node = make_node(configuration).start()
    api, channel = Client(node), node.channel()
    api.add_user("eve").refused(403, "GET", "users/" + "x" * 900)
    for number in range(1001):
        channel.exchange_declare(f"e{number}")
    events = api.get("events")
    assert [event["fields"]["name"] for event in events] == [f"e{number}" for number in range(1000, 0, -1)]
    (refusal,) = api.get("events?refused=true")
    assert (refusal["user"], refusal["message"], refusal["refused"]) == ("eve", "access refused", True)
    assert refusal["fields"]["request"] == "GET /api/users/".ljust(512, "x") + "…"
    assert "`true` or `false`" in api.refused(400, "GET", "events?refused=maybe")
    assert "expected `cluster`" in api.refused(400, "GET", "connections?scope=all")


def test_the_permission_check_names_the_deciding_rule(api):
    def check(action, name, key=None, user="carl"):
        result = api.post(f"permissions/%2F/{user}/check", action=action, name=name, routing_key=key)
        return result["allowed"], result["rule"]

    carl, names = api.add_user("carl", configure="", write="topic|direct"), "topic|direct"
    for exchange in ("amq.topic", "amq.direct", "amq.fanout"):
        api.put("topic-permissions/%2F/carl", exchange=exchange, write="^{username}", read="")
    for exchange, key, allowed, rule in [
        ("amq.topic", "carl.a", True, "^{username}"),
        ("amq.topic", "ann.a", False, "^{username}"),
        ("amq.direct", "ann.a", True, names),
        ("amq.fanout", "carl.a", False, names),
    ]:
        assert check("write", exchange, key) == (allowed, rule)
        assert carl.request("POST", f"exchanges/%2F/{exchange}/publish", {"routing_key": key, "payload": ""})[0] == (200 if allowed else 403)
    assert [check("configure", "q"), check("read", "q"), check("read", "q", user="guest")] == [(False, ""), (True, ".*"), (True, None)]
    carl.refused(403, "POST", "permissions/%2F/carl/check", action="read", name="q")
    api.delete("permissions/%2F/carl")
    assert check("read", "q") == (False, None)
    api.refused(404, "POST", "permissions/%2F/nobody/check", action="read", name="q")
    assert "configure" in api.refused(400, "POST", "permissions/%2F/carl/check", action="delete", name="q")
    assert "255" in api.refused(400, "POST", "permissions/%2F/carl/check", action="read", name="q" * 256)
