"""The section "Tokens" of docs/operating/logins.md."""

import hmac
import json
import time

import pytest

from operations.security.broker import bearer
from operations.security.faces import DONE, PROTOCOLS, Amqp010, Amqp091, Http, outcome, round_trip
from operations.security.issuers import EVERYTHING, Issuer, encoded, from_now, key_server
from support.certificates import Authority
from support.waiting import until

each_protocol = pytest.mark.parametrize("face", PROTOCOLS)
ALGORITHMS = {name: Issuer(name, f"urn:test:{name}") for name in "RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 EdDSA".split()}
CLUSTER, CUSTOM, UNLISTED = Issuer("RS256", "urn:test:cluster"), Issuer(name="urn:test:custom"), Issuer("ES384", "urn:test:unlisted")
ACCOUNT = "system:serviceaccount:shop:billing"


@pytest.fixture(scope="module")
def settings(issuer):
    return {
        "token_issuers": [
            issuer.entry(),
            UNLISTED.entry(jwks=json.dumps({"keys": [json.loads(one.jwks)["keys"][0] for one in (UNLISTED, issuer)]})),
            CLUSTER.entry(kind="kubernetes"),
            CUSTOM.entry(audience="shop", user_claim="client_id", scope_claim="roles", scope_prefix="mq/"),
            *(one.entry(algorithms=[algorithm]) for algorithm, one in ALGORITHMS.items()),
        ],
        "users": [{"name": ACCOUNT, "passwordless": True, "tags": ["management"], "permissions": [{"configure": r"^billing\."}]}],
        "topology": {"vhosts": [{"name": "shop"}], "exchanges": [{"name": "events", "vhost": "shop", "type": "topic"}]},
    }


def unsigned(issuer, algorithm):
    return issuer.token({"alg": algorithm}).rpartition(".")[0]


def signed_with_the_public_key(issuer):
    text = unsigned(issuer, "HS256")
    return f"{text}.{encoded(hmac.digest(issuer.jwks.encode(), text.encode(), 'sha256'))}"


def bringing_its_own_key(issuer):
    other = Issuer()
    return other.token({"kid": issuer.key_id, "jwk": json.loads(other.jwks)["keys"][0]})


BAD_TOKENS = {
    "expired": lambda issuer: issuer.token(exp=from_now(-600)),
    "just_expired": lambda issuer: issuer.token(exp=from_now(-2)),
    "early": lambda issuer: issuer.token(nbf=from_now(600)),
    "endless": lambda issuer: issuer.token(exp=None),
    "end_is_text": lambda issuer: issuer.token(exp="never"),
    "other_audience": lambda issuer: issuer.token(aud=["fairlead2", "other"]),
    "no_audience": lambda issuer: issuer.token(aud=None),
    "unknown_issuer": lambda issuer: issuer.token(iss="urn:test:unknown"),
    "key_of_another_issuer": lambda issuer: ALGORITHMS["ES256"].token(iss=issuer.name),
    "no_user": lambda issuer: issuer.token(sub=None),
    "empty_user": lambda issuer: issuer.token(sub=""),
    "unsigned": lambda issuer: unsigned(issuer, "none") + ".",
    "signature_of_zeros": lambda issuer: unsigned(issuer, "ES256") + "." + encoded(bytes(64)),
    "changed": lambda issuer: unsigned(issuer, "ES256") + "." + issuer.token(sub="other").split(".")[2],
    "hmac": signed_with_the_public_key,
    "own_key": bringing_its_own_key,
    "unlisted_algorithm": lambda _: UNLISTED.token(),
    "deep": lambda _: f"{encoded({'alg': 'ES256'})}.{encoded(b'[' * 2000)}.AAAA",
    "unknown_account": lambda _: CLUSTER.token(sub="system:serviceaccount:shop:other"),
    "no_account": lambda _: CLUSTER.token(sub="admin"),
    "account_for_the_api_server": lambda _: CLUSTER.token(sub=ACCOUNT, aud=["kubernetes"]),
}


@pytest.mark.parametrize("fault", BAD_TOKENS)
def test_a_bad_token_is_refused(broker, connect, issuer, name, fault):
    token = BAD_TOKENS[fault](issuer)
    for face in PROTOCOLS:
        assert outcome(connect, face, broker, name, token) == face.NO_LOGIN
    assert broker.request("GET", "/api/whoami", headers=bearer(token), tls=True)[0] == 401


def test_bad_tokens_are_explained_and_keep_out_no_good_one(start, connect, issuer):
    broker = start(token_issuers=[issuer.entry()])
    for _ in range(7):
        assert outcome(connect, Amqp091, broker, "", issuer.token(aud="other")) == Amqp091.NO_LOGIN
    assert "aud" in broker.logged("login refused: the token is not valid: ", audit="refusal")["message"]
    connect(Amqp091, broker, "", issuer.token())


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
@each_protocol
def test_a_token_must_fit_into_the_bytes_before_the_login(broker, start, connect, issuer, face, tls):
    connect(face, broker, "", issuer.token(filling="x" * 5000), tls=tls)
    huge = issuer.token(filling="x" * 11_000)
    assert outcome(connect, face, broker, "", huge, tls=tls) != DONE
    connect(face, start(token_issuers=[issuer.entry()], limits={"pre_authentication_bytes": "64 KiB"}), "", huge, tls=tls)


