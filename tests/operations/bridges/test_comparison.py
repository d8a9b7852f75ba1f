"""The comparison that ends a migration between two Fairleads, and the losses that it must report."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import pika
import pytest

from operations.bridges.migration import accepting, api_of, begin, compared, counts, migrate, names
from operations.bridges.parts import Fairlead, Relay, numbers
from support import provided
from support.node import binary
from support.steps import Inbox
from support.waiting import TIMEOUT, pump_until, until

SAME_ID = pika.BasicProperties(delivery_mode=2, message_id="report")
WINDOW = {"x-deduplication-window": 3_600_000}


# Only the core tier always has the development build, which the planted losses need.
def test_five_planted_losses_are_reported_until_each_is_accepted(broker, there, monkeypatch):
    monkeypatch.setenv("PLANT_BRIDGE_LOSSES", "1")
    here, lost = broker(), {"swallow": 4, "pretend": 4, "drop": 4, "misroute": 20, "deduplicate": 19, "healthy": 0}
    here.declare("elsewhere")
    here.declare("deduplicate", arguments=WINDOW)
    for queue in lost:
        there.declare(queue)
        there.send(queue, *numbers(20), properties=SAME_ID)
    begin(here, there, *api_of(there))
    for queue in lost:
        here.send(queue, *numbers(30))
    report = compared(here, there, "--finish", code=3)
    assert counts(report, "missing") == lost == {queue: 50 - here.depth(queue) for queue in lost}
    here.kill()
    here.start()
    first, *others = names(report)
    lines = [line.split() for line in migrate(here, "--check", *api_of(there), *accepting(*others), code=3).splitlines()]
    assert ["swallow", "20", "16", "0", "16", "4", "0"] in lines and ["unexplained", "differences:", "1"] in lines
    assert not compared(here, there, "--finish", *accepting(first, *others))["verified"]
    assert here.api.get("bridges") == []


@pytest.mark.long
def test_losses_on_either_broker_are_reported(here, there):
    queues = ["purged there", "purged here", "replaced", "expired", "consumed"]
    for queue in queues:
        there.declare(queue)
        there.send(queue, *numbers(10))
    begin(here, there, *api_of(there))
    there.api.delete("queues/%2F/purged%20there/contents")
    there.receive("consumed", 3)
    here.api.put("policies/%2F/p", pattern="^expired$", definition={"message-ttl": 1})
    compared(here, there, "--finish", code=3)
    here.receive("consumed", 3)
    assert names(compared(here, there, "--check", code=3)) == ["messages:expired", "messages:purged there"]
    here.api.delete("queues/%2F/purged%20here/contents")
    here.api.delete("queues/%2F/replaced")
    here.declare("replaced")
    assert counts(compared(here, there, "--check", code=3), "missing") == dict.fromkeys(queues, 10) | {"consumed": 0}


@pytest.mark.long
def test_objects_that_differ_are_named_before_anything_moves(here, there):
    there.declare("q", "amq.topic", "a")
    there.send("q", "x")
    begin(here, there, *api_of(there))
    assert compared(here, there, "--check")["verified"]
    assert not json.loads(migrate(here, "--check", "--json"))["verified"]
    there.declare("q", "amq.topic", "b")
    there.declare("late")
    there.api.put("policies/%2F/p", pattern="^q$", definition={"dead-letter-exchange": "e"})
    for node, kind in [(there, "topic"), (here, "direct")]:
        node.api.put("exchanges/%2F/e", type=kind, durable=True)
    assert 'with the key "b" is missing' in migrate(here, "--from", there.url(), *api_of(there))
    assert names(compared(here, there, "--finish", code=3)) == ["bindings:q", "exchange:e", "policy:p", "queue:late"]
    assert there.depth("q") == 1


@pytest.mark.long
def test_bindings_and_policies_that_only_the_target_has_are_named(here, there):
    for queue in ["bound", "expiring", "same"]:
        there.declare(queue, "amq.topic", "a")
    begin(here, there, *api_of(there))
    here.declare("bound", "amq.topic", "b")
    here.api.put("operator-policies/%2F/p", pattern="^expiring$", definition={"expires": 3_600_000})
    assert [it["queues"] for it in compared(here, there, "--finish")["not_checked"]] == [["expiring"], ["bound"]]


@pytest.mark.long
def test_the_restart_of_an_auto_delete_queues_consumer_is_announced_and_is_no_difference(here, there):
    there.api.put("queues/%2F/live", durable=True, auto_delete=True)
    there.send("live", *numbers(10))
    assert "the next one misses the old broker's messages" in begin(here, there, *api_of(there))
    with here.open() as connection:
        Inbox(connection.channel(), "live", auto_ack=True).wait(10)
    here.wait("migrate.queue.live", state="finished")
    here.api.put("queues/%2F/live", durable=True, auto_delete=True)
    assert counts(compared(here, there, "--finish"), "missing") == {"live": 0}


@pytest.mark.long
def test_a_stored_offset_that_is_left_behind_is_a_difference(here, there):
    there.declare("log", arguments={"x-queue-type": "stream"})
    there.send("log", *numbers(10))
    there.ctl("queues", "set-offset", "log", "billing", 4)
    assert 'the stored offsets of stream "log" do not move' in begin(here, there, *api_of(there))
    assert "stored offsets" in str(compared(here, there, "--check")["not_checked"])
    assert names(compared(here, there, "--finish", code=3)) == ["offsets:log"]
    here.ctl("queues", "set-offset", "log", "billing", 4)
    assert compared(here, there, "--finish")["verified"]


@pytest.mark.long
def test_a_target_does_not_expire_and_an_idle_bridge_reports_its_deletion(here, there):
    for queue in ["billing", "paused"]:
        there.declare(queue, "amq.topic", queue)
    begin(here, there, *api_of(there))
    here.ctl("bridges", "pause", "migrate.queue.paused")
    here.api.put("policies/%2F/all", pattern=".*", definition={"expires": 5000})
    here.declare("witness", "amq.topic", "witness")
    until(lambda: "witness" not in here.keys("amq.topic"), "the expiry", pause=0.2)
    assert here.keys("amq.topic") == ["billing", "paused"]
    here.api.delete("queues/%2F/billing")
    here.wait("migrate.queue.billing", state="retrying", error="no queue 'billing'")
    here.declare("billing")
    assert names(compared(here, there, "--check", code=3)) == ["bindings:billing"]


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_a_deduplication_window_drops_nothing_in_either_direction(here, there, protocol):
    days_60 = str(60 * 86_400_000)
    there.declare("pay")
    there.send("pay", *numbers(19), properties=SAME_ID)
    there.api.put("policies/%2F/p", pattern="^pay$", definition={"deduplication-window": 3_600_000})
    there.send("pay", "19", properties=pika.BasicProperties(delivery_mode=2, message_id="report", expiration=days_60))
    begin(here, there, *api_of(there), "--protocol", protocol)
    for step in (["--finish"], ["--abandon", "--from", there.url(), "--protocol", protocol]):
        report = compared(here, there, *step)
        assert report["verified"] and counts(report, "stored") == {"pay": 20}, report
    assert there.bodies("pay", 19) == numbers(19)
    assert there.receive("pay", 1)[0][1].expiration == days_60


@pytest.mark.long
def test_the_translation_between_two_fairleads_is_named_and_can_be_avoided(here, there):
    sent = pika.BasicProperties("tëxt", headers={"price": Decimal("1.25")}, correlation_id=b"\xff", timestamp=1 << 60, cluster_id="c")
    for queue in ["q", "other"]:
        there.declare(queue)
    there.send("q", "x", properties=sent)
    assert begin(here, there, *api_of(there)).count("decimals become doubles") == 1
    assert "AMQP 1.0 messages lose" in migrate(here, "--from", there.url(), *api_of(there), "--queue-protocol", "q=0-9-1")
    compared(here, there, "--finish")
    [(_, received, _)] = here.receive("q", 1)
    assert vars(received) | {"headers": {"price": received.headers["price"]}} == vars(sent)


@pytest.mark.long
def test_a_loss_on_the_way_back_is_reported(here, there):
    there.declare("q")
    begin(here, there, *api_of(there))
    here.send("q", *numbers(10))
    there.api.put("policies/%2F/p", pattern="^q$", definition={"message-ttl": 1})
    abandon = ["--abandon", "--from", there.url()]
    for _ in range(2):
        assert names(compared(here, there, *abandon, code=3)) == ["returned:q"]
    assert counts(compared(here, there, *abandon, "--accept", "returned:q"), "missing") == {"q": 10}


@pytest.mark.long
def test_what_a_stream_trims_or_a_dead_letter_queue_drops_is_missing(here, there):
    there.declare("log", arguments={"x-queue-type": "stream"})
    there.send("log", *[bytes(100_000)] * 100)
    for queue in ["dropped", "kept"]:
        there.declare(queue)
        there.send(queue, *numbers(20))
        here.declare(f"{queue}.dead", arguments={"x-max-length": 5} if queue == "dropped" else {})
        route = {"dead-letter-exchange": "", "dead-letter-routing-key": f"{queue}.dead"}
        here.api.put(f"policies/%2F/{queue}", pattern=f"^{queue}$", definition={"message-ttl": 1, **route})
    here.api.put("policies/%2F/log", pattern="^log$", definition={"max-length-bytes": 5_000_000})
    begin(here, there, *api_of(there))
    missing = counts(compared(here, there, "--finish", code=3), "missing")
    assert missing == {"dropped": 15, "kept": 0, "log": 100 - here.queue("log")["messages"]} and missing["log"] > 0


@pytest.mark.long
def test_a_restart_does_not_clear_a_reported_loss(here, there):
    there.declare("log", arguments={"x-queue-type": "stream"})
    there.send("log", *[bytes(100_000)] * 100)
    there.declare("purged")
    there.send("purged", *numbers(10))
    here.api.put("policies/%2F/log", pattern="^log$", definition={"max-length-bytes": 5_000_000})
    begin(here, there, *api_of(there))
    here.wait("migrate.queue.log", forwarded=100)
    here.send("log", *numbers(100))
    there.api.delete("queues/%2F/purged/contents")
    lost = ["messages:log", "messages:purged"]
    assert names(compared(here, there, "--finish", code=3)) == lost
    for node in [there, here]:
        node.terminate()
        node.start()
    assert names(compared(here, there, "--finish", code=3)) == lost
    compared(here, there, "--finish", *accepting(*lost))


@pytest.mark.long
def test_a_queue_does_not_expire_before_its_return_and_its_deletion_is_reported(here, there):
    for queue in ["expiring", "deleted"]:
        there.declare(queue)
    begin(here, there, *api_of(there))
    for queue in ["expiring", "deleted"]:
        here.send(queue, *numbers(10))
    # A buffer that stays makes the command wait for 15 s between stopping the bridges and the return.
    there.declare("bridge.earlier./.migrate.exchange.e")
    for node, expires in [(there, 3_600_000), (here, 5000)]:
        node.api.put("policies/%2F/p", pattern="^expiring$", definition={"expires": expires})
    abandon = ["--abandon", "--from", there.url(), *accepting("policy:p")]
    with ThreadPoolExecutor() as pool:
        report = pool.submit(compared, here, there, *abandon, code=3)
        until(lambda: not any("exchange" in it["name"] for it in here.api.get("bridges")), "the end of the bridges")
        here.api.delete("queues/%2F/deleted")
        assert counts(report.result(), "missing") == {"expiring": 0, "deleted": 10}
    compared(here, there, *abandon, *accepting("returned:deleted"))
    assert (there.depth("expiring"), here.api.get("bridges")) == (10, [])


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_lost_acknowledgements_are_no_difference(here, there, protocol):
    there.declare("q")
    here.declare("q")
    with Relay(there.port) as relay, here.open() as connection:
        migrate(here, "--from", there.url(port=relay.port), *api_of(there), "--protocol", protocol)
        received = []
        connection.channel().basic_consume("q", lambda *it: received.append(it[3].decode()), auto_ack=True)
        there.send("q", "first")
        until(lambda: there.api.get("queues/%2F/q")["message_stats"]["ack"] == 1)
        relay.muted = "client"
        there.send("q", *numbers(50))
        pump_until(connection, lambda: len(received) > 1)
        relay.cut()
        pump_until(connection, lambda: len(set(received)) == 51)
        assert counts(compared(here, there, "--finish"), "stored") == {"q": len(received)}


@pytest.mark.long
def test_a_crash_during_the_move_reports_the_transient_messages(here, there):
    for queue, mode in [("transient", 1), ("used", 1), ("persistent", 2)]:
        there.declare(queue)
        there.send(queue, *numbers(10), properties=pika.BasicProperties(delivery_mode=mode))
    begin(here, there, *api_of(there))
    here.send("used", "new")
    with subprocess.Popen(
        [binary(), "ctl", "--url", here.http, "--user", "guest:guest", "bridges", "migrate", "--finish", *api_of(there)]
    ) as process:
        until(lambda: not any(it["messages"] for it in there.api.get("queues")), "the move")
        here.kill()
        assert process.wait(TIMEOUT) != 0
    here.start()
    assert counts(compared(here, there, "--finish", code=3), "missing") == {"transient": 10, "used": 10, "persistent": 0}


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["0-9-1", "1.0"])
def test_a_bridge_spares_its_source_while_the_network_fails_and_then_continues(here, there, protocol):
    there.declare("q", arguments={"x-queue-type": "quorum", "x-delivery-limit": 5})
    there.send("q", "unlucky", *numbers(20))
    with Relay(there.port) as relay:
        relay.fatal = b"unlucky"
        here.bridge("b", {"remote": there.remote(relay.port, protocol=protocol), "queue": "q"}, {"queue": "q", "declare": True}, wait=None)
        here.wait("b", failures=3)
        here.wait("b", state="blocked", error="pauses for 10 s", failures=4)
        relay.fatal = None
        here.wait("b", state="running", forwarded=21)


@pytest.mark.long
def test_a_backlog_that_ends_with_an_auto_delete_queue_is_a_difference(here, there):
    for queue, count in [("lost", 500), ("emptied", 1)]:
        there.api.put(f"queues/%2F/{queue}", durable=True, auto_delete=True)
        there.send(queue, *numbers(count))
    here.api.post("definitions", **there.api.get("definitions"))
    with Relay(there.port) as relay, here.open() as connection:
        migrate(here, "--from", there.url(port=relay.port))
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1)
        for queue in ["lost", "emptied"]:
            channel.basic_consume(queue, print)
            here.wait(f"migrate.queue.{queue}", source_consumers=1)
        relay.cut()
        moved, _ = (here.wait(f"migrate.queue.{queue}", state="finished")["forwarded"] for queue in ["lost", "emptied"])
        expected = {"lost": 500 - moved, "emptied": 0}
        assert counts(json.loads(migrate(here, "--check", "--json", code=3).splitlines()[0]), "missing") == expected
        there.api.put("queues/%2F/lost", durable=True, auto_delete=True)
        for name in [it["name"] for it in here.api.get("bridges") if "exchange" in it["name"]]:
            here.wait(name, state="running")
        migrate(here, "--from", there.url(port=relay.port), *api_of(there))
        here.wait("migrate.queue.lost", state="running")
        assert counts(compared(here, there, "--finish", code=3), "missing") == expected


@pytest.mark.long
def test_creating_the_bridges_again_keeps_the_loss_of_a_deleted_source(here, there):
    for queue, count in [("full", 10), ("empty", 0)]:
        there.declare(queue)
        there.send(queue, *numbers(count))
    begin(here, there, *api_of(there))
    for queue in ["full", "empty"]:
        there.api.delete(f"queues/%2F/{queue}")
        here.wait(f"migrate.queue.{queue}", state="retrying")
    assert "the old queue is gone" in begin(here, there, *api_of(there))
    assert counts(compared(here, there, "--finish", code=3), "missing") == {"full": 10}
    begin(here, there, *api_of(there), *accepting("messages:full"))
    assert compared(here, there, "--check")["counts"] == []


@pytest.mark.long
def test_a_deleted_bridge_and_a_remaining_buffer_are_named(here, there):
    there.declare("q")
    begin(here, there, *api_of(there))
    here.api.delete(here.path("migrate.queue.q"))
    there.declare("bridge.earlier./.migrate.exchange.e")
    report = compared(here, there, "--finish")
    assert not report["verified"] and [it["queues"] for it in report["not_checked"]] == [["q"]]
    assert report["warnings"] == ['buffer "bridge.earlier./.migrate.exchange.e" is still on the old broker: delete it there']


@pytest.mark.long
@pytest.mark.parametrize("older", ["source", "target"])
def test_a_migration_works_with_the_previous_release_and_keeps_all_properties(make_node, here, older):
    previous = make_node({}, kind=Fairlead)
    previous.binary = provided("RC_1_FAIRLEAD")
    old, new = (previous.start(), here) if older == "source" else (here, previous.start())
    headers = {"table": {"list": [1, "a", None]}, "bytes": b"\xff", "x-flag": True, "large": 1 << 40}
    sent = pika.BasicProperties("text/plain", "identity", headers, 2, 3, "c", "answers", "600000", "m", 1_700_000_000, "kind", "guest", "app")
    old.declare("q")
    old.send("q", "x", properties=sent)
    begin(new, old, *api_of(old))
    assert compared(new, old, "--finish")["verified"]
    [(_, received, _)] = new.receive("q", 1)
    assert 0 < int(received.expiration) <= 600_000
    assert vars(received) | {"expiration": "600000", "headers": {name: received.headers.get(name) for name in headers}} == vars(sent)


def test_a_named_remote_of_another_virtual_host_is_not_compared_with_the_wrong_one(broker, there):
    there.api.put("vhosts/shop")
    there.api.put("permissions/shop/guest", configure=".*", write=".*", read=".*")
    there.api.put("queues/shop/work", durable=True)
    here = broker(bridges={"remotes": {"old": {"urls": [f"amqp://127.0.0.1:{there.port}/shop"], "user": "guest", "password": "guest"}}})
    here.declare("work")
    assert 'has the virtual host "shop"' in migrate(here, "--from", "old", *api_of(there), code=3)
    assert "bridged queues: 1;" in migrate(here, "--from", "old", *api_of(there))
