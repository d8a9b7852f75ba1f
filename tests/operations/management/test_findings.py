"""`/api/findings` and `fairlead ctl doctor`, with real faults."""

import json
import shutil
import subprocess
import time

import pika
import pytest

from cluster.members import Members, start
from support.certificates import Authority, files
from support.client import Client
from support.metrics import samples
from support.node import binary
from support.waiting import TIMEOUT, until


def found(api):
    return {(it["code"], it["object"]["name"].split("@")[0]) for it in api.get("findings")}


def wait_for(api, expected, deadline=TIMEOUT, idle=time.sleep):
    try:
        until(lambda: found(api) == expected, "the findings", deadline, pause=0.2, idle=idle)
    finally:
        assert found(api) == expected


def doctor(node):
    ended = subprocess.run([binary(), "ctl", "--url", node.http, "doctor"], capture_output=True, text=True, timeout=TIMEOUT)
    return ended.returncode, ended.stdout


def dead_letters_to(queue, **more):
    return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, **more}


def test_limits_lost_dead_letters_an_alarm_and_a_refused_file_are_reported_to_those_who_may_see_them(make_node):
    settings = {"journal": {"segment_size": "8 MiB"}, "memory": {"stop_publishers_above": "2 MiB", "spill_transient": False}}
    node = make_node(json.dumps(settings)).start()
    api, channel = Client(node), node.channel(confirms=False)
    until(lambda: api.get("overview")["findings_pending_seconds"] == 0, "the first round")
    assert doctor(node) == (0, "No problems found.\n")
    channel.queue_declare("ring\x1bwarning", arguments={"x-max-length": 1})
    channel.queue_declare("full", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.queue_declare("lossy", arguments={"x-dead-letter-exchange": "missing"})
    channel.queue_declare("large")
    api.put("policies/%2F/prices", pattern="^prices$", definition={"discards": "expected"})
    for name, more in [("expiring", {}), ("prices", {}), ("ticks", {"x-discards": "expected"})]:
        channel.queue_declare(name, arguments={"x-message-ttl": 1, **more})
        channel.basic_publish("", name, b"")
    for key in ["ring\x1bwarning", "full"] * 3 + ["lossy"]:
        channel.basic_publish("", key, b"")
    channel.basic_publish("amq.direct", "nobody", b"")
    channel.basic_reject(channel.basic_get("lossy")[0].delivery_tag, requeue=False)
    channel.basic_publish("", "large", b"x" * (3 << 20))
    node.configure("limits: {conections: 1}")
    of_queues = {("limit_drops", "ring\x1bwarning"), ("limit_refuses", "full"), ("unroutable", "amq.direct")}
    of_queues |= {("dead_letter_exchange", "lossy"), ("dead_letters", "lossy"), ("dead_letters_lost", "lossy"), ("discards", "expiring")}
    alarm, refused = ("memory_alarm", "fairlead"), ("configuration_refused", "fairlead")
    wait_for(api, of_queues | {alarm, refused})
    first = api.get("findings")[0]
    assert (first["code"], first["severity"], first["related"][0]["name"]) == ("memory_alarm", "critical", "large")
    code, text = doctor(node)
    assert code == 3
    assert "warning: queue 'ring?warning' in virtual host '/'\n  The queue is full and drops its oldest messages. Affected messages: 2.\n" in text
    user = api.add_user("user")
    assert found(user) == of_queues | {alarm}
    api.delete("permissions/%2F/user")
    assert [(it["code"], it["related"]) for it in user.get("findings")] == [("memory_alarm", [])]
    assert "holder" in first["summary"] and "holder" not in user.get("findings")[0]["summary"]
    api.delete("queues/%2F/large")
    node.configure(json.dumps(settings))
    until(lambda: not found(api) & {alarm, refused}, "the end of both findings", pause=0.2)


def test_a_full_disk_an_expiring_certificate_and_an_unreadable_message_are_reported(make_node, tmp_path):
    authority, journal = Authority(tmp_path), {"segment_size": "8 MiB"}
    pair = authority.server(days=(-1, 13))
    tls = {**files(pair), "amqp": "127.0.0.1:0", "http": "127.0.0.1:0"}
    node = make_node(json.dumps({"journal": journal, "memory": {"queue": "64 KiB"}, "tls": tls}, default=str)).start()
    api, channel, marker = Client(node), node.channel(), b"the message to damage"
    wait_for(api, {("certificate_expires", "fairlead")})
    renewed = authority.server(days=(-1, 15))
    shutil.copy(renewed.key, pair.key)
    shutil.copy(renewed.certificate, pair.certificate)
    # The last message of a long queue is only on disk.
    channel.queue_declare("long", durable=True)
    for body in [b""] * 20 + [marker]:
        channel.basic_publish("", "long", body + bytes(16 << 10), pika.BasicProperties(delivery_mode=2))
    (segment,) = (path for path in node.folder.glob("data/journal/*.segment") if marker in path.read_bytes())
    with open(segment, "r+b") as file:
        file.seek(file.read().index(marker))
        file.write(marker.upper())
    channel.basic_consume("long", lambda *_: None, auto_ack=True)
    full = Client(make_node(json.dumps({"journal": journal | {"stop_publishers_below": "16 TiB"}})).start())
    wait_for(api, {("messages_unreadable", "fairlead")}, idle=channel.connection.sleep)
    assert api.get("findings")[0]["evidence"] == {"messages": 1}
    wait_for(full, {("disk_alarm", "fairlead")})
    assert full.get("findings")[0]["evidence"]["limit_bytes"] == 16 << 40


@pytest.mark.long
def test_slow_faults_appear_within_75_seconds_and_clear_while_healthy_patterns_stay_silent(node, api):
    connection = node.connect()
    channel, is_faulty = connection.channel(), True
    for queue in ["abandoned", "stalled", "behind", "poisoned", "work", "rpc", "graves", "shared"]:
        channel.queue_declare(queue)
    channel.queue_declare("retried", arguments=dead_letters_to("wait"))
    channel.queue_declare("wait", arguments=dead_letters_to("retried", **{"x-message-ttl": 10_000}))
    channel.queue_declare("source", arguments=dead_letters_to("graves"))
    reply_to = channel.queue_declare("", exclusive=True).method.queue
    api.put("bridges/%2F/broken", **{"from": {"queue": "missing"}, "to": {"queue": "work"}})
    held = {"stalled": [], "behind": [], "poisoned": [], "shared": []}

    def consume(queue, handle):
        own = connection.channel()
        own.basic_qos(prefetch_count=1)
        own.basic_consume(queue, lambda _, method, properties, __: handle(own, method.delivery_tag, properties))

    for queue, deliveries in held.items():
        consume(queue, lambda own, tag, _, deliveries=deliveries: deliveries.append((own, tag)))
    for queue in ["work", "work", "shared", "source", reply_to]:
        consume(queue, lambda own, tag, _: own.basic_ack(tag))
    consume("rpc", lambda own, tag, properties: (own.basic_publish("", properties.reply_to, b""), own.basic_ack(tag)))
    consume("retried", lambda own, tag, properties: own.basic_ack(tag) if properties.headers else own.basic_reject(tag, requeue=False))
    channel.basic_publish("", "poisoned", b"")

    def work(pause):
        for queue in ["work", "rpc", "retried", "graves", "shared", *(["abandoned", "stalled", *["behind"] * 3] if is_faulty else [])]:
            channel.basic_publish("", queue, b"", pika.BasicProperties(reply_to=reply_to))
        for queue, deliveries in held.items():
            if deliveries and not (is_faulty and queue in ("stalled", "shared")):
                own, tag = deliveries.pop()
                own.basic_reject(tag) if is_faulty and queue == "poisoned" else own.basic_ack(tag)
        connection.sleep(pause)

    faults = {("no_consumers", "abandoned"), ("consumers_stalled", "stalled"), ("falling_behind", "behind"), ("redeliveries", "poisoned")}
    wait_for(api, faults | {("bridge_stopped", "broken"), ("consumer_stuck", "shared")}, deadline=75, idle=work)
    is_faulty = False
    channel.queue_purge("abandoned")
    api.post("bridges/%2F/broken/pause")
    channel.queue_purge("behind")
    wait_for(api, set(), idle=work)


@pytest.mark.long
def test_a_cancelled_consumer_is_noticed_although_no_message_moves(node, api):
    channel = node.channel()
    channel.queue_declare("orders")
    channel.basic_qos(prefetch_count=1)
    for _ in range(2):
        channel.basic_publish("", "orders", b"")
    tag = channel.basic_consume("orders", lambda *_: None)
    wait_for(api, {("consumers_stalled", "orders")}, deadline=90, idle=channel.connection.sleep)
    channel.basic_cancel(tag)
    wait_for(api, {("no_consumers", "orders")}, deadline=90, idle=channel.connection.sleep)


@pytest.mark.long
def test_only_the_queues_that_match_a_dead_letter_key_need_no_consumers(node, api):
    channel = node.channel()
    arguments = {"orders": {"x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": "dead.order"}}
    for queue in ["dead", "orders", "mail"]:
        channel.queue_declare(queue, arguments=arguments.get(queue))
        channel.queue_bind(queue, "amq.topic", f"{queue}.*")
        channel.basic_publish("", queue, b"")
    # The acknowledgement shows that `orders` is a work queue.
    channel.basic_publish("", "orders", b"")
    channel.basic_ack(channel.basic_get("orders")[0].delivery_tag)
    wait_for(api, {("no_consumers", "orders"), ("no_consumers", "mail")}, deadline=90, idle=channel.connection.sleep)


@pytest.mark.long
def test_a_queue_with_a_time_to_live_needs_consumers_if_nobody_reads_its_dead_letters(node, api):
    channel = node.channel()
    for queue, target in [("abandoned", "graves"), ("delay", "work")]:
        channel.queue_declare(target)
        channel.queue_declare(queue, arguments=dead_letters_to(target, **{"x-message-ttl": 86_400_000}))
        channel.basic_publish("", queue, b"")
    channel.basic_consume("work", lambda *_: None)
    wait_for(api, {("no_consumers", "abandoned")}, deadline=90, idle=channel.connection.sleep)


@pytest.mark.long
@pytest.mark.timeout(300)
def test_faults_behind_dead_letter_routes_and_refused_clients_are_reported_beside_healthy_twins(node, api):
    channel, kept = node.channel(), {"x-dead-letter-exchange": "amq.direct", "x-dead-letter-strategy": "at-least-once"}
    queues = {
        "dead": {},
        "orders": dead_letters_to("dead", **{"x-message-ttl": 30_000}),
        "never-started": dead_letters_to("dead", **{"x-message-ttl": 30_000}),
        "stopped": {},
        "stopped.retry": dead_letters_to("stopped"),
        "mistyped": kept | {"x-dead-letter-routing-key": "typo"},
        "own-key": kept,
    }
    for queue in ["rejecting", "recovering"]:
        queues |= {queue: dead_letters_to(f"{queue}.retry"), f"{queue}.retry": dead_letters_to(queue, **{"x-message-ttl": 10_000})}
    for queue, arguments in queues.items():
        channel.queue_declare(queue, durable=True, arguments=arguments)
    channel.queue_bind("dead", "amq.direct", "dead")
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
    for queue in ["mistyped", "own-key"]:
        channel.basic_publish("", queue, b"")
        channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=False)
    channel.basic_consume("orders", lambda own, it, *_: own.basic_ack(it.delivery_tag))
    channel.basic_consume("rejecting", lambda own, it, *_: own.basic_reject(it.delivery_tag, requeue=False))
    channel.basic_consume(
        "recovering", lambda own, it, sent, _: own.basic_ack(it.delivery_tag) if sent.headers else own.basic_reject(it.delivery_tag, requeue=False)
    )
    api.add_user("limited", write="^nothing$")
    api.put("user-limits/limited/max-connections", value=1)
    login = pika.PlainCredentials("limited", "secret")
    limited = node.connect(credentials=login)

    def work(pause):
        for queue in ["dead", "orders", "never-started", "stopped", "rejecting", "recovering"]:
            channel.basic_publish("", queue, b"")
        channel.basic_publish("later", "unbound", b"", pika.BasicProperties(headers={"x-delay": 100}))
        for connection, exchange in [(channel.connection, "removed"), (limited, "")]:
            publisher = connection.channel()
            publisher.confirm_delivery()
            with pytest.raises(pika.exceptions.ChannelClosedByBroker):
                publisher.basic_publish(exchange, "orders", b"")
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            channel.connection.channel().queue_declare("optional", passive=True)
        with pytest.raises(pika.exceptions.AMQPConnectionError):
            node.connect(credentials=login)
        channel.connection.sleep(5 * pause)

    faults = {("unroutable", "later"), ("no_consumers", "stopped"), ("no_consumers", "never-started"), ("redeliveries", "rejecting")}
    faults |= {("publishes_refused", "removed"), ("publishes_refused", ""), ("quota_reached", "fairlead")}
    wait_for(api, faults | {("dead_letter_exchange", "mistyped"), ("dead_letter_exchange", "own-key")}, deadline=110, idle=work)
    assert {it["exchange"] for it, _ in samples(node, "finding") if it["code"] == "publishes_refused"} == {"removed", "amq.default"}


