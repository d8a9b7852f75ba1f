"""`fairlead ctl bridges migrate`, with a second Fairlead as the old broker."""

import json
import signal
import subprocess
from contextlib import closing

import pika
import pytest

from cluster.members import start, together
from operations.bridges.migration import accepting, api_of, begin, migrate
from operations.bridges.parts import ClusterNode, numbers
from support.node import binary
from support.qpid_clients import Qpid
from support.waiting import TIMEOUT, pump_until, until

FROM_GUEST = pika.BasicProperties(delivery_mode=2, user_id="guest")


def definitions(here):
    """The definitions of the bridges, without their counts."""
    return {it["name"]: it["definition"] | {"migration": None} for it in here.api.get("bridges")}


def expect_refusal(here, arguments, *reasons):
    """Repeats the command until it gives all of these reasons, because a bridge needs a moment to notice some."""
    before, output = definitions(here), ""

    def has_all():
        nonlocal output
        output = migrate(here, *arguments, "--timeout", 0, code=3)
        assert definitions(here) == before
        return all(reason in output for reason in reasons)

    try:
        until(has_all, "the reasons", pause=0.2)
    except AssertionError as failure:
        raise AssertionError(f"{failure}: {output}") from None
    assert "nothing was changed" in output


def addresses(messages):
    return [(method.exchange, method.routing_key, properties.user_id) for method, properties, _ in messages]


@pytest.mark.long
def test_every_shared_queue_moves_with_its_routing_keys_and_user_ids(here, there):
    there.declare("work", "amq.topic", "order.*")
    there.declare("retry", "amq.fanout", arguments={"x-message-ttl": 600_000, "x-dead-letter-exchange": "amq.topic"})
    there.api.put("queues/%2F/transient", durable=False)
    there.api.put("queues/%2F/jobs", durable=True, auto_delete=True)
    there.send("order.paid", *numbers(10), exchange="amq.fanout", properties=FROM_GUEST)
    for queue in ["transient", "jobs"]:
        there.send(queue, *numbers(30))
    begin(here, there)
    output = migrate(here, "--finish")
    assert [here.bodies(queue, here.depth(queue)) for queue in ["transient", "jobs"]] == [numbers(30)] * 2
    with here.open() as connection:
        channel = connection.channel()
        waiting = [channel.basic_get("retry") for _ in range(10)]
        assert addresses(waiting) == [("amq.fanout", "order.paid", "guest")] * 10
        channel.basic_nack(waiting[-1][0].delivery_tag, multiple=True, requeue=False)
    assert here.bodies("work", 10) == numbers(10)
    assert "cannot see unacknowledged" in output
    assert "the migration is finished" not in output


def test_a_finish_that_finds_a_consumer_leaves_every_backlog_in_place(here, there):
    for queue in ["work", "other"]:
        there.declare(queue)
        there.send(queue, *numbers(30))
    begin(here, there)
    with there.open() as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("work", print)
        expect_refusal(here, ["--finish"], '"migrate.queue.work" shares its source')
        assert [node.depth(queue) for node in [there, here] for queue in ["work", "other"]] == [29, 30, 0, 0]


