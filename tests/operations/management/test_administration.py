"""Operator policies, parameters, users in bulk, and health checks."""

import json
import signal

import pika
import pytest
from cryptography import x509

from support.certificates import Authority, files
from support.waiting import until


def capacity(api, queue):
    """How many of six further messages a queue holds."""
    for _ in range(6):
        api.post("exchanges/v/amq.default/publish", routing_key=queue, payload="")
    return len(api.post(f"queues/v/{queue}/get", count=9, ackmode="ack_requeue_false"))


@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGTERM])
def test_the_lowest_of_argument_policy_and_operator_policy_wins(node, api, end):
    api.put("vhosts/v")
    api.put("queues/v/q", durable=True, arguments={"x-max-length": 5})
    api.put("operator-policies/v/p", pattern="", definition={"max-length": 3})
    node.restart(end)
    assert (capacity(api, "q"), api.get("policies"), api.get("exchanges/v/amq.topic").get("policy")) == (3, [], None)
    for length, expected in [(4, 3), (2, 2)]:
        api.put("policies/v/p", pattern="", priority=9, definition={"max-length": length})
        assert capacity(api, "q") == expected
    api.delete("policies/v/p")
    assert capacity(api, "q") == 3
    api.put("policies/v/p", pattern="", definition={"max-length": 4})
    api.delete("operator-policies/v/p")
    assert capacity(api, "q") == 4
    api.put("operator-policies/v/old", pattern="", definition={"expires": 60_000})
    api.delete("vhosts/v")
    api.put("vhosts/v")
    node.restart(end)
    assert api.get("operator-policies") == []


def test_a_policy_may_be_for_one_type_of_queue(api):
    api.put("vhosts/v")
    for kind, length in [("classic", 1), ("quorum", 2)]:
        api.put(f"queues/v/{kind}", durable=True, arguments={"x-queue-type": kind})
        api.put(f"policies/v/{kind}", pattern="", definition={"max-length": length}, **{"apply-to": f"{kind}_queues"})
    assert (capacity(api, "classic"), capacity(api, "quorum")) == (1, 2)


def test_a_policymaker_cannot_lift_what_binds_them_or_see_other_virtual_hosts(api):
    maker = api.add_user("maker", tags="policymaker")
    for path in ("operator-policies/%2F/p", "parameters/operator_policy/%2F/p", "parameters/vhost-limits/%2F/limits", "global-parameters/g"):
        for method in ("PUT", "DELETE"):
            assert "administrator" in maker.refused(403, method, path)
    api.put("vhosts/v")
    api.put("operator-policies/v/p", pattern="", definition={"max-length": 3})
    assert maker.get("parameters") == maker.get("operator-policies") == []
    maker.refused(403, "GET", "parameters/operator_policy/v/p")


@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGTERM])
def test_parameters_are_stored_or_refused(node, api, end):
    api.put("global-parameters/owner", value={"team": ["a"]})
    api.put("cluster-name", name="shop")
    api.put("vhost-limits/%2F/max-connections", value=9)
    api.put("parameters/vhost-limits/%2F/limits", value={"max-queues": 7})
    for path, value, reason in [
        ("parameters/sharding/%2F/s", {}, 'unsupported component "sharding"'),
        ("parameters/vhost-limits/%2F/limits", {"max-bytes": 1, "max-publish-rate": 0}, "at least 1"),
        ("parameters/operator_policy/%2F/p", {"pattern": "", "definition": {"dead-letter-exchange": "x"}}, "unsupported key"),
        ("global-parameters/owner", "x" * 20_000, "at most 16384"),
        ("global-parameters/owner", json.loads("[" * 20 + "]" * 20), "too deep"),
        ("global-parameters/cluster_name", 1, "expected a string"),
    ]:
        assert reason in api.refused(400, "PUT", path, value=value)
    node.restart(end)
    assert api.get("global-parameters/owner")["value"] == {"team": ["a"]}
    assert api.get("cluster-name") == {"name": "shop"}
    assert api.get("vhost-limits") == [{"vhost": "/", "value": {"max-queues": 7}}]
    for path in ("global-parameters/owner", "parameters/vhost-limits/%2F/limits"):
        api.delete(path)
        assert "no parameter" in api.refused(404, "GET", path)


def test_users_are_found_disconnected_and_deleted_together(node, api):
    api.add_user("ann")
    api.put("users/idle", password="secret")
    assert [user["name"] for user in api.get("users/without-permissions")] == ["idle"]
    own, other = node.connect(credentials=pika.PlainCredentials("ann", "secret")), node.connect()
    assert len(until(lambda: api.get("connections/username/ann"), "her connection")) == 1
    api.request("DELETE", "connections/username/ann", headers={"X-Reason": "enough"})
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="enough"):
        own.sleep(30)
    assert other.channel().is_open
    assert "'nobody'" in api.refused(404, "POST", "users/bulk-delete", users=["ann", "nobody"])
    api.post("users/bulk-delete", users=["ann", "idle", "ann"])
    assert [user["name"] for user in api.get("users")] == ["guest"]


@pytest.mark.parametrize("days", [10, 20_000])
def test_health_checks_know_listeners_and_certificates(node, api, tmp_path, days):
    for check in ("alarms", "local-alarms", "virtual-hosts", f"port-listener/{node.port}", "certificate-expiration/99/years"):
        assert api.get(f"health/checks/{check}")["status"] == "ok"
    for check in ("port-listener/1", "protocol-listener/amqps"):
        assert api.refused(503, "GET", f"health/checks/{check}") == "No active listener"
    pair = Authority(tmp_path).server(days=(-1, days))
    node.configure(json.dumps({"tls": {**files(pair), "amqp": "127.0.0.1:0", "http": "127.0.0.1:0"}}, default=str))
    node.restart(signal.SIGTERM)
    api.get("health/checks/protocol-listener/amqps")
    api.get(f"health/checks/certificate-expiration/{days - 1}/days")
    status, answer = api.request("GET", f"health/checks/certificate-expiration/{days // 7 + 1}/weeks")
    expiry = x509.load_pem_x509_certificate(pair.certificate.read_bytes()).not_valid_after_utc.timestamp()
    assert (status, answer["expired"][0]["expires_at"]) == (503, expiry)