def test_a_queue_that_expires_with_messages_is_reported_unless_it_is_temporary(node, api):
    channel, expires = node.channel(), {"x-expires": 10_000}
    channel.queue_declare("empty", durable=True, arguments=expires)
    queues = {
        "deleted": {"durable": True},
        "transient": {"arguments": expires},
        "replies": {"durable": True, "auto_delete": True, "arguments": expires},
        "prices": {"durable": True, "arguments": expires | {"x-discards": "expected"}},
        "orders": {"durable": True, "arguments": expires},
    }
    for queue, options in queues.items():
        channel.queue_declare(queue, **options)
        channel.basic_publish("", queue, b"")
    channel.queue_delete("deleted")
    wait_for(api, {("discards", "orders")}, deadline=10 + TIMEOUT)
    assert [(labels["code"], labels["queue"]) for labels, _ in samples(node, "finding")] == [("discards", "orders")]


def test_a_restarted_broker_with_a_backlog_gives_no_all_clear_at_first(node):
    channel = node.channel()
    channel.queue_declare("orders", durable=True)
    channel.basic_publish("", "orders", b"", pika.BasicProperties(delivery_mode=2))
    node.kill()
    api = Client(node.start())
    until(lambda: api.get("overview")["findings_pending_seconds"] < 75, "the second round", pause=0.2)
    code, text = doctor(node)
    assert (code, text.split(":")[0]) == (3, "Not known yet")


