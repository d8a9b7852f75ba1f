"""The section "Audit trail" of docs/security.md."""

import json
import re
import time
from functools import partial

import pytest

from operations.security.broker import ALL, PASSWORD, api, basic, bearer, user
from operations.security.faces import FACES, PROTOCOLS, Amqp010, Amqp091, Http, Qmf, outcome
from support.waiting import until

ODD = 'x" user="admin\nFORGED audit="login"\r\x1b[31m\\ %s {} 鍵'


def assert_from_here(line):
    assert line["target"] == "audit" and re.fullmatch(r"127\.0\.0\.1:\d+", line["peer"]), line


@pytest.mark.parametrize("face", PROTOCOLS)
def test_logins_and_refused_ones(broker, connect, issuer, name, face):
    broker.add_user(name)
    connect(face, broker, name)
    assert_from_here(broker.logged(audit="login", user=name, mechanism="PLAIN", tls=False, token=False))
    connect(face, broker, "any", issuer.token(sub=name), tls=True)
    broker.logged(audit="login", user=name, tls=True, token=True)
    outcome(connect, face, broker, name, "wrong")
    assert_from_here(broker.logged("login refused: wrong password", audit="refusal", user=name))
    broker.admin("DELETE", "permissions", "/", name)
    outcome(connect, face, broker, name)
    # The withdrawal also closes the first connection, which is logged as a refusal too.
    refusals = partial(broker.lines, "access refused", audit="refusal", user=name)
    until(lambda: any(it["reason"].startswith("the user has no permissions; add ") for it in refusals()), "the advice in the log")


def test_a_renewed_token(broker, connect, issuer, name):
    connect(Amqp091, broker, "", issuer.token(sub=name)).connection.update_secret(issuer.token(sub=name), "renewed")
    until(lambda: len(broker.lines(audit="login", user=name)) == 2, "a second line")


@pytest.mark.parametrize("by", ["password", "token"])
def test_http_has_one_login_for_many_requests_and_says_a_missing_tag(broker, issuer, name, by):
    broker.add_user(name)
    login = basic(name) if by == "password" else bearer(issuer.token(sub=name, scope="fairlead.tag:management"))
    for path in ("whoami", "overview", "users"):
        broker.request("GET", api(path), headers=login)
    assert_from_here(broker.logged(audit="refusal", user=name))
    assert len(broker.lines(audit="login", user=name)) == 1


@pytest.mark.parametrize("face", FACES)
def test_each_change_and_refusal_says_who_from_where_and_to_what(broker, connect, name, face):
    broker.add_user(name, configure="^(?!forbidden)")
    client, queue, exchange = connect(face, broker, name), f"{name}.queue", f"{name}.exchange"
    client.declare_queue(queue)
    client.declare_exchange(exchange)
    client.bind(exchange, queue, "key")
    client.unbind(exchange, queue, "key")
    client.purge(queue)
    client.delete_queue(queue)
    client.delete_exchange(exchange)
    assert outcome(client.declare_queue, "forbidden") == face.FORBIDDEN
    refusal = broker.logged(audit="refusal", user=name)
    assert "forbidden" in str(refusal)
    changes = [line for line in broker.lines(audit="change", user=name) if "qmf.answers" not in str(line)]
    about = [(queue in str(line), exchange in str(line)) for line in changes]
    assert about == [(True, False), (False, True), (True, True), (True, True), (True, False), (True, False), (False, True)], changes
    assert changes[0]["name"] == queue
    for line in [*changes, refusal]:
        assert_from_here(line)
        assert line.get("vhost") == "/", line


def test_each_change_by_an_administrator(broker, connect, name):
    changes = [
        (("vhosts", name), {}),
        (("users", name), {"password": PASSWORD}),
        (("permissions", name, name), ALL),
        (("topic-permissions", name, name), {**ALL, "exchange": "amq.topic"}),
        (("user-limits", name, "max-channels"), {"value": 1}),
        (("vhost-limits", name, "max-queues"), {"value": 1}),
        (("policies", name, name), {"pattern": "x", "definition": {"max-length": 1}}),
    ]
    for path, body in changes:
        broker.admin("PUT", *path, **body)
    for path, _ in reversed(changes):
        broker.admin("DELETE", *path)
    until(lambda: sum(name in str(line) for line in broker.lines(audit="change", user="admin")) == 2 * len(changes), "a line for each")
    broker.add_user(name, tags="administrator")
    connect(Qmf, broker, name).method("setTimestampConfig", receive=True)
    until(lambda: any("qmf.answers" not in str(line) for line in broker.lines(audit="change", user=name)), "a line for the setting")
    broker.settings["users"].append(user("added"))
    broker.reload()
    broker.logged("reloaded", audit="change")


@pytest.mark.parametrize("limit", ["max-connections", "max-channels", "max-bytes"])
def test_limits(broker, connect, name, limit):
    broker.admin("PUT", "vhosts", name)
    broker.add_user(name, name)
    broker.admin("PUT", "queues", name, name)
    broker.admin("PUT", "vhost-limits", name, limit, value=1)
    refusals = (Amqp091.CLOSED, Amqp091.FULL)
    until(lambda: outcome(lambda: connect(Amqp091, broker, name, vhost=name).publish("", name)) in refusals, "the limit", pause=0.05)
    assert_from_here(broker.logged(audit="refusal", user=name, vhost=name))


