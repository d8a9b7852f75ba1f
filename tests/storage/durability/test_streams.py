"""Streams on a single broker: restarts, retention, stored offsets, and what operators see."""

import time
import urllib.request

import pytest

from support.backups import Backups
from support.client import Client
from support.jobs import ctl_queues
from support.messages import browse, transfer
from support.node import after
from support.previews import Previewed
from support.publishing import declare, fill
from support.steps import channel_refused
from support.streams import NAME, STREAM, Reader, append, check_skips_at_startup
from support.waiting import until

PATH = "queues/%2F/q"
SMALL_MEMORY = "memory: {queue: 1 MiB}\njournal: {segment_size: 8 MiB}"


def stream(node, **settings):
    return declare(node, queue_type="stream", **settings)


def padded(numbers, size=1000):
    return (f"{number:<{size}}" for number in numbers)


def append_many(node, bodies):
    """Publishes without waiting for each confirm."""
    channel = node.channel(confirms=False)
    append(channel, "q", bodies)
    channel.tx_select()
    channel.tx_commit()


def readers(node):
    return {it["name"]: (it["offset"], it["lag"], it["consumers"]) for it in Client(node).get(f"{PATH}/offsets")["readers"]}


def test_a_long_stream_is_replayed_from_any_offset_after_a_restart(make_node, how):
    node = make_node(SMALL_MEMORY).start()
    channel = stream(node)
    append_many(node, padded(range(19_999)))
    until(lambda: node.queue("q")["next_offset"] == 19_999)
    append(channel, "q", [19_999])
    node.restart(how)
    connection = node.connect()
    for first in (0, 4096, 12_345, 19_999):
        reader = Reader(connection, "q", first, prefetch=2000)
        assert reader.through(19_999) == reader.offsets == list(range(first, 20_000))
    assert node.queue("q")["memory"] < 4 << 20


def test_a_named_consumer_continues_at_its_lowest_unprocessed_offset(node, how):
    append(stream(node), "q", range(10))
    first = Reader(node.connect(), "q", "first", {NAME: "audit"}, acks=False)
    waiting = Reader(node.connect(), "q", "last", {NAME: "audit"}, acks=False)
    first.wait(10)
    for tag in (1, 2, 3, 5):
        first.channel.basic_ack(tag)
    until(lambda: readers(node) == {"audit": (3, 7, 2)})
    assert waiting.settled() == []
    first.channel.close()
    assert waiting.through(9) == list(range(3, 10))
    waiting.channel.basic_ack(2, multiple=True)
    waiting.channel.basic_nack(3)
    waiting.channel.basic_ack(7, multiple=True)
    waiting.channel.close()
    # The confirm of this message follows the stored offset in the journal.
    append(node.channel(), "q", [10])
    node.restart(how)
    assert Reader(node.connect(), "q", "next", {"x-stream-automatic-offset-tracking": True}, consumer_tag="audit").through(10) == list(range(5, 11))


def test_an_operator_sets_and_deletes_offsets(node, how):
    append(stream(node), "q", range(10))
    api, path = Client(node), f"{PATH}/offsets/audit"
    assert "set the offset" in ctl_queues(node, "set-offset", "q", "audit", "8")
    node.restart(how)
    assert ctl_queues(node, "offsets", "q").splitlines()[1].split()[:4] == ["audit", "true", "8", "2"]
    with urllib.request.urlopen(f"{node.http}/metrics") as metrics:
        assert 'fairlead_stream_lag_messages{consumer="audit",queue="q",vhost="/"} 2' in metrics.read().decode()
    reader = Reader(node.connect(), "q", "first", {NAME: "audit"})
    assert reader.through(9) == [8, 9]
    assert "stop the consumer first" in api.refused(400, "PUT", path, offset=0)
    reader.channel.close()
    assert "offset" in api.refused(400, "PUT", path, offset=-1)
    assert api.add_user("blind", read="^$").request("DELETE", path)[0] in (401, 403)
    assert api.request("DELETE", f"{path}?dry_run=true")[0] == 400
    ctl_queues(node, "delete-offset", "q", "audit")
    assert "no stored offset" in api.refused(404, "DELETE", path)
    assert "expected a stream" in api.refused(400, "GET", f"{fill(node, 'other')}/offsets")


