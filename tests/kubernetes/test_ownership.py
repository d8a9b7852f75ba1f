"""What the operator deletes, hands over and withdraws, whatever the history of its objects."""

import pika
import pytest

from kubernetes.broker import Broker, declared
from kubernetes.kube import Refused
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


def test_a_user_with_all_rights_is_shown_and_warned_about(broker, namespace):
    broker.declare("User", "implicit")
    warned(namespace, "implicit", "has full access to every virtual host")
    assert "All" in namespace.kubectl("get", USER, "implicit").split()
    broker.declare("User", "implicit", access="None")
    assert vhosts_of(broker, "implicit") == []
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
