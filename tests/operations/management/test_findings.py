"""`/api/findings` and `fairlead ctl doctor`, with real faults."""

import json
import subprocess
import time

import pika
import pytest

from cluster.members import Members
from support.client import Client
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
    settings = {"journal": {"segment_size": "8 MiB"}, "memory": {"stop_publishers_above": "2 MiB"}}
    node = make_node(json.dumps(settings)).start()
    api, channel = Client(node), node.channel(confirms=False)
    assert doctor(node) == (0, "No problems found.\n")
    channel.queue_declare("ring\x1bwarning", arguments={"x-max-length": 1})
    channel.queue_declare("full", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.queue_declare("lossy", arguments={"x-dead-letter-exchange": "missing"})
    channel.queue_declare("large")
    for key in ["ring\x1bwarning", "full"] * 3 + ["lossy"]:
        channel.basic_publish("", key, b"")
    channel.basic_publish("amq.direct", "nobody", b"")
    channel.basic_reject(channel.basic_get("lossy")[0].delivery_tag, requeue=False)
    channel.basic_publish("", "large", b"x" * (3 << 20))
    node.configure("limits: {conections: 1}")
    of_queues = {("limit_drops", "ring\x1bwarning"), ("limit_refuses", "full"), ("unroutable", "amq.direct")}
    of_queues |= {("dead_letter_exchange", "lossy"), ("dead_letters", "lossy")}
    alarm, refused = ("memory_alarm", "fairlead"), ("configuration_refused", "fairlead")
    wait_for(api, of_queues | {alarm, refused, ("dead_letters_lost", "fairlead")})
    first = api.get("findings")[0]
    assert (first["code"], first["severity"], first["related"][0]["name"]) == ("memory_alarm", "critical", "large")
    code, text = doctor(node)
    assert code == 3
    assert "warning: queue 'ring?warning' in virtual host '/'\n  The queue is full and drops its oldest messages. Affected messages: 2.\n" in text
    user = api.add_user("user")
    assert found(user) == of_queues | {alarm}
    api.delete("permissions/%2F/user")
    assert [(it["code"], it["related"]) for it in user.get("findings")] == [("memory_alarm", [])]
    api.delete("queues/%2F/large")
    node.configure(json.dumps(settings))
    until(lambda: not found(api) & {alarm, refused}, "the end of both findings", pause=0.2)


@pytest.mark.long
def test_slow_faults_appear_within_75_seconds_and_clear_while_healthy_patterns_stay_silent(node, api):
    connection = node.connect()
    channel, is_faulty = connection.channel(), True
    for queue in ["abandoned", "stalled", "behind", "poisoned", "work", "rpc", "graves"]:
        channel.queue_declare(queue)
    channel.queue_declare("retried", arguments=dead_letters_to("wait"))
    channel.queue_declare("wait", arguments=dead_letters_to("retried", **{"x-message-ttl": 100_000}))
    channel.queue_declare("source", arguments=dead_letters_to("graves"))
    reply_to = channel.queue_declare("", exclusive=True).method.queue
    api.put("bridges/%2F/broken", **{"from": {"queue": "missing"}, "to": {"queue": "work"}})
    held = {"stalled": [], "behind": [], "poisoned": []}

    def consume(queue, handle):
        own = connection.channel()
        own.basic_qos(prefetch_count=1)
        own.basic_consume(queue, lambda _, method, properties, __: handle(own, method.delivery_tag, properties))

    for queue, deliveries in held.items():
        consume(queue, lambda own, tag, _, deliveries=deliveries: deliveries.append((own, tag)))
    for queue in ["work", reply_to]:
        consume(queue, lambda own, tag, _: own.basic_ack(tag))
    consume("rpc", lambda own, tag, properties: (own.basic_publish("", properties.reply_to, b""), own.basic_ack(tag)))
    consume("retried", lambda own, tag, _: own.basic_reject(tag, requeue=False))
    channel.basic_publish("", "poisoned", b"")

    def work(pause):
        for queue in ["work", "rpc", "retried", "graves", *(["abandoned", "stalled", *["behind"] * 3] if is_faulty else [])]:
            channel.basic_publish("", queue, b"", pika.BasicProperties(reply_to=reply_to))
        for queue, deliveries in held.items():
            if deliveries and not (is_faulty and queue == "stalled"):
                own, tag = deliveries.pop()
                own.basic_reject(tag) if is_faulty and queue == "poisoned" else own.basic_ack(tag)
        connection.sleep(pause)

    faults = {("no_consumers", "abandoned"), ("consumers_stalled", "stalled"), ("falling_behind", "behind"), ("redeliveries", "poisoned")}
    wait_for(api, faults | {("bridge_stopped", "broken")}, deadline=75, idle=work)
    is_faulty = False
    channel.queue_purge("abandoned")
    api.post("bridges/%2F/broken/pause")
    wait_for(api, set(), idle=work)


@pytest.mark.long
def test_a_missing_node_and_its_queues_are_reported(tmp_path):
    with Members(tmp_path) as members:
        c1, c2, c3 = members.started(3)
        c1.api.put("queues/%2F/local", durable=True, arguments={"x-quorum-initial-group-size": 1, "x-queue-node": "c3"})
        c1.api.put("queues/%2F/replicated", durable=True)
        c3.kill()
        wait_for(c1.api, {("node_away", "fairlead"), ("queue_down", "local")})
        c2.kill()
        until(lambda: ("no_majority", "fairlead") in found(c1.api), "the lost majority", pause=0.2)
        c2.start()
        c3.start()
        wait_for(c1.api, set())