def test_a_finish_names_everything_that_it_would_leave_behind_or_push_out(here, there):
    for queue in ["polled", "delayed", "short", "deleted"]:
        there.declare(queue)
    there.declare("small", arguments={"x-max-length-bytes": 10})
    there.api.put("policies/%2F/p", pattern="^short$", definition={"max-length": 10})
    begin(here, there, *api_of(there))
    there.declare("late")
    assert 'queue "late" of the old broker is not bridged' in migrate(here, "--from", there.url(), *api_of(there))
    here.declare(parked := "bridge.migrate.queue.polled.parked")
    here.api.delete("queues/%2F/deleted")
    for node, queues in [(there, ["polled", "late", "short", "small", "deleted"]), (here, ["short", "small", parked])]:
        for queue in queues:
            node.send(queue, *numbers(8))
    there.send("delayed", "x", properties=pika.BasicProperties(headers={"x-opt-delivery-delay": 600_000}))
    finish = ["--finish", *api_of(there)]
    with there.open() as connection:
        connection.channel().basic_get("polled")
        expect_refusal(
            here,
            finish,
            '"polled" of the old broker has unacknowledged',
            '"delayed" of the old broker has delayed',
            '"late" of the old broker has messages and is not bridged',
            '"deleted" of the old broker has messages and is not bridged',
            '"short" does not fit',
            '"small" does not fit',
            f'undeliverable messages are in the queue "{parked}"',
            'user "guest" is connected to the old broker',
        )
    assert [here.bodies(queue, here.depth(queue)) for queue in ["short", "small", parked]] == [numbers(8)] * 3
    for queue in ["delayed", "deleted"]:
        there.api.delete(f"queues/%2F/{queue}")
    assert 'warning: queue "late" was ignored' in migrate(here, *finish, "--ignore-queue", "late", *accepting("messages:delayed", "messages:deleted"))
    assert [here.depth(queue) for queue in ["polled", "short", "small"]] == [8] * 3
    assert [it["name"] for it in there.api.get("queues") if it["messages"]] == ["late"]


def test_the_old_api_must_be_that_of_the_old_broker_and_show_everything(here, there, make_node):
    there.declare("q")
    there.api.add_user("viewer")
    begin(here, there)
    assert "own API" in migrate(here, "--finish", *api_of(here), code=3)
    expect_refusal(here, ["--finish", *api_of(make_node().start())], "check that it is the old broker's")
    for login, problem in [("guest", "has no password"), ("guest:wrong", "401"), ("viewer:secret", "cannot see all connections")]:
        assert problem in here.ctl("bridges", "migrate", "--finish", *api_of(there, login), code=3, environment={"FAIRLEAD_PASSWORD": "guest"})


@pytest.mark.long
@pytest.mark.parametrize("ending", ["SIGINT", "SIGKILL", "consumer"])
def test_a_move_that_ends_early_restores_the_bridges(here, there, ending):
    there.declare("q")
    there.send("q", *numbers(5))
    with there.open() as connection:
        begin(here, there)
        before = definitions(here)
        command = [binary(), "ctl", "--url", here.http, "--user", "guest:guest", "bridges", "migrate", "--finish", "--timeout", "60"]
        with subprocess.Popen(command) as process:
            until(lambda: definitions(here) != before, "the move")
            if ending == "consumer":
                connection.channel().basic_consume("q", print)
            else:
                process.send_signal(signal.Signals[ending])
            assert process.wait(TIMEOUT) == (-signal.SIGKILL if ending == "SIGKILL" else 3)
        if ending == "SIGKILL":
            migrate(here, "--finish", *api_of(there), "--timeout", 0, code=3)
        assert definitions(here) == before