def test_an_idle_stream_removes_old_messages_and_keeps_its_offsets(node, how):
    append(stream(node, max_age="1s"), "q", range(5))
    until(lambda: node.queue("q")["first_offset"] == 5)
    assert Client(node).get("discards")["reasons"]["retention"] == 5
    node.restart(how)
    reader = Reader(node.connect(), "q", "first")
    append(node.channel(), "q", [5])
    assert reader.through(5) == reader.offsets == [5]


def test_a_reader_that_retention_overtakes_continues_at_the_oldest_message(make_node):
    node = make_node(SMALL_MEMORY).start()
    channel = stream(node, max_length_bytes=1_000_000, stream_max_segment_size_bytes=100_000)
    reader = Reader(node.connect(), "q", "first", prefetch=1, acks=False)
    append(channel, "q", [0])
    reader.wait(1)
    append_many(node, padded(range(1, 20_000)))
    first = until(lambda: (it := node.queue("q"))["next_offset"] == 20_000 and it["message_bytes"] < 1_001_100 and it["first_offset"])
    # Each message counts about 100 bytes besides its body.
    assert node.queue("q")["message_bytes"] >= 1_000_000 and 19_080 < first < 19_100
    reader.acks = True
    reader.channel.basic_ack(1)
    assert reader.through(19_999) == [0, *range(first, 20_000)]
    assert [it["skipped"] for it in Client(node).get(f"{PATH}/offsets")["readers"]] == [first - 1]
    assert until(lambda: node.queue("q")["finding"], pause=0.2)["code"] == "reader_overtaken"
    Client(node).put(f"{PATH}/offsets/absent", offset=7)
    assert Client(node).get(f"{PATH}/offsets")["readers"][0]["skipped"] == first - 7


@pytest.mark.long
def test_hung_and_stopped_consumers_are_reported_as_soon_as_retention_passes_them(node):
    api, channel = Client(node), stream(node)
    api.put(f"{PATH}/offsets/stopped", offset=0)
    hung = Reader(node.connect(), "q", arguments={NAME: "hung"}, prefetch=10, acks=False)
    append(channel, "q", range(10))
    hung.wait(10)
    append_many(node, range(10, 200))
    api.put("policies/%2F/short", pattern="", definition={"max-age": "1s"})
    until(lambda: node.queue("q")["first_offset"] == 200, pause=0.1)
    assert [it["skipped"] for it in api.get(f"{PATH}/offsets")["readers"]] == [190, 200]
    with urllib.request.urlopen(f"{node.http}/metrics") as metrics:
        assert b'fairlead_stream_skipped_total{queue="q",vhost="/"} 390' in metrics.read()
    until(lambda: any('200 by "stopped", 190 by "hung"' in it["summary"] for it in api.get("findings")), pause=0.2)


def test_the_offsets_name_a_requeued_message_that_holds_one_back(node):
    append(stream(node), "q", range(3))
    reader = Reader(node.connect(), "q", "first", {NAME: "billing"}, acks=False)
    reader.wait(3)
    reader.channel.basic_nack(2)
    reader.channel.basic_ack(3, multiple=True)
    until(lambda: [line.split()[-1] for line in ctl_queues(node, "offsets", "q").splitlines()] == ["HELD_AT", "1"], pause=0.1)


def test_policies_for_queues_do_not_drop_messages_and_retention_is_previewed(node):
    api, channel = Client(node), stream(node)
    api.put("policies/%2F/all", pattern="", definition={"max-length": 1, "message-ttl": 0, "expires": 1})
    append(channel, "q", range(3))
    after(time.time() + 1)
    policy = {"pattern": "", "apply-to": "streams", "priority": 1}
    assert Previewed(api, "PUT", "policies/%2F/keep", definition={"max-age": "1h"}, **policy).counts == (0, 0)
    assert "7D" in api.refused(400, "PUT", "policies/%2F/keep", definition={"max-age": "7d"}, **policy)
    shorter = Previewed(api, "PUT", "policies/%2F/keep", definition={"max-age": "1s"}, **policy)
    assert shorter.counts == Previewed(api, "DELETE", PATH).counts == (3, 0)
    shorter.confirm()
    until(lambda: node.queue("q")["messages"] == 0)
    assert node.queue("q")["effective_settings"] == [{"name": "max-age", "value": "1s", "source": "policy"}]


