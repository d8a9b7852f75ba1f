"""What a migration keeps of RabbitMQ's AMQP 1.0 messages, streams and MQTT sessions, and what it reports."""

import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pika
import pytest

from operations.bridges.devices import check_changed_subscriptions, device, publish_mqtt
from operations.bridges.migration import api_of, begin, compared, counts, migrate, names
from operations.bridges.parts import numbers
from operations.bridges.stream_protocol import publish_compressed
from operations.management.definitions import JOBS, behaviour
from support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("empty_rabbit")]

QUORUM, STREAM = {"x-queue-type": "quorum"}, {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1000}
FIELDS = {"subject": "order.paid", "group_id": "g1", "correlation_id": 9, "creation_time": 1_700_000_000.125, "address": "there"}


def connect(node):
    from proton.utils import BlockingConnection

    return closing(BlockingConnection(node.url(), TIMEOUT, allowed_mechs="PLAIN", allow_insecure_mechs=True))


def send(node, queue, count, odd=None):
    """RabbitMQ closes an AMQP 0-9-1 connection at the message with the number `odd`."""
    from proton import Message

    with connect(node) as connection:
        sender = connection.create_sender(f"/queues/{queue}")
        for number in range(count):
            sender.send(Message(str(number), durable=True, properties={"tenant": uuid.uuid4()} if number == odd else {}, **FIELDS))


def test_amqp_1_0_messages_arrive_unchanged_without_an_option(here, rabbit):
    rabbit.declare("q", arguments=QUORUM)
    send(rabbit, "q", 30, odd=4)
    assert 'queue "q" moves over AMQP 1.0' in begin(here, rabbit, *api_of(rabbit))
    assert counts(compared(here, rabbit, "--finish"), "stored") == {"q": 30}
    with connect(here) as connection:
        message = connection.create_receiver("/queues/q").receive()
    assert {name: getattr(message, name) for name in FIELDS} == FIELDS


def test_each_queue_moves_over_the_protocol_of_its_consumers(here, rabbit):
    for queue in ["old", "new", "unknown", "chosen"]:
        rabbit.declare(queue)
    rabbit.api.put("exchanges/%2F/shards", type="x-consistent-hash", durable=True)
    with connect(rabbit) as modern, rabbit.open() as classic:
        receiver = modern.create_receiver("/queues/new")
        classic.channel().basic_consume("old", print)
        output = begin(here, rabbit, *api_of(rabbit), "--queue-protocol", "chosen=1.0", "--accept=subscribers:shards")
        receiver.close()
    assert [queue for queue in ["old", "new", "unknown"] if f'queue "{queue}" moves over' in output] == ["unknown"]
    assert '"shards" gives most keys another queue' in output
    migrate(here, "--from", rabbit.url(), *api_of(rabbit), "--accept=subscribers:shards")
    sources = [it["definition"]["from"] for it in here.api.get("bridges")]
    assert sorted(it["queue"] for it in sources if it["remote"].get("protocol") == "1.0") == ["chosen", "new"]


def test_a_stream_whose_publishes_were_not_counted_gets_the_protocol_warning(here, rabbit):
    rabbit.declare("log", arguments=STREAM)
    rabbit.declare("work", arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "log"})
    rabbit.send("work", "x", properties=pika.BasicProperties(app_id="shop"))
    assert 'queue "log" moves over AMQP 1.0, so AMQP 0-9-1 messages can lose their app id' in begin(here, rabbit, *api_of(rabbit))


def test_a_later_publisher_of_another_protocol_is_named(here, rabbit):
    for queue in ["nightly", "plain", "mixed"]:
        rabbit.declare(queue)
        rabbit.send(queue, *numbers(10))
        rabbit.receive(queue, 10)
    send(rabbit, "mixed", 3)
    output = begin(here, rabbit, *api_of(rabbit))
    assert output.count("moves over") == 1 and 'queue "mixed" moves over' in output
    send(rabbit, "nightly", 3)
    rabbit.send("plain", "x")
    report = compared(here, rabbit, "--finish")
    assert [it["queues"] for it in report["not_checked"] if "another protocol" in it["subject"]] == [["mixed", "nightly"]]