@pytest.mark.long
def test_a_finish_waits_for_a_publisher_and_moves_nothing_meanwhile(here, there):
    there.declare("q")
    begin(here, there)
    command = [binary(), "ctl", "--url", here.http, "--user", "guest:guest", "bridges", "migrate", "--finish", "--timeout", "8"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        until(lambda: there.send("q", "x") or process.poll() is not None, "the timeout", pause=0.1)
        assert "from a publisher or a delay queue" in process.stderr.read()
    assert (process.returncode, here.depth("q")) == (3, 0)


def test_a_consumer_gets_copies_once_the_old_broker_has_deleted_its_queue(here, there):
    there.api.put("queues/%2F/live", durable=True, auto_delete=True)
    there.api.post("bindings/%2F/e/amq.topic/q/live", routing_key="k")
    begin(here, there)
    there.api.delete("queues/%2F/live")
    with here.open() as connection:
        received = []
        connection.channel().basic_consume("live", lambda *it: received.append(it[1:]), auto_ack=True)
        until(lambda: there.keys("amq.topic") == ["k"], "the binding of the buffer")
        there.send("k", "x", exchange="amq.topic", properties=FROM_GUEST)
        assert addresses(pump_until(connection, lambda: received)) == [("amq.topic", "k", "guest")]


def test_a_copy_whose_subscriber_has_left_reaches_the_alternate_exchange(here, there):
    there.api.put("exchanges/%2F/users", type="direct", durable=True, arguments={"alternate-exchange": "amq.fanout"})
    there.declare("offline", "amq.fanout", "")
    begin(here, there)
    here.declare("subscriber", "users", "bob")
    until(lambda: there.keys("users") == ["bob"], "the binding of the buffer")
    here.ctl("bridges", "pause", "migrate.exchange.users")
    here.wait("migrate.exchange.users", state="paused")
    here.api.delete("queues/%2F/subscriber")
    there.send("bob", *numbers(5), exchange="users")
    here.ctl("bridges", "resume", "migrate.exchange.users")
    assert sorted(here.bodies("offline", 5)) == numbers(5)


def test_imported_bridges_that_would_lose_messages_are_named(here, there):
    there.declare("a")
    shovels = {
        "by-host": {"src-uri": there.url(), "src-queue": "a", "dest-uri": there.url(), "dest-queue": "b"},
        "outbound": {"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "b"},
        "harmless": {"src-uri": "amqp://", "src-queue": "c", "dest-uri": "amqp://", "dest-queue": "b"},
    }
    here.api.post("definitions/%2F", parameters=[{"component": "shovel", "name": name, "value": it} for name, it in shovels.items()])
    warnings = json.loads(begin(here, there, "--json").splitlines()[0])["warnings"]
    by_host = 'imported bridge "by-host" has a URI of the old broker'
    assert [it.split(":")[0] for it in warnings] == ["--old-api is missing", by_host, 'imported bridge "outbound" copies a local exchange']
    here.ctl("bridges", "resume", "--all", "--wait")
    assert [it["state"] for it in here.api.get("shovels")] == ["running"] * 3
    expect_refusal(here, ["--finish"], f"not finished after 0 s: {by_host}")
    here.api.put("parameters/shovel/%2F/outbound", value={**shovels["outbound"], "src-exchange": "missing"})
    assert '"outbound" is retrying' in here.ctl("bridges", "resume", "--all", "--wait", code=3)


@pytest.mark.long
def test_an_abandoned_migration_returns_each_message_to_its_one_queue(here, there):
    there.api.put("users/guest", password="guest", tags="administrator,impersonator")
    there.declare("work", "amq.topic", "order.*")
    there.declare("short", "amq.topic", "#", {"x-max-length": 10})
    begin(here, there)
    here.declare("new", "amq.topic", "#")
    here.send("order.paid", *numbers(10), exchange="amq.topic", properties=FROM_GUEST)
    there.send("short", "old")
    abandon = ["--abandon", "--from", there.url(), *api_of(there)]
    with here.open() as connection:
        connection.channel().basic_consume("work", print)
        reasons = ['"work" of this broker has consumers', '"short" of this broker does not fit', "missing on the old broker", "is connected"]
        expect_refusal(here, abandon, *reasons, "before the return: messages that return over AMQP 1.0")
    assert there.bodies("short", 1) == ["old"]
    assert "returned queues: 2" in migrate(here, *abandon, "--ignore-queue", "new")
    for queue in ["work", "short"]:
        assert addresses(there.receive(queue, there.depth(queue))) == [(f"migrate.return.{queue}", "order.paid", "guest")] * 10
    assert (here.api.get("bridges"), here.depth("work"), here.depth("new")) == ([], 0, 10)
    until(lambda: "migrate." not in json.dumps(there.api.get("definitions")), "the deletion of the buffers and exchanges")


@pytest.mark.long
def test_a_backlog_moves_into_a_cluster_and_out_of_it(members, there):
    nodes, queues = together(*start(*members.planned(3, kind=ClusterNode))), {"a": "classic", "b": "quorum", "c": "quorum"}
    for node, (queue, kind) in zip(nodes, queues.items(), strict=True):
        for side in [node, there]:
            side.declare(queue, "amq.topic", "#", {"x-queue-type": kind})
    there.send("k", *numbers(20), exchange="amq.topic", properties=FROM_GUEST)
    for new, old in [(nodes[1], there), (there, nodes[2])]:
        migrate(new, "--from", old.url(), *api_of(old))
        migrate(new, "--finish", *api_of(old), "--timeout", 30)
        assert [side.depth(queue) for side in [new, old] for queue in queues] == [20, 20, 20, 0, 0, 0]
    assert [addresses(there.receive(queue, 20)) for queue in queues] == [[("amq.topic", "k", "guest")] * 20] * 3


@pytest.mark.extended
def test_a_client_on_any_node_of_a_cluster_keeps_it_from_being_retired(members, here):
    asked, source, other = together(*start(*members.planned(3, kind=ClusterNode)))
    asked.declare("work")
    here.declare("work")
    migrate(here, "--from", source.url(), *api_of(asked))
    finish, abandon = ["--finish", *api_of(asked)], ["--abandon", "--from", here.url(), *api_of(here)]
    with other.open():
        expect_refusal(here, finish, 'user "guest" is connected to the old broker')
        expect_refusal(asked, abandon, 'user "guest" is connected to this broker')
    assert "the migration is finished" in migrate(here, *finish)
    other.kill()
    expect_refusal(asked, abandon, "do not report their clients")


def test_a_backlog_is_not_moved_into_a_queue_that_would_lose_messages(here, there):
    there.declare("prices", arguments={"x-last-value-key": "item"})
    there.declare("offers")
    assert '"prices" keeps last values' in begin(here, there)
    here.api.put("policies/%2F/now", pattern="^offers$", definition={"message-ttl": 0})
    there.send("offers", "offer")
    for node, body in [(there, "old"), (here, "new")]:
        node.send("prices", body, properties=pika.BasicProperties(headers={"item": "tea"}))
    expect_refusal(here, ["--finish"], '"prices" could replace newer', '"offers" would expire at once')
    expect_refusal(here, ["--abandon", "--from", there.url(), *api_of(there)], "could replace newer")
    assert "own API" in migrate(here, "--abandon", "--from", here.url(), *api_of(here), code=3)
    assert (here.bodies("prices", 1), there.depth("offers")) == (["new"], 1)


@pytest.mark.extended
def test_a_prepared_transaction_keeps_its_broker_in_use(here, there):
    there.declare("q")
    begin(here, there)
    for node in [there, here]:
        with closing(Qpid(node.port)) as client:
            client.start("worker", "x"), client.put("worker", "q", "body"), client.end("worker", "x")
            assert client.prepare("worker", "x") == 0
    options = [*api_of(there), "--ignore-connections"]
    expect_refusal(here, ["--finish", *options], "is prepared on the old broker")
    expect_refusal(here, ["--abandon", "--from", there.url(), *options], "is prepared on this broker")


def test_the_loss_of_bcc_keys_is_named_where_dead_letters_need_them(here, there):
    there.declare("own", arguments={"x-dead-letter-exchange": "amq.direct"})
    there.declare("fixed", arguments={"x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": "k"})
    output, warning = begin(here, there), 'queue "own" lose their BCC keys'
    assert warning in output and output.count("BCC keys") == 1
    here.send("own", "x")
    with here.open():
        expect_refusal(here, ["--abandon", "--from", there.url(), *api_of(there)], warning)


def warnings_of(output):
    return [line.removeprefix("warning: ") for line in output.splitlines() if line.startswith("warning: ")]


@pytest.mark.parametrize("has_api", [True, False])
def test_each_exchange_whose_subscribers_get_no_copies_is_named(here, there, has_api):
    there.api.put("exchanges/%2F/dead", type="fanout", durable=True, internal=True)
    there.api.put("exchanges/%2F/hashed", type="x-consistent-hash", durable=True)
    there.api.put("exchanges/%2F/plain", type="topic", durable=True)
    here.api.post("definitions", **there.api.get("definitions"))
    there.api.put("exchanges/%2F/transient", type="topic", durable=False)
    start = ["--from", there.url(), *(api_of(there) if has_api else []), *accepting("subscribers:dead")]
    output = migrate(here, *start, code=3)
    assert '--accept "subscribers:hashed"' in output and "subscribers:dead" not in output and "Now move" not in output
    assert "Now move" in migrate(here, *start, *accepting("subscribers:hashed", "subscribers:transient"))
    assert [it.split(":")[0] for it in warnings_of(output) if it.startswith("exchange")] == [
        'exchange "dead" is internal, so it is not bridged',
        'exchange "hashed" has the type "x-consistent-hash", so it is not bridged',
        *['exchange "transient" of the old broker is not bridged'] * has_api,
    ]


def check_temporary_queues_need_acceptance(here, old):
    old.declare("work", "amq.direct", "k")
    with old.open() as connection:
        channel = connection.channel()
        for queue in ["everything", "hidden", "inbox"]:
            channel.queue_declare(queue, exclusive=True)
        channel.queue_bind("everything", "amq.fanout")
        channel.queue_bind("hidden", "amq.topic", "k")
        output = begin(here, old, *api_of(old), code=3)
        assert 'with --accept "subscribers:amq.default" before' in output
        assert "only a BCC key selects" in output and '"inbox" have no other binding' in output and "Now move" not in output
        assert "Now move" in begin(here, old, *api_of(old), *accepting("subscribers:amq.default"))


def test_subscribers_of_the_default_exchange_stop_the_start_and_bcc_keys_cause_a_warning(here, there):
    check_temporary_queues_need_acceptance(here, there)


@pytest.mark.long
@pytest.mark.usefixtures("empty_rabbit")
def test_such_subscribers_of_rabbitmq_stop_the_start(here, rabbit):
    check_temporary_queues_need_acceptance(here, rabbit)


def test_the_changed_effects_of_bindings_between_exchanges_are_announced(here, there):
    for name in ["front", "back", "inner"]:
        there.api.put(f"exchanges/%2F/{name}", type="topic", durable=True, internal=name == "inner")
    for name in ["back", "inner"]:
        there.api.post(f"bindings/%2F/e/front/e/{name}", routing_key="#")
    renamed, unreturned = sorted(it for it in warnings_of(begin(here, there, *accepting("subscribers:inner"))) if 'is bound to "front"' in it)
    assert 'sees "back" as the exchange' in renamed and "twice" in renamed
    assert '"inner"' in unreturned and "no longer returns a mandatory message" in unreturned
    with there.open() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("front", "unroutable", "x", mandatory=True)
    here.wait("migrate.exchange.front", dropped=1)
    for name in ["front", "back"]:
        here.declare("subscriber", name, "k")
    until(lambda: there.keys("back") == ["k"] and "k" in there.keys("front"), "the bindings of the buffers")
    there.send("k", "x", exchange="front")
    assert sorted(method.exchange for method, _, _ in here.receive("subscriber", 2)) == ["back", "front"]


def test_a_paused_bridge_fails_the_start_of_a_migration(here, there):
    there.declare("q")
    begin(here, there)
    here.ctl("bridges", "pause", "migrate.queue.q")
    output = migrate(here, "--from", there.url(), code=3)
    assert 'paused, such as "migrate.queue.q"' in output and "bridges resume" in output and "Now move" not in output
    here.ctl("bridges", "resume", "migrate.queue.q")
    assert "Now move the consumers" in migrate(here, "--from", there.url())


def test_the_queue_of_a_delayed_exchange_is_named_only_while_it_has_messages(here, there):
    there.api.put("exchanges/%2F/later", type="x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
    there.declare("q", "later", "k")
    assert "amq.delayed." not in begin(here, there, *api_of(there))
    there.send("k", "x", exchange="later", properties=pika.BasicProperties(headers={"x-delay": 600_000}))
    warning = '"amq.delayed.later" of the old broker has delayed messages: do not purge it'
    until(lambda: warning in migrate(here, "--from", there.url(), *api_of(there)), "the warning")


def test_a_finish_names_a_paused_queue_of_the_old_broker(here, there):
    there.declare("q")
    there.send("q", "x")
    begin(here, there)
    there.ctl("queues", "pause", "q")
    expect_refusal(here, ["--finish", *api_of(there)], '"q" of the old broker is paused')
