"""What is declared in YAML is so in the broker, and stays so; what is changed is in force without a restart."""

import pika
import pytest

from kubernetes.broker import Broker
from support.steps import Inbox
from support.waiting import pump_until, seconds_until, until


def declare_queue(broker, name, **spec):
    """A durable queue that gets what is published with its own name."""
    broker.declare("Queue", name, bindings=[{"source": "stocks", "routingKey": name}], **spec)


def publish_stocks(broker, key, count=1):
    """Publishes messages with confirms; a message that no queue takes is an error."""
    broker.send("app", key, *map(str, range(count)), exchange="stocks", mandatory=True, delivery_mode=2)


def ready_messages(broker, queue):
    """How many messages a queue has for its consumers."""
    with broker.connect("app") as connection:
        return connection.channel().queue_declare(queue, passive=True).method.message_count


def test_a_queue_that_was_deleted_by_hand_comes_back_with_its_bindings(broker, timed):
    declare_queue(broker, "deleted")
    assert broker.http("DELETE", "queues", "/", "deleted")[0] == 204

    def is_back():
        status, bindings = broker.http("GET", "queues", "/", "deleted", "bindings")
        return status == 200 and any(each["source"] == "stocks" for each in bindings)

    seconds = seconds_until(is_back, "the queue with its binding")
    timed("a queue deleted by hand is back with its bindings after", seconds, 30)
    publish_stocks(broker, "deleted")
    assert ready_messages(broker, "deleted") == 1


def test_a_queue_is_paused_by_its_field_and_left_alone_without_it(broker, namespace):
    def state():
        return broker.http("GET", "queues", "/", "held")[1]["state"]

    declare_queue(broker, "held", paused=True)
    assert state() == "paused"
    namespace.patch("queue.fairlead.dev", "held", {"spec": {"paused": False}})
    until(lambda: state() == "running", "the resumed queue")
    namespace.patch("queue.fairlead.dev", "held", {"spec": {"paused": None}})
    until(lambda: (it := namespace.get("queue.fairlead.dev", "held"))["status"]["observedGeneration"] == it["metadata"]["generation"])
    assert broker.http("PUT", "queues", "/", "held", "pause")[0] == 204
    namespace.patch("queue.fairlead.dev", "held", {"spec": {"bindings": [{"source": "stocks", "routingKey": "later"}]}})
    until(lambda: any(it["routing_key"] == "later" for it in broker.http("GET", "queues", "/", "held", "bindings")[1]), "the new binding")
    assert state() == "paused"


def test_a_queue_that_differs_can_be_paused(broker, namespace):
    broker.declare("Queue", "different")
    namespace.patch("queue.fairlead.dev", "different", {"spec": {"arguments": {"x-max-length": 1}, "paused": True}})
    namespace.until_reason("queue.fairlead.dev", "different", "Differs")
    until(lambda: broker.http("GET", "queues", "/", "different")[1]["state"] == "paused", "the paused queue")


def test_arguments_change_in_place_unless_messages_would_be_lost(broker, namespace):
    def set_limit(limit):
        namespace.patch("queue.fairlead.dev", "jobs", {"spec": {"arguments": {"x-max-length": limit}}})

    def limit():
        return broker.http("GET", "queues", "/", "jobs")[1]["arguments"]["x-max-length"]

    declare_queue(broker, "jobs", updatePolicy="InPlace", arguments={"x-max-length": 4})
    with broker.connect("app") as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1)
        inbox = Inbox(channel, "jobs")
        publish_stocks(broker, "jobs", 4)
        # The second value is the previous one, which the broker still accepts in a declaration.
        for wanted in (9, 4):
            set_limit(wanted)
            pump_until(connection, lambda wanted=wanted: limit() == wanted, "the new limit")
        set_limit(1)
        # The unacknowledged message counts too, because it may return.
        assert "would lose up to 3 messages" in namespace.until_condition("queue.fairlead.dev", "jobs", "Degraded")["message"]
        for count in range(1, 5):
            inbox.wait(count)
            channel.basic_ack(count)
        assert not inbox.cancelled


@pytest.mark.parametrize(
    ("name", "policy", "before", "after"),
    [
        ("ignored", "Fail", {}, {"x-delayed-retry-min": 1000}),
        ("omitted", "Recreate", {"x-max-delivery-rate": 5}, {}),
        ("reverted", "Fail", {"x-max-length": 3}, {"x-max-length": 1000}),
    ],
)
def test_a_difference_that_a_redeclaration_tolerates_is_reported(broker, namespace, name, policy, before, after):
    def change(arguments, policy):
        removed = dict.fromkeys(before | after)
        namespace.patch("queue.fairlead.dev", name, {"spec": {"arguments": removed | arguments, "updatePolicy": policy}})

    def until_applied(arguments):
        change(arguments, "InPlace")
        namespace.until_condition("queue.fairlead.dev", name, "Ready")
        assert broker.http("GET", "queues", "/", name)[1]["arguments"] == arguments

    declare_queue(broker, name, arguments=after if name == "reverted" else before)
    until_applied(before)
    publish_stocks(broker, name)
    change(after, policy)
    message = namespace.until_degraded("queue.fairlead.dev", name, "Differs", 30)
    assert next(iter(before | after)) in message and "InPlace" in message
    until_applied(after)
    assert ready_messages(broker, name) == 1


