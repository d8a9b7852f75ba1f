"""The table "Who may do what" of docs/reference/http-api.md, and what QMF keeps for administrators."""

import json

import pytest

from operations.security.broker import ALL, api, basic, bearer, user
from operations.security.faces import DONE, Amqp091, Http, Qmf, outcome, round_trip
from support.waiting import until

TAGS = ["none", "monitoring", "management", "policymaker", "administrator"]
READERS = "monitoring management policymaker"
POLICY = {"pattern": "^nothing$", "definition": {"max-length": 1}}
# Who may, beside administrators. All have every permission in `/`, and none in `hidden`.
REQUESTS = [
    ("GET", "overview", None, READERS),
    ("GET", "queues/%2F/orders", None, READERS),
    ("GET", "queues/hidden", None, "monitoring"),
    ("GET", "queues/hidden/orders", None, "monitoring"),
    ("GET", "queues/hidden/orders/bindings", None, "monitoring"),
    ("GET", "exchanges/hidden/amq.direct/bindings/source", None, "monitoring"),
    ("GET", "vhosts/hidden", None, "monitoring"),
    ("GET", "vhosts/hidden/connections", None, "monitoring"),
    ("GET", "vhost-limits/hidden", None, "monitoring"),
    ("GET", "events", None, ""),
    ("POST", "permissions/%2F/made/check", {"action": "read", "name": "orders"}, ""),
    ("GET", "users", None, ""),
    ("GET", "users/admin", None, ""),
    ("GET", "permissions", None, ""),
    ("GET", "vhosts/%2F/permissions", None, ""),
    ("GET", "topic-permissions", None, ""),
    ("GET", "vhosts/%2F/topic-permissions", None, ""),
    ("GET", "user-limits", None, ""),
    ("PUT", "queues/%2F/new", {}, READERS),
    ("PUT", "queues/hidden/new", {}, ""),
    ("DELETE", "queues/%2F/orders/contents", None, READERS),
    ("DELETE", "queues/hidden/orders/contents", None, ""),
    ("PUT", "queues/%2F/orders/resume", {}, READERS),
    ("PUT", "queues/hidden/orders/pause", {}, ""),
    ("PUT", "policies/%2F/short", POLICY, "policymaker"),
    ("PUT", "policies/hidden/short", POLICY, ""),
    ("PUT", "vhosts/new", {}, ""),
    ("PUT", "vhosts/%2F", {"description": "mine"}, ""),
    ("PUT", "users/made", {"tags": "monitoring"}, ""),
    ("PUT", "permissions/%2F/made", ALL, ""),
    ("PUT", "topic-permissions/%2F/made", {**ALL, "exchange": "amq.topic"}, ""),
    ("PUT", "user-limits/made/max-channels", {"value": 9}, ""),
    ("PUT", "vhost-limits/%2F/max-queues", {"value": 999}, ""),
]


@pytest.fixture(scope="module")
def settings():
    topology = {
        "vhosts": [{"name": "hidden", "limits": {"max-queues": 99}}],
        "queues": [{"name": "orders"}, {"name": "orders", "vhost": "hidden"}],
        "bindings": [{"source": "amq.direct", "destination": "orders", "vhost": "hidden"}],
    }
    users = [user(tag, tags=[] if tag == "none" else [tag], permissions=[ALL]) for tag in TAGS]
    return {"users": [*users, user("guest")], "topology": topology, "policies": [{"name": "p", "vhost": "hidden", **POLICY}]}


@pytest.fixture(scope="module", autouse=True)
def made(broker):
    broker.add_user("made")


@pytest.mark.parametrize("by", ["password", "token"])
@pytest.mark.parametrize(("method", "path", "body", "allowed"), REQUESTS, ids=[f"{row[0]}_{row[1]}" for row in REQUESTS])
def test_request(broker, issuer, method, path, body, allowed, by):
    def answer(tag):
        scopes = [f"fairlead.tag:{tag}", *(f"fairlead.{kind}:%2F/*" for kind in ALL)]
        login = basic(tag) if by == "password" else bearer(issuer.token(scope=" ".join(scopes)))
        status, _ = broker.request(method, f"/api/{path}", body, login)
        return DONE if status < 300 else status

    assert {tag: answer(tag) for tag in TAGS} == {tag: DONE if tag in [*allowed.split(), "administrator"] else 403 for tag in TAGS}
    assert broker.request(method, f"/api/{path}", body)[0] == 401


