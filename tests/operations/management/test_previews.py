"""Dry runs and confirmations of destructive actions. Each preview is compared with what the action then does."""

import json
import subprocess
import threading
from contextlib import suppress

import pika
import pytest

from support.messages import numbers, transfer
from support.node import binary
from support.previews import Previewed, check_a_grown_queue_is_not_deleted, check_only_counted_messages_are_taken, hold
from support.publishing import fill
from support.waiting import TIMEOUT, until

TO_DEAD = {"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}


@pytest.fixture(scope="session")
def configuration():
    return "journal: {segment_size: 8 MiB}\nmemory: {queue: 64 KiB}\n"


def lengths(api):
    return {it["name"]: it["messages"] for it in api.get("queues")}


def policy(api, definition, pattern="^q", kind="policies"):
    return Previewed(api, "PUT", f"{kind}/%2F/cap", pattern=pattern, definition=definition)


@pytest.mark.parametrize("kind", ["policies", "operator-policies"])
def test_expires_names_the_queues_without_consumers(node, api, kind):
    fill(node, "q.idle", 50), fill(node, "q.used", 3)
    node.channel().basic_consume("q.used", print)
    assert api.post(f"{kind}/%2F/cap/preview", pattern="^q", definition={"expires": 1})["would_drop"] == 50
    change = policy(api, {"expires": 1}, kind=kind)
    assert [(it["name"], it["would_delete"], it["would_lose"]) for it in change["queues"]] == [("q.idle", True, 50), ("q.used", False, 0)]
    change.confirm()
    until(lambda: lengths(api) == {"q.used": 3})


def test_a_policy_that_replaces_another_lists_the_lost_settings(node, api):
    fill(node, "q", 50), fill(node, "dead")
    api.put("policies/%2F/keep", pattern="^q", definition=TO_DEAD)
    assert not policy(api, {"max-length": 99, **TO_DEAD})["destructive"]
    roomy = policy(api, {"max-length": 99})
    assert (roomy.counts, roomy["destructive"], roomy["lose_dead_lettering"]) == ((0, 0), True, 1)
    assert policy(api, {"message-ttl": 60_000}).counts == (50, 0)
    change = policy(api, {"max-length": 10})
    changes = {it["name"]: (it["before"], it["after"]) for it in change["queues"][0]["changes"]}
    assert changes == {"max-length": (None, 10)} | {key: (value, None) for key, value in TO_DEAD.items()}
    assert change.counts == (40, 0)
    change.confirm()
    until(lambda: lengths(api) == {"q": 10, "dead": 0})


@pytest.mark.parametrize(
    ("route", "pattern", "kept"),
    [
        pytest.param(TO_DEAD, "^q", 40, id="fixed key"),
        pytest.param(TO_DEAD, "", 10, id="the target gets the limit too"),
        pytest.param({"dead-letter-exchange": "amq.topic"}, "^q", 40, id="any key"),
        pytest.param({"dead-letter-exchange": "amq.direct"}, "^q", 0, id="another key"),
        pytest.param({"dead-letter-exchange": "missing"}, "^q", 0, id="no exchange"),
        pytest.param(TO_DEAD | {"dead-letter-routing-key": "q"}, "^q", 0, id="cycle"),
    ],
)
def test_dead_letters_count_as_lost_unless_a_queue_keeps_them(node, api, route, pattern, kept):
    fill(node, "q", 50), fill(node, "dead")
    for exchange in ("amq.topic", "amq.direct"):
        api.post(f"bindings/%2F/e/{exchange}/q/dead", routing_key="#")
    change = policy(api, {"max-length": 10, **route}, pattern)
    assert change.counts == (40 - kept, kept)
    change.confirm()
    until(lambda: lengths(api) == {"q": 10, "dead": kept})


def test_displaced_messages_are_lost_in_a_retry_loop(node, api):
    fill(node, "q", 50), fill(node, "dead", **{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
    change = policy(api, {"max-length": 10, **TO_DEAD})
    assert change.counts == (40, 0)
    change.confirm()
    until(lambda: lengths(api) == {"q": 10, "dead": 0})


@pytest.mark.parametrize(
    ("kind", "bindings", "counts"),
    [
        pytest.param("direct", ["full q"], (40, 0), id="besides an alternate exchange"),
        pytest.param("direct", ["dead q"], (0, 40), id="no limit"),
        pytest.param("topic", ["dead #", "full q"], (40, 0), id="besides a binding for every key"),
        pytest.param("fanout", ["full q", "also q"], (45, 0), id="two full queues"),
        pytest.param("x-consistent-hash", ["dead 1000", "full 1"], (40, 0), id="by a hash"),
    ],
)
def test_dead_letters_need_room_in_every_queue_that_they_may_reach(node, api, kind, bindings, counts):
    fill(node, "q", 50), fill(node, "dead"), fill(node, "rest")
    for queue in ("full", "also"):
        fill(node, queue, 5, **{"x-max-length": 5})
    api.put("exchanges/%2F/dlx", type=kind, arguments={"alternate-exchange": "amq.fanout"})
    api.post("bindings/%2F/e/amq.fanout/q/rest")
    for queue, key in map(str.split, bindings):
        api.post(f"bindings/%2F/e/dlx/q/{queue}", routing_key=key)
    assert policy(api, {"max-length": 10, "dead-letter-exchange": "dlx"}).counts == counts


def test_dead_letters_are_lost_on_a_way_that_leads_to_no_queue(node, api):
    fill(node, "q", 50), fill(node, "rest")
    api.put("exchanges/%2F/dlx", type="direct", arguments={"alternate-exchange": "amq.fanout"})
    api.post("bindings/%2F/e/amq.fanout/q/rest")
    api.post("bindings/%2F/e/dlx/e/amq.topic", routing_key="q")
    assert policy(api, {"max-length": 10, "dead-letter-exchange": "dlx"}).counts == (40, 0)


@pytest.mark.parametrize(("onward", "counts"), [("q", (40, 0)), ("parked", (0, 40))])
def test_dead_letters_are_lost_in_a_queue_that_they_may_have_come_from(node, api, onward, counts):
    fill(node, "q", 50), fill(node, "parked")
    fill(node, "dead", **{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": onward})
    assert policy(api, {"max-length": 10, **TO_DEAD}).counts == counts


@pytest.mark.parametrize(("limit", "counts"), [(1 << 22, (5, 0)), (1 << 30, (0, 5))])
def test_dead_letters_must_fit_into_a_stream(node, api, limit, counts):
    fill(node, "q")
    api.put("queues/%2F/dead", durable=True, arguments={"x-queue-type": "stream", "x-max-length-bytes": limit})
    for _ in range(5):
        node.channel().basic_publish("", "q", bytes(1 << 20))
    until(lambda: lengths(api)["q"] == 5)
    assert policy(api, {"max-length": 0, **TO_DEAD}).counts == counts


def test_a_limit_in_bytes_counts_the_worst_case(node, api):
    fill(node, "q", 10)
    node.channel().basic_publish("", "q", bytes(1000))
    change = policy(api, {"max-length-bytes": 999})
    assert change.counts == (11, 0)
    change.confirm()
    until(lambda: lengths(api) == {"q": 0})


def test_the_messages_that_a_large_dead_letter_pushes_out_are_counted(node, api):
    fill(node, "q"), fill(node, "dead", 10, **{"x-max-length-bytes": 10})
    node.channel().basic_publish("", "q", bytes(10))
    change = policy(api, {"max-length": 0, **TO_DEAD})
    assert change.counts == (11, 0)
    change.confirm()
    until(lambda: lengths(api) == {"q": 0, "dead": 1})


def test_a_lower_limit_counts_delayed_messages(node, api):
    path = fill(node, "q", 10, **WAITING["messages_delayed"])
    hold(node, "q", 8).basic_nack(multiple=True)
    until(lambda: api.get(path)["messages_delayed"] == 8)
    assert [policy(api, {"max-length": limit})["would_lose"] for limit in (1, 5, 10)] == [9, 5, 0]
    fill(node, "dead", **{"x-max-length-bytes": 2 * api.get(path)["message_bytes_ready"]})
    assert policy(api, {"max-length": 1, **TO_DEAD})["would_lose"] == 9


CAP = {"vhost": "/", "name": "cap", "pattern": "^q", "priority": 2, "definition": {"max-length": 10}}
ROOMY = CAP | {"name": "roomy", "priority": 3, "definition": {"max-length": 99}}
ACTIONS = {
    "policy": ("PUT", "policies/%2F/cap", CAP),
    "operator policy": ("PUT", "operator-policies/%2F/cap", CAP),
    "deletion of a policy": ("DELETE", "policies/%2F/high", {}),
    "import": ("POST", "definitions", {"policies": [CAP]}),
    "import whose later policy takes over": ("POST", "definitions/%2F", {"policies": [CAP, ROOMY]}),
    "imported operator policy": ("POST", "definitions", {"parameters": [{"vhost": "/", "name": "o", "component": "operator_policy", "value": CAP}]}),
}


@pytest.mark.parametrize(("method", "path", "body"), ACTIONS.values(), ids=ACTIONS)
def test_a_change_of_limits_removes_no_more_than_its_preview_counted(node, api, method, path, body):
    api.put("policies/%2F/low", **CAP | {"priority": 0})
    api.put("policies/%2F/high", **ROOMY | {"priority": 1})
    fill(node, "q", 30)
    before, first = api.get("definitions"), Previewed(api, method, path, **body)
    fill(node, "q", 1, first=30)
    assert first.counts == (20, 0) and first.is_outdated()
    assert (api.get("definitions"), lengths(api)) == (before, {"q": 31})
    second = Previewed(api, method, path, **body)
    node.channel().basic_get("q", auto_ack=True)
    second.confirm()
    until(lambda: lengths(api) == {"q": 10})


def test_a_token_covers_only_its_request_and_its_queues(node, api):
    path = fill(node, "q", 5)
    change, other = policy(api, {"max-length": 1}), policy(api, {"max-length": 1})
    other.body["definition"] = {"max-length": 2}
    assert other.is_outdated()
    purge = Previewed(api, "DELETE", f"{path}/contents")
    api.delete(f"{path}/contents")
    purge.path = f"{fill(node, 'q2', 3)}/contents"
    assert change.is_outdated() and purge.is_outdated()
    purge = Previewed(api, "DELETE", purge.path)
    node.terminate(), node.start()
    assert purge.is_outdated() and lengths(api) == {"q": 0, "q2": 3}


@pytest.mark.parametrize("arguments", [{}, {"x-max-priority": 2}], ids=["plain", "priorities"])
def test_returned_and_later_messages_are_spared(node, api, arguments):
    for action in ("discard", "move", "purge"):
        check_only_counted_messages_are_taken(node, api, action, action, **arguments)


def test_a_confirmed_purge_covers_stored_pages(node, api):
    check_only_counted_messages_are_taken(node, api, "q", "purge", count=12_000)


def test_a_retry_spares_returned_messages(node, api):
    dead, _ = fill(node, "dead"), fill(node, "q", 5, **{f"x-{key}": value for key, value in TO_DEAD.items()})
    hold(node, "q", 5).basic_nack(multiple=True, requeue=False)
    until(lambda: lengths(api)["dead"] == 5)
    worker, summary = hold(node, "dead", 3), api.post(f"{dead}/summary")
    worker.close()
    assert (transfer(api, f"{dead}/retry", until=summary["until"]), numbers(api, dead)) == (2, [0, 1, 2])


def test_scattered_held_messages_fit_into_a_token(node, api):
    path, worker = fill(node, "q", 1200), hold(node, "q", 1200)
    for tag in range(1, 1200, 2):
        worker.basic_nack(tag)
    until(lambda: api.get(path)["messages_ready"] == 600)
    purge = Previewed(api, "DELETE", f"{path}/contents")
    worker.close()
    assert len(purge["confirm"]) < 4000 and purge.confirm()["messages"] > 0
    assert set(numbers(api, path)) >= set(range(1, 1200, 2))


WAITING = {
    "messages_delayed": {"x-delayed-retry-min": 3_600_000, "x-delayed-retry-type": "all"},
    "messages_dlx": {"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once"},
}


@pytest.mark.parametrize("state", WAITING)
def test_a_purge_counts_messages_that_are_not_ready(node, api, state):
    path, worker, purges = fill(node, "q", 5, **WAITING[state]), hold(node, "q", 2), []
    for tag in (1, 2):
        worker.basic_reject(tag, requeue=state == "messages_delayed")
        until(lambda tag=tag: api.get(path).get(state) == tag)
        purges.append(Previewed(api, "DELETE", f"{path}/contents"))
    assert [it["would_lose"] for it in purges] == [4, 5] and purges[0].is_outdated()
    assert Previewed(api, "DELETE", path).counts == (5, 0)
    assert purges[1].confirm() == {"messages": 5} and not api.get(path).get(state)
    fill(node, "q", 1, **WAITING[state])
    hold(node, "q", 1).basic_reject(1, requeue=state == "messages_delayed")
    until(lambda: api.get(path).get(state) == 1)
    assert purges[1].is_outdated(), "the token covers another message than it has counted"


def test_a_grown_queue_is_not_deleted(node, api):
    check_a_grown_queue_is_not_deleted(node, api, "q")
    Previewed(api, "DELETE", "queues/%2F/q").confirm()
    node.kill(), node.start()
    assert lengths(api) == {}


def test_a_deletion_that_races_with_a_publisher_removes_no_uncounted_message(node, api):
    channel = node.channel()

    def publish(name):
        with suppress(pika.exceptions.UnroutableError, pika.exceptions.NackError):
            for _ in range(5):
                channel.basic_publish("", name, b"", mandatory=True)

    for name in map(str, range(20)):
        channel.queue_declare(name)
        deletion = Previewed(api, "DELETE", f"queues/%2F/{name}")
        (publisher := threading.Thread(target=publish, args=(name,))).start()
        is_kept = deletion.is_outdated()
        publisher.join()
        if is_kept:
            assert lengths(api)[name] == 5
        else:
            until(lambda name=name: f'name="{name}" messages=0' in node.log())


def test_deletions_name_the_routes_that_they_break(node, api):
    api.put("exchanges/%2F/x", type="fanout")
    api.put("exchanges/%2F/main", type="direct", arguments={"alternate-exchange": "x"})
    fill(node, "q", 3, **{"x-dead-letter-exchange": "x"}), fill(node, "dead")
    api.post("bindings/%2F/e/x/q/dead")
    for path in ("queues/%2F/dead", "exchanges/%2F/x"):
        deletion = Previewed(api, "DELETE", path)
        assert [it["name"] for it in deletion["queues"] if it["loses_dead_lettering"]] == ["q"]
    assert deletion["lose_alternate"] == ["main"]
    deletion.confirm()
    api.refused(404, "GET", "exchanges/%2F/x")


def test_a_grown_virtual_host_is_not_deleted(api):
    api.put("vhosts/v"), api.put("queues/v/q")
    first = Previewed(api, "DELETE", "vhosts/v")
    api.post("exchanges/v/amq.default/publish", routing_key="q", payload="")
    second = Previewed(api, "DELETE", "vhosts/v")
    assert first.is_outdated() and second.counts == (1, 0)
    second.confirm()
    api.refused(404, "GET", "vhosts/v")


def test_bad_options_and_missing_rights_change_nothing(node, api):
    path, user = fill(node, "q", 3), api.add_user("user", configure="", read="")
    for target in (path, f"{path}/contents"):
        for query in ("confirm=", "confirm=1.2_u3", "dry_run=yes", "dry_run", "dry_run=true&confirm=1"):
            api.refused(400, "DELETE", f"{target}?{query}")
        token = Previewed(api, "DELETE", target)["confirm"]
        for query in ("dryRun=true", "dryrun=true", f"confrim={token}", f"confirm={token}0", f"confirm={token[:-1]}"):
            api.refused(400, "DELETE", f"{target}?{query}")
        for body in ({"dry_run": True}, b"mode=purge&dry_run=true", b"{'dry_run': True}"):
            assert api.request("DELETE", target, body)[0] == 400
        for query in ("dry_run=true", f"confirm={token}"):
            user.refused(403, "DELETE", f"{target}?{query}")
        assert api.delete(f"{target}?dry-run=true")["preview"]["would_lose"] == 3
    for method, target, body in (ACTIONS["policy"], ACTIONS["import"], ("PUT", "queues/%2F/new", {})):
        assert api.request(method, target, body | {"dry_run": True})[0] == 400
    assert "if-empty" in api.refused(400, "DELETE", f"{path}?dry_run=true&if-empty=true")
    assert "confirm" in api.refused(400, "POST", f"{path}/discard?confirm=1")
    assert lengths(api) == {"q": 3}


@pytest.mark.parametrize("line", ['policies set p ^q {"max-length":0}', "definitions import -", "queues purge q", "purge q", "queues delete q"])
def test_ctl_previews_and_confirms(node, api, line):
    def run(*options):
        command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", *line.split(), *options]
        file = json.dumps({"policies": [CAP | {"definition": {"max-length": 0}}]})
        return subprocess.run(command, input=file, capture_output=True, text=True, timeout=TIMEOUT)

    fill(node, "q", 3)
    shown = run("--dry-run").stdout
    assert "in total: up to 3 messages lost" in shown
    fill(node, "q", 1, first=3)
    assert (run("--confirm", shown.split()[-1]).returncode, lengths(api)["q"]) == ((0, 1) if "purge" in line else (1, 4))
    assert run("--confirm", json.loads(run("--dry-run", "--json").stdout)["preview"]["confirm"]).returncode == 0
    until(lambda: not lengths(api).get("q"))


def test_the_purge_of_a_key_spares_returned_and_later_messages(node, api):
    api.put("queues/%2F/fair", durable=True, arguments={"x-fair-key": "t"})

    def send(*bodies):
        for body in bodies:
            api.post("exchanges/%2F/amq.default/publish", routing_key="fair", payload=body, properties={"headers": {"t": body[0]}})

    send("a1", "a2", "a3", "a4", "a5", "b1")
    worker, path = hold(node, "fair", 4), "queues/%2F/fair/keys?key=a"
    early = api.delete(f"{path}&dry_run=true")["preview"]
    worker.close()
    send("a6")
    assert "another queue or key" in api.refused(409, "DELETE", f"queues/%2F/fair/keys?key=b&confirm={early['confirm']}")
    assert api.delete(f"{path}&confirm={early['confirm']}")["messages"] == early["would_lose"] == 2
    assert sorted(it["payload"] for it in api.post("queues/%2F/fair/browse", count=10)) == ["a1", "a2", "a3", "a6", "b1"]


def test_a_lower_limit_counts_unacknowledged_messages(node, api):
    fill(node, "q", 20)
    worker = hold(node, "q", 20)
    for harmless in ({"max-length": 20}, {"max-length-bytes": 1000}, {"max-length": 2, "overflow": "reject-publish"}):
        assert not policy(api, harmless)["destructive"]
    assert policy(api, {"max-length-bytes": 5}).counts == (20, 0)
    change = policy(api, {"max-length": 2})
    assert change.counts == (18, 0)
    worker.close()
    change.confirm()
    until(lambda: lengths(api) == {"q": 2})


def test_a_short_time_to_live_counts_unacknowledged_messages(node, api):
    fill(node, "q", 20)
    worker = hold(node, "q", 20)
    assert not policy(api, {"message-ttl": 86_400_000})["destructive"]
    assert policy(api, {"message-ttl": 0}).counts == (20, 0)
    api.put("policies/%2F/high", **ROOMY)
    api.put("policies/%2F/low", pattern="^q", definition={"message-ttl": 1})
    change = Previewed(api, "DELETE", "policies/%2F/high")
    assert (change["would_expire"], change["destructive"]) == (20, True)
    change.confirm()
    worker.close()
    until(lambda: lengths(api) == {"q": 0})


@pytest.mark.parametrize("definition", [{"message-ttl": 60_000}, {"max-length": 99}], ids=str)
def test_a_token_stays_valid_while_consumers_keep_up(node, api, definition):
    fill(node, "q")
    change = policy(api, definition)
    fill(node, "q", 5)
    with hold(node, "q", 5):
        change.confirm()
