"""What the operator deletes, hands over and withdraws, whatever the history of its objects."""

import re

import pika
import pytest

from kubernetes.broker import Broker, declared
from kubernetes.kube import Refused
from kubernetes.person import Person
from support.waiting import until

QUEUE, USER = "queue.fairlead.dev", "user.fairlead.dev"


def vhosts_of(broker, user):
    status, permissions = broker.http("GET", "users", user, "permissions")
    return sorted(one["vhost"] for one in permissions) if status == 200 else status


def gone(namespace, kind, name):
    namespace.delete(kind, name)
    until(lambda: namespace.get(kind, name) is None, f"the end of {name}")


def warned(namespace, name, words):
    until(
        lambda: any(words in event["message"] and event["type"] == "Warning" for event in namespace.events(name)),
        f"a warning with {words}",
        pause=0.3,
    )


@pytest.mark.parametrize("change", ["deletion", "recreation"])
def test_unacknowledged_messages_keep_their_queue(broker, namespace, change):
    broker.declare("Queue", change, updatePolicy="RecreateIfEmpty")
    with broker.connect("app") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for _ in range(10):
            channel.basic_publish("", change, b"held")
            assert channel.basic_get(change)[0]
        if change == "deletion":
            namespace.delete(QUEUE, change)
        else:
            namespace.patch(QUEUE, change, {"spec": {"arguments": {"x-max-length": 99}}})
        assert "10 messages" in namespace.until_condition(QUEUE, change, "Degraded")["message"]
        channel.basic_ack(0, multiple=True)
    if change == "deletion":
        until(lambda: namespace.get(QUEUE, change) is None, "the end of the empty queue")
    else:
        namespace.until_condition(QUEUE, change, "Ready")


def test_access_can_be_withdrawn_after_the_objects_were_applied_again(namespace):
    broker = Broker(namespace, "again")

    def apply_all(*vhosts):
        broker.make()
        for name in ("shop", "billing"):
            broker.declare("Vhost", name)
        broker.declare("User", "clerk", permissions=[{"vhost": vhost, "read": ".*"} for vhost in vhosts])
        broker.declare("User", "nobody", access="None")

    apply_all("shop", "billing")
    for kind, name in (
        ("brokercluster", "again"),
        ("statefulset", "again"),
        ("pod", "again-0"),
        (USER, "clerk"),
        (USER, "nobody"),
        ("vhost", "shop"),
        ("vhost", "billing"),
    ):
        gone(namespace, kind, name)
    apply_all("shop")
    assert (vhosts_of(broker, "clerk"), vhosts_of(broker, "nobody")) == (["shop"], [])
    broker.declare("User", "clerk", permissions=[])
    assert vhosts_of(broker, "clerk") == []
    gone(namespace, USER, "clerk")
    assert vhosts_of(broker, "clerk") == 404
    namespace.delete("brokercluster", "again")


def test_an_adopted_user_loses_only_what_its_object_gave(broker, namespace):
    broker.declare("Vhost", "given")
    broker.http("PUT", "users", "older", body={"password": "p"})
    broker.http("PUT", "permissions", "/", "older", body={"configure": "", "write": "", "read": ".*"})
    broker.declare("User", "older", permissions=[{"vhost": "given", "read": ".*"}])
    assert vhosts_of(broker, "older") == ["/", "given"]
    warned(namespace, "older", "keeps the permissions")
    gone(namespace, USER, "older")
    assert vhosts_of(broker, "older") == ["/"]


@pytest.mark.parametrize(("name", "spec"), [("viewer", {}), ("listless", {"permissions": []})])
def test_a_user_that_lists_no_permissions_has_none_and_names_the_line_to_add(broker, namespace, tmp_path, name, spec):
    broker.declare("Queue", "audit")
    broker.declare("User", name, tags=["monitoring"], **spec)
    assert vhosts_of(broker, name) == [] and "None" in namespace.kubectl("get", USER, name).split()
    warned(namespace, name, "lists no permissions")
    person = Person(namespace, name, tmp_path).allow("get,list", "pods").allow("create", "pods/portforward").allow("get", "secrets")
    assert "audit" in person.plugin("--secret", f"{name}-binding", "queues", "list")
    assert "is refused" in person.plugin("--secret", f"{name}-binding", "queues", "purge", "audit", code=1)
    with pytest.raises(pika.exceptions.ProbableAccessDeniedError):
        broker.connect(name)
    until(lambda: f"no permissions: '{name}'" in person.plugin("doctor", code=None), "the finding", pause=1)

    line = re.search("`(permissions: .*?)`", namespace.condition(USER, name, "Ready")["message"])[1]
    namespace.kubectl("patch", USER, name, "--type=merge", "--patch", f"spec: {{{line}}}")
    assert "matches the spec" in namespace.until_condition(USER, name, "Ready")["message"]
    with broker.connect(name) as connection:
        connection.channel().queue_purge("audit")