@pytest.mark.long
def test_queues_are_judged_by_their_outcomes(node, api):
    connection, kept, is_faulty = node.connect(), [], True
    handlers = {
        "never-acks": (0, {}, lambda own, tag: kept.append((own, tag))),
        "slow": (1, {}, lambda own, tag: connection.call_later(12, lambda: own.basic_ack(tag))),
        "failing": (10, {"x-delayed-retry-min": 600_000}, lambda own, tag: own.basic_reject(tag)),
        "expiring": (1, {"x-message-ttl": 1000}, lambda own, tag: connection.call_later(2, lambda: own.basic_ack(tag))),
    }
    for queue, (prefetch, arguments, fail) in handlers.items():
        channel = connection.channel()
        channel.queue_declare(queue, durable=True, arguments=arguments)
        channel.basic_qos(prefetch_count=prefetch)
        channel.basic_consume(queue, lambda own, it, *_, fail=fail: fail(own, it.delivery_tag) if is_faulty else own.basic_ack(it.delivery_tag))

    def work(pause):
        for queue in handlers:
            channel.basic_publish("", queue, b"job")
        connection.sleep(pause)

    faults = {("not_acknowledging", "never-acks"), ("falling_behind", "slow"), ("not_acknowledging", "failing"), ("discards", "expiring")}
    wait_for(api, faults, deadline=75, idle=work)
    is_faulty = False
    wait_for(api, set(), deadline=75, idle=work)


