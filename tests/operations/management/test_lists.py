"""Lists of the HTTP API: pages, order, columns, rates and samples."""

import re
import time
from pathlib import Path
from types import SimpleNamespace
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import urlopen

import pytest
from pika import spec

from support.raw import Raw
from support.steps import connection_refused
from support.waiting import pump_until, until

# Each list, and a column in which its items differ.
LISTS = {
    "queues": "name", "queues/%2F": "name", "queues/detailed": "name", "exchanges": "name", "vhosts": "name",
    "bindings": "destination", "exchanges/%2F/amq.fanout/bindings/source": "destination",
    "queues/%2F/a/bindings": "source", "connections": "peer_port", "connections/username/guest": "name",
    "channels": "name", "consumers": "consumer_tag", "users": "name", "policies": "name",
    "vhosts/%2F/permissions": "user", "feature-flags": "name",
}
SAMPLES = "&".join(f"{kind}_age=600&{kind}_incr=5" for kind in ("lengths", "msg_rates", "data_rates", "node_stats"))


def test_every_list_has_pages_an_order_and_columns(node, api):
    for name in "bca":
        channel = node.channel()
        channel.queue_declare(name)
        channel.queue_bind(name, "amq.fanout")
        channel.queue_bind(name, "amq.direct")
        channel.basic_consume(name, print)
        api.put(f"vhosts/{name}")
        api.put(f"policies/%2F/{name}", pattern=name, definition={"max-length": 5})
        api.add_user(name)
    until(lambda: len(api.get("consumers")) == 3)
    for path, column in LISTS.items():
        expected = [{column: value} for value in sorted(one[column] for one in api.get(path))]
        asked = f"{path}/?sort={column}&columns={column},unknown"
        assert api.get(asked) == expected, path
        page = api.get(f"{asked}&sort_reverse=true&page=2&page_size=1")
        assert (page["items"], page["page_count"]) == ([expected[-2]], len(expected)), path


def test_queues_are_filtered_then_sorted_by_a_nested_number_then_cut(node, api):
    channel = node.channel()
    for name, count in {'job "a"': 9, "job b": 10, "job c": 0, "other": 11}.items():
        channel.queue_declare(name, arguments={"x-max-length": 20, "x-expires": 600_000})
        for _ in range(count):
            channel.basic_publish("", name, b"")
    page = api.get("queues?page=1&page_size=2&name=JOB&sort=message_stats.publish&sort_reverse=true&columns=name,arguments.x-max-length")
    assert page["items"] == [{"name": name, "arguments": {"x-max-length": 20}} for name in ("job b", 'job "a"')]
    assert (page["item_count"], page["filtered_count"], page["total_count"]) == (2, 3, 4)
    asked = "queues/%2F/other?columns=name,messages,message_stats&disable_stats=true"
    assert api.get(asked) == {"name": "other"}
    assert api.get(asked + "&enable_queue_totals=true") == {"name": "other", "messages": 11}


def test_what_is_wrong_or_not_there_is_named(node, api):
    for status, path, reason in [
        (400, "queues?sort_reverse=yes", 'sort_reverse is "yes", expected true or false'),
        (400, "overview?lengths_age=60&lengths_incr=0", 'lengths_incr is "0", expected whole seconds'),
        (400, "queues?columns=" + "a," * 101, "101 columns are named, expected at most 100"),
        (400, "queues?sort=a&sort=b", "duplicate field `sort`"),
        (404, "channels/none", "no channel 'none'"),
        (404, "connections/none/channels", "no connection 'none'"),
        (404, "nodes/none/memory", "no node 'none'"),
        (404, "federation-links/none", "no virtual host 'none'"),
    ]:
        assert reason in api.refused(status, "GET", path)
    with pytest.raises(HTTPError) as refused:
        urlopen(node.http + "/metrics", b"")
    assert b'"reason":"method POST is not allowed for this path"' in refused.value.read()


def test_a_virtual_host_named_detailed_keeps_its_address(api):
    api.put("vhosts/detailed")
    api.put("queues/detailed/inside")
    api.put("queues/%2F/outside")
    assert api.get("queues/detailed?columns=name") == [{"name": "inside"}]