def test_the_api_browses_from_an_offset_or_a_time_and_removes_nothing(make_node):
    node = make_node(SMALL_MEMORY).start()
    api, channel = Client(node), stream(node)
    append_many(node, range(10_000))
    until(lambda: node.queue("q")["next_offset"] == 10_000)
    after(time.time() + 0.002)
    append_many(node, range(10_000, 20_000))
    until(lambda: node.queue("q")["next_offset"] == 20_000)
    middle = api.post(f"{PATH}/browse", offset=10_000)[0]["arrived_at"]
    for start, first in [({}, 0), ({"offset": 5000}, 5000), ({"offset": 19_998}, 19_998), ({"time": middle}, 10_000)]:
        found = api.post(f"{PATH}/browse", count=2, **start)
        assert [(it["offset"], int(it["payload"])) for it in found] == [(first, first), (first + 1, first + 1)]
    assert ctl_queues(node, "browse", "q", "--offset", "7", "--count", "1").splitlines()[1].split()[0] == "7"
    other, one = fill(node, "other", 2), api.post(f"{PATH}/browse")[0]["id"]
    refused = {"get": {"ackmode": "ack_requeue_false"}, "move": {"destination": "other"}, "retry": {}, "discard": {}, "edit": {"id": one}}
    for action, fields in refused.items():
        assert api.request("POST", f"{PATH}/{action}", fields)[0] == 400, action
    for query in ("", "?dry_run=true"):
        assert "not supported" in api.refused(400, "DELETE", f"{PATH}/contents{query}")
    assert "require a stream" in api.refused(400, "POST", f"{other}/browse", offset=1)
    assert transfer(api, f"{other}/move", destination="q") == 2
    assert [it["offset"] for it in browse(api, PATH, offset=20_000)] == [20_000, 20_001]
    with channel_refused(406):
        channel.queue_delete("q", if_empty=True)


@pytest.mark.parametrize(
    "arguments",
    [{"x-stream-offset": "bogus"}, {"x-stream-filter": 1}, {"x-stream-filter": []}, {NAME: ""}, {"x-filter-jms-selector": "a ="}],
    ids=str,
)
def test_an_invalid_consumer_argument_is_refused(node, arguments):
    stream(node)
    with channel_refused(406):
        Reader(node.connect(), "q", arguments=arguments)


def test_a_selector_filters_and_a_delay_header_has_no_effect(node):
    channel = stream(node)
    for number in range(6):
        append(channel, "q", [number], headers={"n": number, "nested": {"a": [1]}, "x-opt-delivery-delay": 3_600_000})
    reader = Reader(node.connect(), "q", "first", {"x-filter-jms-selector": "n > 3"})
    assert (reader.through(5), reader.messages[0].properties.headers["nested"]) == ([4, 5], {"a": [1]})


def test_readers_at_many_offsets_that_never_acknowledge_take_little_memory(make_node):
    node = make_node(SMALL_MEMORY).start()
    stream(node)
    append_many(node, padded(range(30_000)))
    until(lambda: node.queue("q")["next_offset"] == 30_000)
    connection = node.connect()
    stalled = [Reader(connection, "q", offset, prefetch=1, acks=False) for offset in range(0, 30_000, 30)]
    assert [reader.numbers(1) for reader in stalled] == [[offset] for offset in range(0, 30_000, 30)]
    assert node.queue("q")["memory"] < 64 << 20


@pytest.mark.extended
def test_an_amqp_0_10_consumer_reads_from_an_offset(node, qpid):
    append(stream(node), "q", range(5))
    client = qpid(node)
    client.put("s", "q", "5", False)
    assert client.read("q", 3, 3) == [["3", 3], ["4", 4], ["5", 5]]


def test_a_backup_and_an_export_keep_the_stream(node, make_node, tmp_path):
    append(stream(node, max_age="7D"), "q", range(5))
    api, backups, restored = Client(node), Backups(tmp_path / "backups"), make_node()
    api.put(f"{PATH}/offsets/audit", offset=3)
    api.put("policies/%2F/p", pattern="", definition={"max-length-bytes": 1 << 30}, **{"apply-to": "streams"})
    backups.create(node, "--name", "first")
    backups.restore(restored)
    times = [[(it["offset"], it["arrived_at"]) for it in browse(Client(it), PATH)] for it in (node, restored.start())]
    assert times[0] == times[1] and readers(restored) == {"audit": (3, 2, 0)}
    imported = make_node().start()
    assert not (Client(imported).post("definitions", **api.get("definitions")) or {}).get("left_out")
    assert (imported.queue("q")["arguments"], imported.queue("q")["policy"]) == (STREAM | {"x-max-age": "7D"}, "p")


@pytest.mark.long
def test_a_restarted_broker_reports_the_stored_offsets_that_retention_has_passed(node):
    check_skips_at_startup([node], node.start)