@pytest.mark.long
def test_a_missing_node_and_its_queues_are_reported(tmp_path):
    with Members(tmp_path) as members:
        c1, c2, c3 = members.started(3)
        c1.api.put("queues/%2F/local", durable=True, arguments={"x-quorum-initial-group-size": 1, "x-queue-node": "c3"})
        c1.api.put("queues/%2F/replicated", durable=True, arguments={"x-queue-node": "c1"})
        c3.kill()
        wait_for(c1.api, {("node_away", "fairlead"), ("queue_down", "local")})
        c2.kill()
        until(lambda: ("no_majority", "fairlead") in found(c1.api), "the lost majority", pause=0.2)
        c2.start()
        c3.start()
        wait_for(c1.api, set())


def test_a_node_that_cannot_rejoin_its_cluster_says_so(tmp_path):
    with Members(tmp_path) as members:
        c1, c2, c3 = members.started(3)
        for node in (c1, c2, c3):
            node.kill()
        c1.start()
        wait_for(c1.api, {("no_majority", "fairlead")})
        code, text = doctor(c1)
        assert code == 3 and "has not joined its cluster" in text
        c2.start()
        c3.start()
        wait_for(c1.api, set())


@pytest.mark.long
def test_every_node_reports_a_stuck_consumer_but_not_slow_ones(tmp_path):
    with Members(tmp_path) as members:
        c1, c2, c3 = members.started(3)
        publisher, worker, stuck = c1.channel(), c2.channel(), c3.channel()
        for queue in ["shared", "slow"]:
            publisher.queue_declare(queue, durable=True)
        for channel in [worker, stuck]:
            channel.basic_qos(prefetch_count=1)
        stuck.basic_consume("shared", lambda *_: None, consumer_tag="hung")
        for queue, seconds in [("shared", 0), ("slow", 13), ("slow", 21)]:
            worker.basic_consume(queue, lambda _, it, *__, s=seconds: worker.connection.call_later(s, lambda: worker.basic_ack(it.delivery_tag)))
        for _ in range(30):
            publisher.basic_publish("", "slow", b"")

        def work(pause):
            publisher.basic_publish("", "shared", b"")
            worker.connection.sleep(pause)

        for node in [c1, c2, c3]:
            wait_for(node.api, {("consumer_stuck", "shared")}, deadline=75, idle=work)
        assert "'hung'" in c1.queue("shared")["finding"]["summary"]
        stuck.close()
        wait_for(c1.api, set(), idle=work)


