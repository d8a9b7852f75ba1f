"""What monitoring tools ask of RabbitMQ. Flower's own code asks; of the others, these are their requests and the fields that they read.

Fields that they do without, and that are not measured here, are listed in docs/reference/lists.md.
"""

import json
import os
import re
import subprocess
from functools import reduce
from urllib.parse import quote_plus
from urllib.request import urlopen

import pytest

from support.waiting import until

LENGTHS = {"messages": 8, "messages_ready": 5, "messages_unacknowledged": 3}
COUNTS = {"publish": 9, "deliver": 4, "deliver_get": 4, "ack": 1, "redeliver": 0}
FLOWER = """
import asyncio, json, sys
from flower.utils.broker import Broker
print(json.dumps([asyncio.run(Broker(url, http_api=sys.argv[1]).queues(["jobs"])) for url in sys.argv[2:]]))
"""


@pytest.fixture
def watcher(node, api):
    """A user who may only monitor, on a broker whose queue `jobs` has LENGTHS and COUNTS."""
    channel = node.channel()
    channel.queue_declare("jobs", durable=True)
    channel.queue_declare("other")
    for _ in range(9):
        channel.basic_publish("", "jobs", b"12")
    channel.basic_qos(prefetch_count=3)
    deliveries = channel.consume("jobs")
    channel.basic_ack([next(deliveries) for _ in range(3)][0][0].delivery_tag)
    next(deliveries)
    until(lambda: api.get("consumers") and api.get("overview")["message_stats"]["ack"] == 1)
    return api.add_user("watcher", tags="monitoring")


def has(found, kind, paths):
    """Programs in Go refuse a whole answer for one member of another type."""
    for path in paths.split():
        assert type(reduce(dict.__getitem__, path.split("."), found)) is kind, path


def has_with_rates(found, figures):
    for name, value in figures.items():
        assert (found[name], type(found[name]), type(found[f"{name}_details"]["rate"])) == (value, int, float), name


def test_telegraf(watcher):
    overview = watcher.get("overview")
    has_with_rates(overview["message_stats"], {**COUNTS, "return_unroutable": 0})
    has_with_rates(overview["queue_totals"], LENGTHS)
    has(overview["object_totals"], int, "channels connections consumers exchanges queues")
    assert "amqp" in [one["protocol"] for one in overview["listeners"]]
    (node,) = watcher.get("nodes")
    has(node, int, "disk_free disk_free_limit fd_total fd_used mem_limit mem_used run_queue sockets_total sockets_used uptime io_write_bytes")
    has(node, bool, "disk_free_alarm mem_alarm running")
    # It reports nothing of a node without this answer.
    memory = watcher.get(f"nodes/{node['name']}/memory")["memory"]
    assert memory["binary"] + memory["code"] + memory["other_system"] == memory["total"]["rss"] > 1e6
    queue = watcher.get("queues")[0]
    has(queue, str, "name vhost node type")
    has(queue, bool, "durable auto_delete")
    has(queue, int, "consumers memory " + " ".join(LENGTHS))
    assert [queue[f"message_bytes{part}"] for part in ("", "_ready", "_unacknowledged")] == [16, 10, 6]
    has_with_rates(queue["message_stats"], COUNTS)
    exchange = watcher.get("exchanges")[0]
    has(exchange, str, "name type vhost")
    has(exchange, bool, "internal durable auto_delete")
    has_with_rates(exchange["message_stats"], {"publish_in": 9, "publish_out": 9})
    assert watcher.get("federation-links") == []


def test_datadog(watcher):
    overview = watcher.get("overview")
    has(overview, str, "cluster_name rabbitmq_version")
    assert overview["object_totals"].items() >= {"connections": 1, "channels": 1, "queues": 2, "consumers": 1}.items()
    has_with_rates(overview["queue_totals"], LENGTHS)
    has_with_rates(overview["message_stats"], {**COUNTS, "confirm": 9, "drop_unroutable": 0, "return_unroutable": 0})
    (node,) = watcher.get("nodes")
    has(node, int, "fd_used disk_free mem_used mem_limit run_queue sockets_used")
    assert (node["partitions"], node["running"], node["mem_alarm"]) == ([], True, False)
    (vhost,) = (quote_plus(one["name"]) for one in watcher.get("vhosts"))
    assert watcher.get(f"aliveness-test/{vhost}") == {"status": "ok"}
    assert [(one["vhost"], one["state"]) for one in watcher.get(f"vhosts/{vhost}/connections")] == [("/", "running")]
    has_with_rates(watcher.get(f"exchanges/{vhost}")[0]["message_stats"], {"publish_in": 9, "publish_out": 9})
    queue = watcher.get(f"queues/{vhost}")[0]
    has(queue, int, "consumers memory message_bytes")
    has_with_rates(queue, LENGTHS)
    has_with_rates(queue["message_stats"], COUNTS)
    assert isinstance(watcher.get(f"queues/{vhost}/jobs/bindings"), list)