@pytest.mark.parametrize("odd", [0, 4])
def test_a_bridge_stops_at_a_message_that_ends_its_connection(here, rabbit, odd):
    rabbit.declare("q", arguments=QUORUM)
    send(rabbit, "q", 30, odd)
    here.bridge("b", {"remote": rabbit.remote(), "queue": "q"}, {"queue": "q", "declare": True}, wait=None)
    # RabbitMQ returns the message behind the others of the first window.
    assert here.wait("b", state="blocked", error="choose another protocol", backlog=1)["failures"] <= 8
    here.bridge("b", {"remote": rabbit.remote(protocol="1.0"), "queue": "q"}, {"queue": "q"})
    here.wait("b", forwarded=1)
    assert 30 <= here.depth("q") <= 30 + 2 * odd
    assert len({body for *_, body in here.receive("q", here.depth("q"))}) == 30


def test_what_rabbitmq_discards_is_a_difference(here, rabbit):
    rabbit.declare("limited", arguments=QUORUM | {"x-delivery-limit": 1})
    send(rabbit, "limited", 10, odd=0)
    for queue in ["purged", "polled"]:
        rabbit.declare(queue)
        rabbit.send(queue, *numbers(10))

    def statistics():
        return [(it.get("messages"), it.get("message_stats", {}).get("publish")) for it in rabbit.api.get("queues") if it["name"] == "purged"]

    # A source whose statistics change during the first step counts as being in use, and is not checked.
    until(lambda: statistics() == [(10, 10)], "RabbitMQ's statistics", pause=0.2)
    begin(here, rabbit, *api_of(rabbit), "--protocol", "0-9-1")
    rabbit.api.delete("queues/%2F/purged/contents")
    rabbit.receive("polled", 4)
    assert counts(compared(here, rabbit, "--finish", code=3), "missing") == {"limited": 1, "purged": 10, "polled": 0}


def test_a_source_that_ends_with_its_counts_is_a_difference(here, rabbit):
    rabbit.declare("q")
    begin(here, rabbit, *api_of(rabbit))
    rabbit.send("q", *numbers(10))
    rabbit.api.delete("queues/%2F/q")
    assert names(compared(here, rabbit, "--check", code=3)) == ["messages:q"]


def test_a_queue_that_ends_with_the_returned_messages_is_a_difference(here, rabbit):
    rabbit.declare("q", arguments={"x-expires": 600_000})
    begin(here, rabbit, *api_of(rabbit))
    here.send("q", *numbers(10))
    with ThreadPoolExecutor() as pool:
        output = pool.submit(migrate, here, "--abandon", "--from", rabbit.url(), *api_of(rabbit), code=3)
        here.wait("migrate.return.q", forwarded=10)
        rabbit.api.delete("queues/%2F/q")
        assert "10 of 10 messages are missing" in output.result() and "can expire" in output.result()


def test_the_end_of_a_trimmed_stream_is_not_checked(here, rabbit):
    rabbit.declare("log", arguments=STREAM)
    rabbit.send("log", *[bytes(500)] * 100)
    begin(here, rabbit, *api_of(rabbit))
    here.wait("migrate.queue.log", forwarded=100)
    rabbit.api.put("policies/%2F/p", pattern="^log$", definition={"max-length-bytes": 10_000})
    rabbit.send("log", *[bytes(500)] * 5)
    publish_compressed(rabbit.stream_port, "log", 9)
    until(lambda: rabbit.api.get("queues/%2F/log")["messages"] < 100, "the retention", pause=0.2)
    assert "compressed batches" in str(compared(here, rabbit, "--finish", "--accept=policy:p")["not_checked"])