def test_the_full_access_that_an_earlier_operator_gave_implicitly_is_withdrawn(broker, namespace):
    """The permissions and the status are those that the operator of commit 4983503 leaves."""
    broker.declare("User", "implicit")
    broker.http("PUT", "permissions", "/", "implicit", body={"configure": ".*", "write": ".*", "read": ".*"})
    namespace.kubectl("patch", USER, "implicit", "--subresource=status", "--type=merge", "--patch", '{"status": {"access": "All"}}')
    until(lambda: namespace.get(USER, "implicit")["status"]["access"] == "None", "the new status", 90, pause=0.5)
    assert vhosts_of(broker, "implicit") == []


def test_full_access_lasts_only_while_the_spec_asks_for_it(broker, namespace):
    broker.declare("User", "explicit", access="All")
    assert "/" in vhosts_of(broker, "explicit") and "All" in namespace.kubectl("get", USER, "explicit").split()
    broker.declare("User", "explicit")
    assert vhosts_of(broker, "explicit") == []
    broker.declare("User", "explicit", access="None")
    assert "warnings" not in namespace.get(USER, "explicit")["status"]
    with pytest.raises(Refused, match="access and permissions are mutually exclusive"):
        broker.declare("User", "both", access="All", permissions=[{"read": ".*"}])


def test_a_renamed_object_takes_its_queue_over(broker, namespace):
    spec = {"name": "orders", "bindings": [{"source": "stocks", "routingKey": "orders"}]}
    broker.declare("Queue", "old", **spec)
    namespace.apply(declared("Queue", "new", clusterRef={"name": "broker"}, **spec))
    with broker.connect("app") as connection:
        channel = connection.channel()
        channel.basic_consume("orders", lambda *_: None)
        gone(namespace, QUEUE, "old")
        namespace.until_condition(QUEUE, "new", "Ready")
        assert channel.queue_declare("orders", passive=True).method.consumer_count == 1
    gone(namespace, QUEUE, "new")
    assert broker.http("GET", "queues", "/", "orders")[0] == 404


def test_a_recreated_exchange_has_its_bindings_when_it_is_ready(broker):
    broker.declare("Exchange", "ex", type="fanout", updatePolicy="Recreate")
    broker.declare("Queue", "sub", bindings=[{"source": "ex", "routingKey": "declared"}])
    with broker.connect("app") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_bind("sub", "ex", "by an application")
        channel.exchange_bind("ex", "stocks", "by an application")
        broker.declare("Exchange", "ex", type="direct", updatePolicy="Recreate")
        for exchange, key in (("ex", "declared"), ("stocks", "by an application")):
            channel.basic_publish(exchange, key, b"", mandatory=True)
        with pytest.raises(pika.exceptions.UnroutableError):
            channel.basic_publish("ex", "other", b"", mandatory=True)


def test_typos_and_missing_exchanges_get_events(broker, namespace):
    long = "n" * 250
    broker.declare("Queue", "typo", arguments={"x-max-lenght": 3, "x-dead-letter-exchange": "nowhere"})
    broker.declare("User", long, tags=["administator"], access="None")
    broker.declare("Policy", "quorum", pattern="", applyTo="quorum_queues", definition={"delivery-limit": 5})
    warned(namespace, "typo", 'did you mean "x-max-length"')
    warned(namespace, long, 'did you mean "administrator"')
    warned(namespace, "typo", '"nowhere", which does not exist')
    assert namespace.secret(namespace.get(USER, long)["status"]["binding"]["name"])["username"] == long