def test_a_huge_token_is_refused_over_http_and_at_a_renewal(broker, connect, issuer):
    huge = issuer.token(filling="x" * 20_000, scope=f"{EVERYTHING} fairlead.tag:monitoring")
    assert broker.request("GET", "/api/whoami", headers=bearer(huge), tls=True)[0] == 401
    assert renewal_closes(connect(Amqp091, broker, "", issuer.token()), huge) == Amqp091.CLOSED


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_algorithm(broker, connect, name, algorithm):
    connect(Amqp091, broker, "any", ALGORITHMS[algorithm].token(sub=name, aud=["other", "fairlead"]))
    broker.connection_of(name)


@pytest.mark.parametrize("end", [2**40, 2**63 - 1, 2**64 - 1, 1e300])
def test_an_end_far_away_is_taken_or_refused(broker, connect, issuer, name, end):
    assert outcome(lambda: round_trip(connect(Amqp091, broker, "", issuer.token(exp=end)), name)) in (DONE, Amqp091.NO_LOGIN)


def test_other_claims_and_prefix(broker, connect, name):
    client = connect(Amqp091, broker, "", CUSTOM.token(aud="shop", client_id=name, roles=["mq/configure:*/*", "read:*/*", "shop.read:*/*"]))
    broker.connection_of(name)
    client.declare_queue(name)
    assert outcome(client.get, name) == client.FORBIDDEN


@each_protocol
def test_the_scopes_of_the_manual(broker, connect, issuer, face):
    def client(scope, vhost="/"):
        # A user of the same name adds nothing to them.
        return connect(face, broker, "admin", issuer.token(sub="admin", scope=scope), vhost=vhost)

    billing, events = "fairlead.configure:%2F/billing.*", "fairlead.write:shop/events/orders.*"
    client(billing).declare_queue("billing.in")
    client("fairlead.read:*/*").purge("billing.in")
    client(events, "shop").publish("events", "orders.eu.new")
    for queue in ("billings", "my.billing.in"):
        assert outcome(client(billing).declare_queue, queue) == face.FORBIDDEN
    for route in (("events", "payments.new"), ("amq.topic", "orders.new")):
        assert outcome(client(events, "shop").publish, *route) == face.FORBIDDEN
    for scope in (events, "fairlead.tag:administrator", "other.read:*/*", None):
        assert outcome(client, scope) == face.CLOSED


def test_bearer_over_https_has_the_tags_of_the_token(broker, issuer):
    login = bearer(issuer.token(sub="admin", scope="fairlead.tag:monitoring"))
    status, answer = broker.request("GET", "/api/whoami", headers=login, tls=True)
    assert (status, answer["name"], answer["tags"]) == (200, "admin", ["monitoring"])
    assert broker.request("GET", "/api/users", headers=login, tls=True)[0] == 403


# The clients must log in before the token expires. src/core/engine/tests/access.rs has this on a simulated clock.
@pytest.mark.long
def test_connections_end_with_their_token_unless_it_is_renewed(broker, connect, issuer, name):
    # The driver has started before the token's time runs.
    connect(Amqp010, broker, "admin")
    end = from_now(5)
    token = issuer.token(sub=name, exp=end, scope=f"{EVERYTHING} fairlead.tag:monitoring")
    renewing = connect(Amqp091, broker, "", token, tls=True)
    ending = [connect(face, broker, "", token, tls=True) for face in PROTOCOLS]
    ending += [connect(Amqp091, broker, "", CLUSTER.token(sub=ACCOUNT, exp=end)), connect(Amqp091, broker, "", issuer.token(sub=name))]
    ending[-1].connection.update_secret(token, "a shorter one")
    assert broker.request("GET", "/api/whoami", headers=bearer(token))[0] == 200
    round_trip(renewing, name)
    renewing.connection.update_secret(issuer.token(sub=name), "renewed")

    def works_alone():
        renewing.publish("", name, "at work")
        assert renewing.receive(name) == "at work"
        return sum(one["user"] == name and one["state"] == "running" for one in broker.admin("GET", "connections")) == 1

    until(works_alone, "the end of the others", pause=0.05)
    assert time.time() > end - 1
    assert [client.await_close() for client in ending] == [client.CLOSED for client in ending]
    until(lambda: broker.request("GET", "/api/whoami", headers=bearer(token))[0] == 401, "its end over HTTP", deadline=3)
    assert works_alone()