def test_a_queue_names_its_policy_and_its_consumers(node, api):
    api.put("policies/%2F/short", pattern="", definition={"max-length": 5, "message-ttl": 9})
    api.put("operator-policies/%2F/upper", pattern="", definition={"max-length": 6, "message-ttl": 8, "max-length-bytes": 7})
    api.put("queues/%2F/q", arguments={"x-single-active-consumer": True, "x-consumer-timeout": 90_000})
    channel = node.channel()
    for tag in ("first", "second"):
        channel.basic_consume("q", print, consumer_tag=tag)
    until(lambda: len(api.get("consumers")) == 2)
    queue = api.get("queues/%2F/q")
    assert queue["effective_policy_definition"] == {"max-length": 5, "message-ttl": 8, "max-length-bytes": 7}
    assert (queue["policy"], queue["operator_policy"]) == ("short", "upper")
    assert (queue["single_active_consumer_tag"], queue["exclusive_consumer_tag"]) == ("first", None)
    consumers = {(one["consumer_tag"], one["activity_status"], one["consumer_timeout"]) for one in queue["consumer_details"]}
    assert consumers == {("first", "up", 90_000), ("second", "waiting", 90_000)}


def test_channels_and_connections_are_found_only_by_who_may_see_them(node, api):
    api.put("vhosts/hidden")
    stranger = api.add_user("stranger")
    connection = node.connect(virtual_host="hidden")
    channel = connection.channel(7)
    channel.queue_declare("q")
    channel.basic_consume("q", print)
    node.channel()
    (consumer,) = until(lambda: api.get("consumers"))
    until(lambda: len(api.get("channels")) == 2)
    details = consumer["channel_details"]
    one, of_connection = f"channels/{quote(details['name'])}", f"connections/{quote(details['connection_name'])}/channels"
    assert api.get(one)["consumer_details"] == [consumer]
    assert [one["number"] for one in api.get(of_connection)] == [7]
    assert stranger.refused(404, "GET", one) and stranger.refused(404, "GET", of_connection)
    assert stranger.get("connections/username/guest") == []
    assert stranger.get("queues/detailed") == []
    assert stranger.refused(403, "DELETE", "connections/username/guest")
    api.delete("connections/username/stranger?reason=another")
    api.delete("connections/username/guest?reason=enough")
    with connection_refused(320, "CONNECTION_FORCED - enough"):
        pump_until(connection, lambda: False, "connection.close")


def sampled(api, path, figure):
    """A figure and its details."""
    found = api.get(f"{path}?{SAMPLES}")
    *outer, name = figure.split(".")
    found = found[outer[0]] if outer else found
    return found[name], found[f"{name}_details"]


def await_round(api, meanwhile=lambda: None, pause=0.05):
    """Waits until samples were taken once more."""

    def newest():
        meanwhile()
        samples = sampled(api, "exchanges/%2F/amq.fanout", "message_stats.publish_in")[1]["samples"]
        # Before its first round, an object has one sample of the present moment.
        return samples[0] if len(samples) > 1 else None

    before = newest()
    until(lambda: newest() != before, "a round of samples", pause=pause)


def test_samples_and_rates_follow_what_clients_do(node, api):
    until(lambda: len(sampled(api, "overview", "queue_totals.messages")[1]["samples"]) > 1, "the first rounds")
    channel = node.channel()
    for name in "ab":
        channel.queue_declare(name)
        channel.queue_bind(name, "amq.fanout")
    for _ in range(20):
        channel.basic_publish("amq.fanout", "", b"")
    tags = [channel.basic_get("a")[0].delivery_tag for _ in range(7)]
    channel.basic_ack(tags[2], multiple=True)
    channel.basic_publish("amq.direct", "nobody", b"")
    await_round(api)
    (connection,) = until(lambda: api.get("connections"))
    for path, figures in {
        "queues/%2F/a": {"messages": 17, "messages_ready": 13, "message_stats.publish": 20, "message_stats.deliver_get": 7, "message_stats.ack": 3},
        "exchanges/%2F/amq.direct": {"message_stats.publish_in": 1, "message_stats.publish_out": 0},
        "vhosts/%2F": {"messages": 37, "message_stats.publish": 21, "message_stats.ack": 3, "recv_oct": connection["recv_oct"]},
        "overview": {"queue_totals.messages_unacknowledged": 4, "message_stats.confirm": 21, "churn_rates.queue_created": 2},
        f"connections/{quote(connection['name'])}": {"send_oct": connection["send_oct"]},
        f"nodes/{connection['node']}": {"sockets_used": 1},
    }.items():
        for figure, expected in figures.items():
            value, details = sampled(api, path, figure)
            values, times = ([one[name] for one in details["samples"]] for name in ("sample", "timestamp"))
            assert (value, values[0], values[-1]) == (expected, expected, 0), (path, figure)
            assert times[0] - times[1] == 5000 and details["rate"] == (values[0] - values[1]) / 5, (path, figure)
            assert details["avg_rate"] == pytest.approx(expected / 5 / (len(values) - 1))
    channel.queue_delete("a")
    await_round(api)
    value, details = sampled(api, "vhosts/%2F", "message_stats.ack")
    assert (value, details["rate"], sampled(api, "vhosts/%2F", "messages")[1]["samples"][0]["sample"]) == (3, 0, 20)
    assert api.get("queues/%2F/b")["message_stats"]["publish_details"] == {"rate": 0}


