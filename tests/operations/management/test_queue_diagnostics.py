"""What the API says about the state of queues, their consumers and their publishers, and what polling it costs."""

import signal
import time

import pika
import pytest

from cluster.members import Members
from support.client import Client
from support.waiting import pump_until, until


def names(api, query):
    return [it["name"] for it in api.get(f"queues?{query}")]


def dead_letters(exchange, key=None):
    return {"x-dead-letter-exchange": exchange} | ({"x-dead-letter-routing-key": key} if key else {})


def consume(channel, queue, tag, prefetch):
    """Returns the list to which the delivery tags are appended."""
    tags = []
    channel.basic_qos(prefetch_count=prefetch)
    channel.basic_consume(queue, lambda _, method, *__: tags.append(method.delivery_tag), consumer_tag=tag)
    pump_until(channel.connection, lambda: len(tags) == prefetch)
    return tags


def settlements(consumers):
    return {it["consumer_tag"]: (it["messages_unacknowledged"], it["ack"], it["last_ack_at"] is not None) for it in consumers}


def test_queues_are_filtered_and_sorted_by_findings_ages_and_rates(node, api):
    channel, begun = node.channel(), time.time()
    channel.queue_declare("empty", durable=True, arguments={"x-queue-type": "quorum"})
    channel.queue_declare("lossy", arguments=dead_letters("missing"))
    channel.queue_declare("moving")
    channel.queue_declare("ranked", arguments={"x-max-priority": 5})
    for queue in ["moving", "ranked"]:
        channel.basic_publish("", queue, b"")
    old = {queue: until(lambda queue=queue: node.queue(queue)["oldest_ready_since"], pause=0.1) for queue in ["moving", "ranked"]}
    assert begun - 1 <= old["moving"] / 1000 <= time.time()
    channel.basic_get("moving")
    assert node.queue("moving")["oldest_ready_since"] is None
    for queue in ["ranked", "moving", "moving", "moving"]:
        channel.basic_publish("", queue, b"", pika.BasicProperties(priority=5))
    until(lambda: (node.queue("moving")["oldest_ready_since"] or 0) > old["ranked"], pause=0.1)
    assert node.queue("ranked")["oldest_ready_since"] == old["ranked"], "a message of a higher priority does not hide it"
    assert names(api, "sort=oldest_ready_since") == ["ranked", "moving", "empty", "lossy"]
    for column in ["messages", "messages_ready", "messages_details.rate", "message_stats.publish_details.rate", "message_stats.publish"]:
        assert names(api, f"sort={column}") == ["empty", "lossy", "ranked", "moving"], column
    assert until(lambda: node.queue("lossy")["finding"], pause=0.1)["code"] == "dead_letter_exchange"
    assert names(api, "sort=finding") == ["lossy", "empty", "moving", "ranked"]
    assert names(api, "finding=any") == names(api, "finding=dead_letter_exchange&type=local") == ["lossy"]
    assert names(api, "finding=queue_down") == names(api, "type=replicated") == []
    assert names(api, "type=quorum&finding=") == ["empty"]
    page = api.get("queues/%2F?type=classic&name=o&page=2&page_size=1&columns=name")
    assert (page["total_count"], page["filtered_count"], page["items"]) == (4, 2, [{"name": "moving"}])
    for query, expected in [("finding=bad", "no_consumers"), ("type=lazy", "classic, quorum"), ("dead_letters=2", "true or false")]:
        assert expected in api.refused(400, "GET", f"queues?{query}")


@pytest.mark.long
def test_a_paged_queue_has_an_age_after_a_restart_and_keeps_its_order(make_node):
    node = make_node("journal: {segment_size: 8 MiB}\nmemory: {queue: 64 KiB}").start()
    channel, bodies, received = node.channel(confirms=False), [b"%d" % number for number in range(10_000)], []
    channel.queue_declare("long", durable=True)
    for body in bodies:
        channel.basic_publish("", "long", body, pika.BasicProperties(delivery_mode=2))
    before = until(lambda: node.queue("long")["oldest_ready_since"], pause=0.1)
    node.restart(signal.SIGTERM)
    assert until(lambda: node.queue("long")["oldest_ready_since"], pause=0.1) >= before
    channel = node.channel()
    channel.basic_consume("long", lambda *delivery: received.append(delivery[3]), auto_ack=True)
    pump_until(channel.connection, lambda: received == bodies)


def test_a_queue_names_the_sources_of_its_settings_and_dead_letters(node, api):
    channel = node.channel()
    for queue in ["eu", "us"]:
        channel.queue_declare(queue)
        channel.queue_bind(queue, "amq.topic", f"{queue}.*")
    channel.exchange_bind("amq.topic", "amq.fanout")
    channel.queue_declare("keyed", arguments=dead_letters("amq.fanout", "eu.dead"))
    channel.queue_declare("named", arguments=dead_letters("", "us"))
    channel.queue_declare("q", arguments={"x-max-length": 5, "x-message-ttl": 900})
    assert node.queue("eu")["dead_letter_sources"] == ["keyed"]
    api.put("policies/%2F/p", pattern="^q$", definition={"max-length": 9, "message-ttl": 800, "dead-letter-exchange": "amq.topic"})
    api.put("operator-policies/%2F/p", pattern="^q$", definition={"message-ttl": 700})
    assert {it["name"]: it["dead_letter_sources"] for it in api.get("queues?dead_letters=true")} == {"eu": ["keyed", "q"], "us": ["named", "q"]}
    assert {it["name"]: (it["value"], it["source"]) for it in node.queue("q")["effective_settings"]} == {
        "max-length": (5, "argument"),
        "dead-letter-exchange": ("amq.topic", "policy"),
        "message-ttl": (700, "operator_policy"),
        "overflow": ("drop-head", "default"),
        "dead-letter-strategy": ("at-most-once", "default"),
        "requeue-position": ("head", "default"),
    }