@pytest.mark.parametrize("form", ["text", "json"])
def test_no_secret_is_in_the_log_the_data_or_the_api(start, connect, issuer, form):
    broker = start(logging={"level": "trace", "format": form}, token_issuers=[issuer.entry()])
    good, renewed, bad = issuer.token(), issuer.token(jti="2"), issuer.token(aud="other")
    secrets = [PASSWORD, "a-wrong-password", "a-new-password", "918273645546372819"]
    broker.add_user("ann")
    for secret in (PASSWORD, "a-wrong-password", good, bad):
        for face in [*PROTOCOLS, Http]:
            outcome(lambda face=face, secret=secret: connect(face, broker, "ann", secret, tls=face is Amqp091).declare_queue("orders"))
        broker.request("GET", "/api/whoami", headers=bearer(secret), tls=True)
        secrets.append(basic("ann", secret)["Authorization"][6:])
    connect(Amqp010, broker, "admin", mechanism="SCRAM-SHA-256")
    client = connect(Amqp091, broker, "", good)
    for token in (renewed, bad):
        outcome(client.connection.update_secret, token, "renewed")
    for body in ({"password": "a-new-password"}, {"password": ["a-new-password"]}, {"password_hash": "a-new-password"}):
        broker.request("PUT", "/api/users/ann", body, basic("admin"))
    broker.settings["users"].append(user("bob", password="a-new-password", tags=["monitoring"]))
    broker.reload()
    until(lambda: broker.request("GET", "/api/users/bob", headers=basic("admin"))[0] == 200, "the reload")
    before = broker.admin("GET", "configuration")
    broker.settings["users"].append(user("unquoted", password=918273645546372819))
    broker.reload()
    until(lambda: broker.admin("GET", "configuration") != before, "the second reload")
    shown = json.dumps([broker.admin("GET", kind) for kind in ("configuration", "users", "connections")])
    broker.admin("PUT", "queues", "/", "the-last-line")
    until(lambda: "the-last-line" in broker.log(), "the log's end")
    secrets += [part for token in (good, renewed, bad) for part in token.split(".")[1:]]
    secrets.append(broker.settings["tls"]["key"].read_text().splitlines()[2])
    log, stored = broker.log(), b"".join(file.read_bytes().rstrip(b"\0") for file in (broker.folder / "data").rglob("*") if file.is_file())
    for secret in secrets:
        # As text, in hexadecimal digits, and as Rust prints bytes.
        forms = (secret, secret.encode().hex(), str(list(secret.encode()))[1:-1])
        assert [line for line in [*log.splitlines(), shown] if any(one in line for one in forms)] == []
        assert stored.find(secret.encode()) == -1


@pytest.mark.parametrize("form", ["text", "json"])
def test_names_stay_text(start, connect, issuer, form):
    users = [user(ODD, tags=["management"], permissions=[ALL])]
    broker = start(logging={"level": "debug", "format": form}, token_issuers=[issuer.entry()], users=users)
    broker.add_user("ann", configure=r"^qmf\.")
    for face in FACES:
        outcome(connect(face, broker, ODD).declare_exchange, ODD + face.__name__)
        outcome(connect(face, broker, "ann").declare_exchange, ODD)
    for face in PROTOCOLS:
        outcome(connect, face, broker, ODD + "?")
        outcome(connect, face, broker, "ann", vhost=ODD)
        for claims in ({"sub": ODD}, {"iss": ODD}, {"aud": ODD}, {"header": {"kid": ODD}}, {"header": {"alg": ODD}}):
            outcome(connect, face, broker, "", issuer.token(**claims))
    outcome(connect, Amqp010, broker, "ann", mechanism=ODD)
    connect(Amqp091, broker, "", issuer.token()).connection.update_secret(issuer.token(), ODD)
    broker.admin("PUT", "queues", "/", "the-last-line")
    until(lambda: "the-last-line" in broker.log(), "the log's end")
    lines = broker.log_path.read_bytes().decode().split("\n")
    assert sum("FORGED" in line for line in lines) >= 10
    assert [line for line in lines if re.search(r'^FORGED|[\r\x1b]|x" user="admin', line)] == []
    if form == "json":
        broker.logged(audit="login", user=ODD)


def test_the_level_keeps_only_refusals(start, connect):
    broker = start(logging={"level": "info,audit=warn"})
    connect(Amqp091, broker, "admin").declare_queue("orders")
    outcome(connect, Amqp091, broker, "nobody")
    broker.logged(audit="refusal")
    assert {line["audit"] for line in broker.lines(target="audit")} == {"refusal"}


def test_refusals_that_anybody_can_cause_are_limited_and_counted(start, issuer):
    broker, began, attempts = start(token_issuers=[issuer.entry()]), time.monotonic(), []

    def refuse():
        with broker.greeted() as raw:
            raw.login(None, f"nobody {len(attempts)}", issuer.token(iss="urn:test:unknown"))
            attempts.append(raw.read_frame())

    def all_are_counted():
        if sum(1 + line.get("withheld", 0) for line in broker.lines("login refused")) == len(attempts):
            return True
        refuse()
        return False

    for _ in range(100):
        refuse()
    until(all_are_counted, "a line or a count for each", pause=0.2)
    # The first and the last of the broker's seconds count whole.
    assert len(broker.lines("login refused")) <= 20 * (time.monotonic() - began + 2)