def pass_time(seconds):
    due = time.monotonic() + seconds
    until(lambda: time.monotonic() > due, "the due time", pause=0.2)


def test_a_delayed_message_that_is_lost_at_startup_is_reported(node):
    channel = node.channel()
    channel.confirm_delivery()
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
    channel.basic_publish("later", "unbound", b"", pika.BasicProperties(delivery_mode=2, headers={"x-delay": 3000}))
    node.kill()
    pass_time(3)
    wait_for(Client(node.start()), {("unroutable", "later")})


def test_a_node_reports_the_messages_that_expired_while_its_cluster_was_down(tmp_path):
    with Members(tmp_path) as members:
        c1, *_ = nodes = members.started(3)
        channel = c1.channel()
        channel.confirm_delivery()
        channel.queue_declare("local", durable=True, arguments={"x-quorum-initial-group-size": 1, "x-queue-node": "c1"})
        channel.basic_publish("", "local", b"", pika.BasicProperties(delivery_mode=2, expiration="3000"))
        for node in nodes:
            node.kill()
        pass_time(3)
        start(*nodes)
        wait_for(c1.api, {("discards", "local")})


@pytest.mark.long
@pytest.mark.timeout(200)
def test_work_queues_on_dead_letter_loops_need_consumers_and_their_retry_queues_do_not(node, api):
    channel, ttl = node.channel(), {"x-message-ttl": 600_000}
    queues = {
        "requeues": {"x-dead-letter-exchange": "amq.direct"},
        "neighbour": {},
        "moved": {},
        "fetched": dead_letters_to("fetched.retry"),
        "expiring": dead_letters_to("expiring.retry", **ttl),
    }
    retries = {f"{queue}.retry": dead_letters_to(queue, **ttl) for queue in ["moved", "fetched", "expiring"]}
    for queue, arguments in (queues | retries).items():
        channel.queue_declare(queue, durable=True, arguments=arguments)
    for queue in ["requeues", "neighbour"]:
        channel.queue_bind(queue, "amq.direct", queue)
    for queue in 2 * [*queues, "moved.retry", "fetched.retry"]:
        channel.basic_publish("", queue, b"")
    for queue in ["requeues", "neighbour", "moved", "fetched", "fetched.retry"]:
        channel.basic_ack(channel.basic_get(queue)[0].delivery_tag)
    move = ["queues", "move", "moved.retry", "moved", "--count", "1"]
    subprocess.run([binary(), "ctl", "--url", node.http, *move], env={"FAIRLEAD_USER": "guest:guest"}, check=True, timeout=TIMEOUT)
    wait_for(api, {("no_consumers", queue) for queue in queues}, deadline=90, idle=channel.connection.sleep)


@pytest.mark.long
@pytest.mark.timeout(200)
def test_a_threshold_below_the_time_to_live_marks_a_work_queue_across_a_restart(node, api):
    channel = node.channel()
    api.put("policies/%2F/work", pattern="^by-policy$", definition={"message-age-warning": 600_000})
    thresholds = {"by-argument": 600_000, "urgent": 1000, "by-policy": None, "delay": None, "watched-delay": 7_200_000}
    channel.queue_declare("target", durable=True)
    for queue, threshold in thresholds.items():
        channel.queue_declare(queue, durable=True, arguments=dead_letters_to("target", **{"x-message-ttl": 3_600_000}))
        if threshold:
            api.accepted("PATCH", f"queues/%2F/{queue}", {"arguments": {"x-message-age-warning": threshold}})
        channel.basic_publish("", queue, b"", pika.BasicProperties(delivery_mode=2))
    node.kill()
    api, channel = Client(node.start()), node.channel()
    channel.basic_consume("target", lambda *_: None)
    faults = {("no_consumers", queue) for queue in ["by-argument", "urgent", "by-policy"]}
    wait_for(api, faults | {("messages_old", "urgent")}, deadline=100, idle=channel.connection.sleep)