@pytest.mark.parametrize("kind", ["vhosts", "queues", "exchanges", "bindings", "policies", "connections", "channels", "consumers", "vhost-limits"])
def test_lists_leave_out_the_virtual_hosts_of_others(broker, connect, name, kind):
    round_trip(connect(Amqp091, broker, "admin", vhost="hidden"), name)

    def sees(who, query=""):
        status, answer = broker.request("GET", api(kind) + query, headers=basic(who))
        assert status == 200
        return "hidden" in json.dumps(answer)

    until(lambda: sees("monitoring"))
    assert not any(sees(who, query) for who in ("management", "policymaker") for query in ("", "?page=1"))


def test_connections_of_others_and_snapshots_are_for_administrators(broker, connect, tmp_path):
    client = connect(Amqp091, broker, "guest", vhost="hidden")
    path = api("connections", broker.connection_of("guest")["name"])
    assert broker.request("GET", path, headers=basic("management"))[0] in (403, 404)
    for tag in TAGS[:-1]:
        assert broker.request("DELETE", path, headers=basic(tag))[0] == 403
        assert broker.request("POST", "/api/journal/snapshot", {"folder": str(tmp_path / "copy")}, basic(tag))[0] == 403
    assert broker.request("DELETE", path, headers=basic("administrator"))[0] == 204
    assert client.await_close() == ("connection", 320)


@pytest.mark.parametrize("who", [*TAGS, "guest"])
def test_settings_and_connections_by_qmf(broker, connect, issuer, name, who):
    expected = DONE if who in ("administrator", "guest") else Qmf.FORBIDDEN
    console = connect(Qmf, broker, who)
    console.method("getLogLevel")
    assert outcome(console.method, "setLogLevel", level="info") == expected
    assert outcome(console.method, "setTimestampConfig", receive=False) == expected
    connect(Amqp091, broker, "", issuer.token(sub=name))
    target = "connection:qpid.{host}:{port}-{peer_host}:{peer_port}".format(**broker.connection_of(name))
    assert outcome(console.method, "close", target) == expected


def test_a_token_has_rights_but_cannot_start_a_session(broker, issuer):
    token = issuer.token(scope="fairlead.tag:management fairlead.read:%2F/shop.* fairlead.read:%2F/a fairlead.write:%2F/*")
    _, session = broker.request("GET", "/api/session", headers=bearer(token))
    assert session["permissions"] == [{"vhost": "/", "configure": "", "write": "^.*$", "read": r"^shop\..*$|^a$"}]
    assert broker.request("POST", "/api/session", {"username": "administrator", "password": token})[0] == 400


def test_loopback_without_a_login(start, connect):
    broker = start()
    connect(Http, broker, "admin").declare_queue("orders")
    assert broker.request("GET", "/api/queues")[0] == 200
    assert broker.request("DELETE", "/api/queues/%2F/orders/contents")[0] == broker.request("DELETE", "/api/queues/%2F/orders")[0] == 401
    for path in ("users", "permissions", "topic-permissions", "user-limits", "vhosts/%2F/topic-permissions"):
        assert broker.request("GET", f"/api/{path}")[0] == 401, path


def test_only_an_administrator_takes_messages_from_anothers_exclusive_queue_by_qmf(start, connect):
    broker = start()
    broker.add_user("bob")
    owner = connect(Amqp091, broker, "admin")
    owner.channel.queue_declare("private", exclusive=True)
    owner.declare_queue("own")
    owner.publish("", "private", count=2)
    console = connect(Qmf, broker, "bob")
    assert DONE not in (outcome(console.purge, "private"), outcome(console.move, "private", "own"))
    assert owner.get("private") == b"body"
    connect(Qmf, broker, "admin").purge("private")
    assert owner.get("private") is None
