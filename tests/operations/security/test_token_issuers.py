"""Tokens as real issuers make them, and what happens to them when keys or the configuration change."""

import http.client
from contextlib import closing

import pika
import pytest

from operations.security.broker import bearer
from operations.security.faces import DONE, Amqp091, outcome
from operations.security.issuers import EVERYTHING, Issuer, from_now, key_server
from support.waiting import until

ROLES = EVERYTHING.split()


@pytest.fixture(scope="module")
def settings(issuer):
    claims = ["scope", "roles", "realm_access.roles", "resource_access.my.app.roles", "https://shop.test/roles", "authorization.permissions[].scopes"]
    aliases = {"admin": ["fairlead.configure:*/*", "tag:management"]}
    return {"token_issuers": [issuer.entry(scope_claim=claims, user_claim=["preferred_username", "sub", "client_id"], scope_aliases=aliases)]}


def logs_in(broker, token):
    return broker.request("GET", "/api/whoami", headers=bearer(token))[0] != 401


def at(server, issuer):
    return {"issuer": issuer.name, "jwks_url": server.url}


@pytest.mark.parametrize(
    "claims",
    [
        {"realm_access": {"roles": ROLES}},
        {"resource_access": {"my.app": {"roles": ROLES}}},
        {"https://shop.test/roles": ROLES},
        {"authorization": {"permissions": [{"scopes": ["other"]}, {"scopes": ROLES}]}},
        {"roles": ROLES},
        {"roles": ["admin"]},
    ],
    ids=str,
)
def test_scopes_are_found_where_issuers_put_them(broker, connect, issuer, name, claims):
    assert outcome(connect(Amqp091, broker, "", issuer.token(scope=None, **claims)).declare_queue, name) == DONE


def test_a_token_without_scopes_is_logged(broker, connect, issuer):
    assert outcome(connect, Amqp091, broker, "", issuer.token(scope="other", sub="empty")) != DONE
    broker.logged("no scopes were found", user="empty")


def test_a_variable_is_replaced_as_plain_text(broker, connect, issuer):
    for user, queue, expected in (
        ("ann", "q-ann-/", DONE),
        ("ann", "q-bob-/", Amqp091.FORBIDDEN),
        ("*", "q-ann-/", Amqp091.FORBIDDEN),
        ("a/*", "q-a/*-/", DONE),
    ):
        client = connect(Amqp091, broker, "", issuer.token(sub=user, scope="fairlead.configure:*/q-{sub}-{vhost}"))
        assert outcome(client.declare_queue, queue) == expected


def test_the_first_claim_that_a_token_has_names_the_user(broker, issuer):
    for claims, user in (({"preferred_username": "ann"}, "ann"), ({}, "bearer"), ({"sub": None, "client_id": "service"}, "service")):
        assert broker.request("GET", "/api/whoami", headers=bearer(issuer.token(scope="admin", **claims)))[1]["name"] == user
    broker.logged("logged in over HTTP", user="service", issuer=issuer.name)


def test_a_refusal_says_what_was_found_and_expected(start, issuer):
    broker = start(token_issuers=[issuer.entry()])
    wrong = [(issuer.token(iss="x"), issuer.name), (issuer.token(aud="x"), "fairlead"), (issuer.token({"kid": "x"}), issuer.key_id)]
    for token, expected in wrong:
        assert not logs_in(broker, token)
        broker.logged(f'is "x", expected one of {"{" if expected == issuer.key_id else "["}"{expected}"')
    with closing(http.client.HTTPConnection("127.0.0.1", broker.http_port)) as connection:
        connection.request("GET", "/api/whoami", headers=bearer(issuer.token(exp=from_now(-600))))
        assert 'error="invalid_token"' in connection.getresponse().getheader("WWW-Authenticate")


def test_the_first_login_with_a_new_key_waits_for_it(start, connect):
    old, new = Issuer(), Issuer()
    with key_server(old.jwks) as server:
        broker = start(token_issuers=[at(server, old)])
        server.jwks = new.jwks
        assert outcome(connect, Amqp091, broker, "", new.token()) == DONE


def test_a_reload_keeps_the_keys_of_other_issuers_and_ends_the_connections_of_a_removed_one(start, connect):
    kept, removed = Issuer(name="kept"), Issuer(name="removed")
    with key_server(kept.jwks) as server:
        broker = start(token_issuers=[at(server, kept), removed.entry()])
        staying, leaving = (connect(Amqp091, broker, "", one.token()) for one in (kept, removed))
        server.jwks = "broken"
        broker.settings["token_issuers"].pop()
        broker.reload()
        assert leaving.await_close() == Amqp091.CLOSED
        assert logs_in(broker, kept.token()) and outcome(staying.declare_unnamed_queue) == DONE


def test_health_is_degraded_until_the_keys_are_there(start, issuer):
    with key_server("broken") as server:
        broker = start(token_issuers=[at(server, issuer)])
        status, health = broker.request("GET", "/health/ready")
        assert (status, health["status"], health["reasons"][0]["reason"]) == (200, "degraded", "token_keys")
        server.jwks = issuer.jwks
        assert logs_in(broker, issuer.token())
        until(lambda: broker.request("GET", "/health/ready")[1]["status"] == "ok")


def test_a_token_of_another_issuer_does_not_renew_a_connection(start, connect, issuer):
    other = Issuer(name="other")
    client = connect(Amqp091, start(token_issuers=[issuer.entry(), other.entry()]), "", issuer.token())
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker):
        client.connection.update_secret(other.token(), "renewal")