@pytest.mark.long
@pytest.mark.timeout(200)
def test_a_work_queue_needs_consumers_after_a_consumer_has_drained_its_retry_queue(node, api):
    channel, queues = node.channel(), ["abandoned", "never-started", "healthy"]
    for queue in queues:
        channel.queue_declare(queue, arguments=dead_letters_to(f"{queue}.retry"))
        channel.queue_declare(f"{queue}.retry", arguments=dead_letters_to(queue, **{"x-message-ttl": 600_000}))
    for queue in ["abandoned", *(f"{queue}.retry" for queue in queues)]:
        channel.basic_publish("", queue, b"")
        channel.basic_ack(next(channel.consume(queue))[0].delivery_tag)
        channel.cancel()
    channel.basic_consume("healthy", lambda own, it, *_: own.basic_ack(it.delivery_tag))
    for queue in ["healthy.retry", *queues]:
        channel.basic_publish("", queue, b"")
    wait_for(api, {("no_consumers", "abandoned"), ("no_consumers", "never-started")}, deadline=100, idle=channel.connection.sleep)


@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_threshold_reveals_hung_consumers_without_a_prefetch_limit(tmp_path):
    with Members(tmp_path) as members:
        c1, c2, _ = nodes = members.started(3)
        channel, held = c2.channel(), []
        hung = channel.connection.channel()
        thresholds = {"scheduled": None, "patient": 600_000, "long-job": 1000, "busy": 1000, "idle": 1000, "trickle": 20_000, "shared": 20_000}
        for queue, threshold in thresholds.items():
            c1.api.put(f"queues/%2F/{queue}", durable=True, arguments={"x-message-age-warning": threshold} if threshold else {})
            for _ in range(1 if queue == "long-job" else 5):
                channel.basic_publish("", queue, b"")
            if queue != "busy":
                hung.basic_consume(queue, lambda *_: None, consumer_tag=f"hung-{queue}")
        channel.basic_consume("shared", lambda own, it, *_: own.basic_ack(it.delivery_tag))
        channel.basic_consume("busy", lambda _, it, *__: held.append(it.delivery_tag))

        def trickle():
            channel.basic_publish("", "trickle", b"")
            channel.connection.call_later(45, trickle)

        def work(pause):
            for queue in ["shared", "busy"]:
                channel.basic_publish("", queue, b"")
            if held:
                channel.basic_ack(held.pop(0))
            channel.connection.sleep(5 * pause)

        trickle()
        faults = {("consumer_stuck", "shared"), ("consumers_stalled", "trickle"), ("consumers_stalled", "idle")}
        for node in nodes:
            # Whether the trickle also counts as steady growth depends on the times of the rounds.
            until(lambda node=node: found(node.api) - {("not_acknowledging", "trickle")} == faults, "the findings", 180, pause=0.2, idle=work)
        until(lambda: any("'hung-shared'" in it["summary"] for it in c1.api.get("findings")), "the tag", 90, pause=0.2, idle=work)
        hung.basic_ack(0, multiple=True)
        until(lambda: not found(c1.api) & faults, "the end of the findings", pause=0.2, idle=work)


@pytest.mark.long
@pytest.mark.timeout(200)
def test_publishers_that_keep_failing_a_precondition_are_reported(node, api):
    connection = node.connect()
    connection.channel().queue_declare("orders", arguments={"x-max-length": 1000})
    api.add_user("shop")
    publishing = node.connect(credentials=pika.PlainCredentials("shop", "secret"))

    def work(pause):
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            connection.channel().queue_declare("orders", arguments={"x-max-length": 500})
        publisher = publishing.channel()
        publisher.confirm_delivery()
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            publisher.basic_publish("", "orders", b"", pika.BasicProperties(user_id="other"))
        connection.sleep(5 * pause)

    wait_for(api, {("publishes_refused", "orders"), ("publishes_refused", "fairlead")}, deadline=100, idle=work)
    assert {labels.get("queue", "") for labels, _ in samples(node, "finding")} == {"orders", ""}