def test_a_channel_shows_its_unconfirmed_publishes_while_its_connection_is_busy(node, api):
    with Raw.open(SimpleNamespace(host="127.0.0.1", port=node.port, user="guest", password="guest", vhost="/")) as raw:

        def unconfirmed():
            raw.publish(2, "", "nowhere")
            return [channel["messages_unconfirmed"] for channel in api.get("channels?sort=number")]

        raw.open_channel(1)
        raw.open_channel(2)
        raw.call(1, spec.Confirm.Select(), spec.Confirm.SelectOk)
        # A publish without its content waits for as long as the test wants.
        raw.method(1, spec.Basic.Publish(routing_key="nowhere"))
        until(lambda: unconfirmed() == [1, 0])
        raw.header(1, 0)
        raw.expect(1, spec.Basic.Ack)
        until(lambda: unconfirmed() == [0, 0])


@pytest.fixture
def one_arena(monkeypatch):
    """Each arena keeps free memory, so with several the resident size depends on which threads have done the work."""
    monkeypatch.setenv("MALLOC_ARENA_MAX", "1")


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.usefixtures("one_arena")
def test_what_ten_thousand_busy_queues_cost(node, api, capsys):
    """Prints processor times, and holds the memory of samples to 5 MB, and that of a finding to 1 kB."""
    api.put("policies/%2F/quiet", pattern="", definition={"discards": "expected"})
    names, pid = [f"orders.region-{number:05}" for number in range(10_000)], node.process.pid
    channel = node.channel()
    for name in names:
        channel.queue_declare(name, arguments={"x-max-length": 0})
        channel.queue_bind(name, "amq.fanout")

    def publish():
        channel.basic_publish("amq.fanout", "", b"")

    def resident():
        return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1024

    def milliseconds(times, work):
        # The clock of another process's processor time, as clock_getcpuclockid gives it.
        clock = ~pid << 3 | 2
        before = time.clock_gettime(clock)
        for _ in range(times):
            work()
        return f"{(time.clock_gettime(clock) - before) * 1000 / times:.1f} ms"

    for _ in range(100):
        publish()
    before = resident()
    for _ in range(40):
        await_round(api, publish, pause=1)
    grown = resident() - before
    kept = len(sampled(api, f"queues/%2F/{names[0]}", "messages")[1]["samples"])
    lines = {f"memory, with {kept} samples of each queue": f"{grown / 1e6:.2f} MB"}
    api.delete("policies/%2F/quiet")
    before = resident()
    until(lambda: publish() or api.get("findings?page=1&page_size=1")["total_count"] == len(names), "the findings", pause=1)
    for _ in range(8):
        await_round(api, publish, pause=1)
    of_findings = resident() - before
    lines["memory, with a finding for each queue"] = f"{of_findings / 1e6:.2f} MB more"
    for path in ("queues", "queues?columns=name,messages", "queues?page=1&sort=messages"):
        lines[f"GET /api/{path}"] = milliseconds(20, lambda path=path: api.get(path))
    lines["5 s without traffic"] = milliseconds(4, lambda: await_round(api, pause=5))
    with capsys.disabled():
        print("", *(f"{name}: {figure}" for name, figure in lines.items()), sep="\n")
    assert grown < 5e6 and 13 <= kept < 40, "histories have stopped growing, and still cover a minute"
    assert of_findings < 1000 * len(names)
    assert "use pagination" in api.refused(400, "GET", f"queues?{SAMPLES}")