def test_a_stream_keeps_its_properties_and_its_compressed_batches_are_a_difference(here, rabbit):
    for stream in ["whole", "first", "middle", "only"]:
        rabbit.declare(stream, arguments=STREAM)
    send(rabbit, "whole", 40)
    send(rabbit, "middle", 1)
    for stream in ["first", "middle", "only"]:
        publish_compressed(rabbit.stream_port, stream, 99)
    for stream in ["first", "middle"]:
        send(rabbit, stream, 1)
    assert "compressed batches, filter values and stored offsets" in begin(here, rabbit, *api_of(rabbit))
    assert counts(compared(here, rabbit, "--finish", code=3), "missing") == {"whole": 0, "first": 99, "middle": 99, "only": 99}
    here.wait("migrate.queue.middle", missed=99)
    here.wait("migrate.queue.whole", missed=0)
    [message] = here.api.post("queues/%2F/whole/browse")
    assert message["properties"]["headers"]["qpid.subject"] == "order.paid"


def test_mqtt_sessions_keep_their_backlogs_and_subscriptions(here, rabbit):
    filters = {"dotted": {"fw/1.2/cmd": 1}, "zero": {"news": 0}, "both": {"news": 0, "alarm": 1}}
    for name, topics in filters.items():
        with device(rabbit, name) as client:
            for topic, qos in topics.items():
                client.subscribe(topic, qos=qos)
    for topic in ["fw/1.2/cmd", "news", "alarm"]:
        publish_mqtt(rabbit, topic, "old")
    output = begin(here, rabbit, *api_of(rabbit))
    assert "retained MQTT messages" in output and output.count("converts the queued messages of MQTT sessions") == 1
    with device(here, "both") as client:
        assert sorted((it.topic, it.qos) for it in (client.receive(), client.receive())) == [("alarm", 1), ("news", 0)]
    report = compared(here, rabbit, "--finish")
    assert not report["verified"] and "retained MQTT messages" in str(report["not_checked"])
    for name, topic in [("dotted", "fw/1.2/cmd"), ("zero", "news")]:
        with device(here, name) as client:
            assert client.connack.session_present == (name == "zero")
            if not client.connack.session_present:
                client.subscribe(topic)
            publish_mqtt(here, topic, "new")
            assert client.payloads() == [b"old", b"new"]
    assert not [it for it in here.api.get("queues") if it["name"].endswith("qos0")]


def test_subscriptions_that_change_on_rabbitmq_are_differences(here, rabbit):
    check_changed_subscriptions(here, rabbit)


def test_rabbitmq_delivers_a_dead_letter_that_came_over_amqp_1_0(here, rabbit):
    rabbit.declare("jobs")
    here.declare("out")
    here.declare("wait", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "out"})
    here.send("wait", "retried", properties=pika.BasicProperties(expiration="1"))
    here.bridge("b", {"queue": "out"}, {"remote": rabbit.remote(protocol="1.0"), "queue": "jobs"})
    until(lambda: rabbit.depth("jobs"))
    [(_, properties, body)] = rabbit.receive("jobs", 1)
    assert (body, properties.headers["x-death"][0]["queue"]) == (b"retried", "wait")


def test_a_user_who_cannot_list_policies_can_migrate(here, rabbit):
    rabbit.api.add_user("watcher", "monitoring")
    rabbit.declare("q")
    begin(here, rabbit, *api_of(rabbit, "watcher:secret"))
    assert "the migration is finished" in migrate(here, "--finish", *api_of(rabbit, "watcher:secret"))


def test_a_quorum_queue_keeps_its_delivery_limit_and_priorities_or_is_a_difference(here, rabbit):
    for queue, arguments in [("dead", None), ("jobs", JOBS), ("early", QUORUM)]:
        rabbit.declare(queue, arguments=arguments)
    with rabbit.open() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        expected = behaviour(channel)
    rabbit.api.delete("queues/%2F/jobs/contents")
    here.declare("early", arguments=QUORUM)
    begin(here, rabbit, *api_of(rabbit))
    assert behaviour(here.channel()) == expected == (b"urgent", 21)
    assert names(compared(here, rabbit, "--check", code=3)) == ["queue:early"]