def test_a_costly_search_is_refused_before_it_is_compiled(watcher):
    search = "queues/%2F?page=1&use_regex=true&name="
    for pattern, reason in (
        (r"\W" * 3000, "6000 bytes"),
        (r"\W" * 33, "33 classes"),
        (r"[\s\S]" * 33, "33 classes"),
        ("[a" + r"~~\S" * 32 + "]", "33 classes"),
        (r"(a)\g<1>", "subroutine"),
    ):
        assert reason in watcher.refused(400, "GET", search + quote_plus(pattern))
    assert watcher.get(search + quote_plus(r"^(?!amq)[J-K]\w{3}$"))["item_count"] == 1


def test_keda(watcher):
    page = watcher.get(f"queues/%2F?page=1&use_regex=true&pagination=false&name={quote_plus('^jo.+$')}&page_size=100")
    assert (page["page_count"], len(page["items"])) == (1, 1)
    for queue in (page["items"][0], watcher.get("queues/%2F/jobs")):
        assert queue.items() >= {"name": "jobs", **LENGTHS}.items()
        has(queue, float, "message_stats.publish_details.rate message_stats.deliver_get_details.rate")


@pytest.mark.extended
@pytest.mark.usefixtures("watcher")
def test_flower(node):
    address = node.http.replace("//", "//watcher:secret@") + "/api/"
    brokers = [f"amqp://127.0.0.1:{node.port}{vhost}" for vhost in ("", "//")]
    printed = subprocess.check_output([os.environ["API_TOOLS"], "-c", FLOWER, address, *brokers])
    (first,), (second,) = json.loads(printed)
    for queue in (first, second):
        assert queue.items() >= {"name": "jobs", "consumers": 1, **LENGTHS}.items()


def test_the_dashboard_rabbitmq_overview(node, api, watcher):
    api.put("cluster-name", name="shop")
    with urlopen(node.http + "/metrics/rabbitmq") as answer:
        text = answer.read().decode()
    series = {name: int(value) for name, value in re.findall(r"^rabbitmq_(\w+)(?:{.*})? (\d+)$", text, re.M)}
    overview = watcher.get("overview")
    assert overview["cluster_name"] == "shop"
    # Every panel multiplies by this series.
    labels = f'rabbitmq_cluster="{overview["cluster_name"]}",rabbitmq_endpoint="aggregated",rabbitmq_node="{overview["node"]}"'
    assert f"rabbitmq_identity_info{{{labels}}} 1\n" in text
    messages = {
        "received": 9, "routed": 9, "confirmed": 9, "unroutable_dropped": 0, "unroutable_returned": 0, "redelivered": 0,
        "delivered_consume_manual_ack": 4, "delivered_consume_auto_ack": 0, "delivered_get_manual_ack": 0,
        "delivered_get_auto_ack": 0, "get_empty": 0, "acknowledged": 1,
    }
    expected = {
        "build_info": 1, "queue_messages_ready": 5, "queue_messages_unacked": 3, "queues": 2, "connections": 1, "channels": 1,
        "consumers": 1, "channel_consumers": 1, "global_publishers": 1, "queues_created_total": 2, "queues_deleted_total": 0,
        "channels_opened_total": 1, "channels_closed_total": 0, "connections_opened_total": 1, "connections_closed_total": 0,
        **{f"global_messages_{name}_total": count for name, count in messages.items()},
    }
    assert {name: series[name] for name in expected} == expected
    left = series["resident_memory_limit_bytes"] - series["process_resident_memory_bytes"]
    assert left == pytest.approx(overview["mem_limit"] - overview["mem_used"], abs=1 << 20)
    assert all(series[f"process_max_{kind}"] > series[f"process_open_{kind}"] > 0 for kind in ("fds", "tcp_sockets"))
    assert series["disk_space_available_bytes"] > 0