def test_an_idle_connection_ends_with_its_token(broker, connect, issuer):
    # If the token has already expired when it arrives, the broker closes the connection too.
    assert renewal_closes(connect(Amqp091, broker, "", issuer.token()), issuer.token(exp=from_now(2))) == Amqp091.CLOSED


def test_the_scopes_of_a_new_token_hold_for_routes_and_consumers(broker, connect, issuer, name):
    publisher, consumer = (connect(Amqp091, broker, "", issuer.token()) for _ in range(2))
    round_trip(consumer, name)
    publisher.publish("amq.direct", "key")
    narrow = issuer.token(scope="fairlead.configure:*/*")
    publisher.connection.update_secret(narrow, "less")
    assert outcome(publisher.publish, "amq.direct", "key") == Amqp091.FORBIDDEN
    assert renewal_closes(consumer, narrow) == Amqp091.CLOSED


def renewal_closes(client, token):
    """The connection may be closed in place of the answer, or after it."""
    answer = outcome(client.connection.update_secret, token, "renewed")
    return client.await_close() if answer == DONE else answer


@pytest.mark.parametrize("claims", [{"sub": "other"}, {"exp": 1}, {"aud": "other"}, {"scope": "fairlead.read:shop/*"}], ids=min)
def test_a_refused_renewal_closes_the_connection(broker, connect, issuer, claims):
    assert renewal_closes(connect(Amqp091, broker, "", issuer.token()), issuer.token(**claims)) == Amqp091.CLOSED


def test_a_renewal_changes_nothing_after_a_password(broker, connect, issuer, name):
    broker.add_user(name, configure="")
    client = connect(Amqp091, broker, name)
    client.connection.update_secret(issuer.token(sub=name), "more")
    assert outcome(client.declare_queue, name) == client.FORBIDDEN


@pytest.mark.parametrize("face", [*PROTOCOLS, Http])
def test_a_service_account_has_the_permissions_of_its_user_and_not_its_scopes(broker, connect, face):
    client = connect(face, broker, "", CLUSTER.token(sub=ACCOUNT, aud=["fairlead"]), tls=True)
    client.declare_queue("billing.in")
    assert outcome(client.declare_queue, "orders") == face.FORBIDDEN


def test_a_service_account_ends_with_its_user(broker, connect, name):
    account = f"system:serviceaccount:shop:{name}"
    broker.add_user(account)
    client = connect(Amqp091, broker, "", CLUSTER.token(sub=account))
    broker.admin("DELETE", "users", account)
    assert client.await_close() == client.CLOSED


def is_taken(broker, issuer):
    return outcome(lambda: Amqp091(broker, "", issuer.token()).close()) == DONE


def test_keys_in_a_file_are_read_again(start, tmp_path):
    old, new, file = Issuer(), Issuer(), tmp_path / "keys.json"
    file.write_text(old.jwks)
    broker = start(token_issuers=[{"issuer": old.name, "jwks_file": file}])
    assert is_taken(broker, old) and not is_taken(broker, new)
    file.write_text(new.jwks)
    until(lambda: is_taken(broker, new), "the new key", pause=0.2)
    assert not is_taken(broker, old)


def test_keys_at_an_address_are_not_fetched_for_each_token_and_outlast_their_server(start, issuer):
    with key_server(issuer.jwks) as server:
        broker = start(token_issuers=[{"issuer": issuer.name, "jwks_url": server.url}])
        assert is_taken(broker, issuer)
        assert not any(is_taken(broker, Issuer()) for _ in range(10))
        assert server.requests < 6
    assert is_taken(broker, issuer)


@pytest.mark.long
def test_a_new_key_at_the_address_is_found(start):
    old, new = Issuer(), Issuer()
    with key_server(old.jwks) as server:
        broker = start(token_issuers=[{"issuer": old.name, "jwks_url": server.url}])
        assert is_taken(broker, old)
        server.jwks = new.jwks
        until(lambda: is_taken(broker, new), "the new key", deadline=90, pause=1)
        assert not is_taken(broker, old)


@pytest.mark.parametrize("trusted", [True, False])
def test_keys_by_https_come_from_a_trusted_server_only(start, authority, issuer, tmp_path, trusted):
    with key_server(issuer.jwks, (authority if trusted else Authority(tmp_path)).server()) as server:
        broker = start(token_issuers=[{"issuer": issuer.name, "jwks_url": server.url, "authorities": authority.file}])
        assert is_taken(broker, issuer) is trusted


def test_issuers_change_with_the_file(start, issuer):
    broker = start(token_issuers=[issuer.entry()])
    login = bearer(issuer.token(scope="fairlead.tag:monitoring"))
    assert broker.request("GET", "/api/whoami", headers=login)[0] == 200
    broker.settings["token_issuers"] = [CUSTOM.entry()]
    broker.reload()
    until(lambda: is_taken(broker, CUSTOM), "the new issuer", pause=0.2)
    assert not is_taken(broker, issuer)
    assert broker.request("GET", "/api/whoami", headers=login)[0] == 401