def test_consumers_count_their_own_settlements(node, api):
    channel = node.channel()
    channel.queue_declare("q")
    for _ in range(8):
        channel.basic_publish("", "q", b"")
    first = consume(channel, "q", "first", 3)
    channel.basic_ack(channel.basic_get("q")[0].delivery_tag)
    until(lambda: settlements(api.get("consumers")) == {"first": (3, 0, False)})
    second, transacted = consume(channel, "q", "second", 2), node.channel(confirms=False)
    transacted.tx_select()
    transacted.basic_ack(consume(transacted, "q", "third", 2)[0])
    channel.basic_reject(first[0], requeue=False)
    channel.basic_ack(second[0], multiple=True)
    expected = {"first": (0, 2, True), "second": (1, 1, True), "third": (2, 0, False)}
    until(lambda: settlements(node.queue("q")["consumer_details"]) == expected)
    transacted.tx_commit()
    assert settlements(api.get("consumers")) == expected | {"third": (1, 1, True)}
    assert until(lambda: api.get("consumers")[-1]["ack_details"]["rate"], pause=0.1) <= 0.2


def test_the_last_eight_publishers_are_listed_even_if_they_have_closed(node, api):
    for queue in ["q", "unused"]:
        api.put(f"queues/%2F/{queue}")
    for number in range(10):
        with node.connect(client_properties={"connection_name": str(number)}) as connection:
            for _ in range(2):
                connection.channel().basic_publish("", "q", b"")
    user = api.add_user("user")
    user.post("exchanges/%2F/amq.default/publish", routing_key="q", payload="")
    assert [it["client_name"] for it in node.queue("q")["recent_publishers"]] == [None, *"9876543"]
    assert [it["user"] for it in user.get("queues/%2F/q")["recent_publishers"]] == ["user"]
    assert node.queue("unused")["recent_publishers"] == []


@pytest.mark.extended
def test_every_node_knows_the_age_consumers_and_publishers_of_every_queue(tmp_path):
    with Members(tmp_path) as members:
        c1, c2, c3 = nodes = members.started(3)
        c1.api.put("queues/%2F/local")
        c1.api.put("queues/%2F/replicated", durable=True, arguments={"x-queue-node": "c1"})
        publisher = c2.channel()
        for queue in ["local", "replicated"]:
            for _ in range(5):
                publisher.basic_publish("", queue, b"")
            channel = c3.channel()
            channel.basic_ack(consume(channel, queue, "far", 2)[0])

        def is_known(path):
            queues = [node.api.get(f"{path}?scope=cluster") for node in nodes]
            ages = {it["oldest_ready_since"] for it in queues}
            clients = [(settlements(it["consumer_details"]), len(it["recent_publishers"])) for it in queues]
            return len(ages) == 1 and all(ages) and clients == [({"far": (2, 1, True)}, 1)] * 3

        until(lambda: is_known("queues/%2F/local") and is_known("queues/%2F/replicated"), pause=0.2)
        for node in nodes:
            assert names(node.api, "type=replicated") == ["replicated"]
            assert node.api.post("policies/%2F/p/preview", pattern="", definition={"max-length": 1})["would_drop"] == 2
            assert len(node.api.get("topology/%2F")["nodes"]) == 4
            assert len(node.api.get("search?q=127.0.0.1")) == 3


@pytest.mark.long
def test_ten_tabs_that_poll_ten_thousand_queues_cost_less_than_five_percent_of_a_core(node, capsys):
    api, channel = Client(node), node.channel()
    channel.queue_declare("dead")
    for name in (f"orders.region-{number:05}" for number in range(10_000)):
        channel.queue_declare(name, arguments=dead_letters("missing" if name.endswith("0") else "", "dead"))
        channel.queue_bind(name, "amq.fanout")
    channel.basic_publish("amq.fanout", "", b"")
    until(lambda: node.queue("orders.region-09990")["finding"] and node.queue("orders.region-09999")["oldest_ready_since"], pause=1)

    def milliseconds(paths, pause=0.0):
        # The CPU clock of another process, as clock_getcpuclockid computes it.
        clock = ~node.process.pid << 3 | 2
        before = time.clock_gettime(clock)
        for _ in range(20):
            for path in paths:
                api.get(path)
            time.sleep(pause)
        return (time.clock_gettime(clock) - before) * 1000 / 20

    page = "queues?page=1&lengths_age=60&lengths_incr=5"
    orders = ["finding", "name", "messages_ready", "message_stats.publish_details.rate", "oldest_ready_since", "finding&name=n-09"]
    tab = ["overview", "vhosts", "findings?page=1", *(f"{page}&sort={order}" for order in orders)]
    others = ["queues/%2F/dead", "search?q=region", "topology/%2F", "topology/%2F?around=queue:orders.region-00001"]
    lines = [f"GET /api/{path}: {milliseconds([path]):.1f} ms" for path in tab + others]
    # Ten tabs that poll every 5 s make one round every 500 ms.
    share = milliseconds(tab[:4], pause=0.5) / 500
    with capsys.disabled():
        print("", *lines, f"ten tabs, with sampling: {share:.1%} of a core", sep="\n")
    assert share < 0.05