def test_a_tolerated_difference_in_replicas_placement_or_type_is_reported(place):
    size, stream_size = "x-quorum-initial-group-size", "x-initial-cluster-size"
    changes = {
        "local": ({size: 1}, {size: 3}),
        "stream": ({"x-queue-type": "stream", stream_size: 1}, {stream_size: None}),
        "placed": ({"x-queue-node": "broker-0"}, {"x-queue-node": "broker-1"}),
        "relaxed": ({"x-queue-type": "quorum"}, {"x-queue-type": "classic"}),
    }
    broker = Broker(place).make(config={"declarations": {"relaxed_quorum_checks": True}})
    for name, (before, after) in changes.items():
        broker.declare("Queue", name, arguments=before)
        place.patch("queue.fairlead.dev", name, {"spec": {"arguments": after}})
        assert next(iter(after)) in place.until_degraded("queue.fairlead.dev", name, "Differs", 30)
    assert "is 1 in the broker and 3 in the spec" in place.until_degraded("queue.fairlead.dev", "local", "Differs")
    # A replicated queue has three replicas with any size other than 1.
    for value in (3, 5):
        broker.declare("Queue", "replicated", arguments={size: value})


# A quorum queue can have x-max-priority 0 only if its type comes from the default.
@pytest.mark.parametrize(("name", "constant"), [("untyped", {}), ("unprioritised", {"x-max-priority": 0})])
def test_a_queue_without_a_type_outlives_a_change_of_the_default_type(broker, namespace, name, constant):
    def state():
        queue = broker.http("GET", "queues", "typed", name)[1]
        return queue["type"], queue["messages"]

    def declare(**arguments):
        broker.declare("Queue", name, vhost="typed", updatePolicy="Recreate", arguments=constant | arguments)

    broker.declare("Vhost", "typed", defaultQueueType="quorum")
    broker.declare("User", "typed", permissions=[{"vhost": "typed", "write": ".*"}])
    declare()
    with broker.connect("typed") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", name, b"kept", pika.BasicProperties(delivery_mode=2), mandatory=True)
    until(lambda: state() == ("quorum", 1), "the message")
    broker.declare("Vhost", "typed", defaultQueueType="classic")
    # The label is a difference without an effect, so the operator declares the queue again.
    declare(team="shop")
    assert state() == ("quorum", 1)
    declare(**{"x-max-priority": 3})
    assert state() == ("classic", 0)


def test_a_missing_virtual_host_does_not_delay_the_reduction_of_another_permission(broker, namespace):
    broker.declare("User", "reduced", permissions=[{"vhost": "/", "read": ".*"}])
    permissions = [{"vhost": "absent", "read": ".*"}, {"vhost": "/", "read": "^one$"}]
    namespace.patch("user.fairlead.dev", "reduced", {"spec": {"permissions": permissions}})
    namespace.until_reason("user.fairlead.dev", "reduced", "Missing")
    assert broker.http("GET", "permissions", "/", "reduced")[1]["read"] == "^one$"


def test_a_queue_with_messages_is_not_deleted_until_it_is_empty(broker, namespace):
    declare_queue(broker, "full")
    publish_stocks(broker, "full", 2)
    namespace.delete("queue.fairlead.dev", "full")
    degraded = namespace.until_condition("queue.fairlead.dev", "full", "Degraded")
    assert "2 messages" in degraded["message"]
    until(lambda: any("2 messages" in event["message"] for event in namespace.events("full")), "an event")
    assert ready_messages(broker, "full") == 2

    assert broker.http("DELETE", "queues", "/", "full", "contents")[0] == 200
    until(lambda: namespace.get("queue.fairlead.dev", "full") is None, "the end of the empty queue")
    assert broker.http("GET", "queues", "/", "full")[0] == 404


def test_a_password_changed_in_its_secret_is_in_force_within_10_seconds(broker, namespace, timed):
    before = broker.starts()
    old = namespace.secret("app-binding")["password"]
    namespace.patch("secret", "app-binding", {"stringData": {"password": "new one"}})

    def new_one_works():
        try:
            broker.connect("app").close()
        except pika.exceptions.AMQPConnectionError:
            return False
        return True

    seconds = seconds_until(new_one_works, "a login with the new password")
    timed("a password changed in its Secret is in force after", seconds, 10)
    credentials = pika.PlainCredentials("app", old)
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        pika.BlockingConnection(pika.ConnectionParameters(namespace.address("broker"), credentials=credentials))
    assert broker.starts() == before


def test_a_policy_changed_in_yaml_is_in_force_within_10_seconds(broker, namespace, timed):
    before = broker.starts()
    declare_queue(broker, "short")
    broker.declare("Policy", "short", pattern="^short$", applyTo="queues", definition={"max-length": 5})
    publish_stocks(broker, "short", 8)
    assert ready_messages(broker, "short") == 5
    namespace.patch("policy.fairlead.dev", "short", {"spec": {"definition": {"max-length": 2}}})
    seconds = seconds_until(lambda: ready_messages(broker, "short") == 2, "a queue of two messages")
    timed("a policy changed in YAML is in force after", seconds, 10)
    assert broker.starts() == before


def test_a_changed_configuration_is_in_force_within_10_seconds(broker, namespace, timed):
    before = broker.starts()

    login = namespace.secret("app-binding")

    def heartbeat():
        """What the broker suggests to a client that connects now."""
        suggested = []
        parameters = pika.ConnectionParameters(
            namespace.address("broker"),
            credentials=pika.PlainCredentials(login["username"], login["password"]),
            heartbeat=lambda _connection, seconds: suggested.append(seconds) or seconds,
        )
        pika.BlockingConnection(parameters).close()
        return suggested[-1]

    assert heartbeat() == 60
    namespace.patch("brokercluster", "broker", {"spec": {"config": {"timeouts": {"heartbeat": "17 s"}}}})
    seconds = seconds_until(lambda: heartbeat() == 17, "the new heartbeat")
    timed("a changed configuration is in force after", seconds, 10)
    assert broker.starts() == before
