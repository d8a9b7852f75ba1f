"""Scenarios that run against both brokers. Each yields named observations, and asserts nothing: RabbitMQ is the oracle.

An observation must not depend on timing, or contain generated names.
"""

import pika

from operations.management import company
from support.client import Client
from support.steps import depth, get_bodies, get_one
from support.waiting import until

SCENARIOS = []


def scenario(function):
    SCENARIOS.append(function)
    return function


@scenario
def queues(broker):
    queue = {"durable": True, "arguments": {"x-max-length": 5}}
    yield "create", broker.status("PUT", "queues/{}/q", queue)
    yield "create again", broker.status("PUT", "queues/{}/q", queue)
    yield "create otherwise", broker.status("PUT", "queues/{}/q", {"durable": True})
    yield "show", broker.fields("queues/{}/q", "name durable auto_delete exclusive type")
    yield "arguments", broker.fields("queues/{}/q", "arguments")
    yield "declare alike", broker.amqp(lambda channel: channel.queue_declare("q", **queue))
    yield "declare otherwise", broker.amqp(lambda channel: channel.queue_declare("q", durable=True))
    yield "bad argument", broker.status("PUT", "queues/{}/bad", {"durable": True, "arguments": {"x-max-length": "five"}})
    yield "reserved name", broker.status("PUT", "queues/{}/amq.q", {"durable": True})
    yield "unknown vhost", broker.status("PUT", "queues/nowhere/q", queue)
    broker.channel().basic_publish("", "q", b"one")
    yield "delete if empty", broker.status("DELETE", "queues/{}/q?if-empty=true")
    yield "purge", broker.status("DELETE", "queues/{}/q/contents")
    yield "depth", depth(broker.channel(), "q")
    yield "delete", broker.status("DELETE", "queues/{}/q")
    yield "delete again", broker.status("DELETE", "queues/{}/q")


@scenario
def exchanges_and_bindings(broker):
    broker.channel().queue_declare("q", durable=True)
    yield "create", broker.status("PUT", "exchanges/{}/x", {"type": "topic", "durable": True})
    yield "create otherwise", broker.status("PUT", "exchanges/{}/x", {"type": "direct", "durable": True})
    yield "unknown type", broker.status("PUT", "exchanges/{}/y", {"type": "sideways"})
    yield "show", broker.fields("exchanges/{}/x", "name type durable auto_delete internal arguments")
    yield "list", broker.fields("exchanges/{}", "name type")
    for key in ("a.b", "a.*"):
        yield f"bind {key}", broker.status("POST", "bindings/{}/e/x/q/q", {"routing_key": key})
    yield "bind to nothing", broker.status("POST", "bindings/{}/e/x/q/none", {"routing_key": "a"})
    yield "bindings", broker.fields("bindings/{}/e/x/q/q", "source destination destination_type routing_key arguments")
    yield "bindings of the queue", broker.fields("queues/{}/q/bindings", "source routing_key")
    for key in ("a.c", "b"):
        yield f"route {key}", broker.amqp(lambda channel, key=key: channel.basic_publish("x", key, b"", mandatory=True))
    yield "unbind", broker.status("DELETE", "bindings/{}/e/x/q/q/a.b")
    yield "delete if unused", broker.status("DELETE", "exchanges/{}/x?if-unused=true")
    yield "delete", broker.status("DELETE", "exchanges/{}/x")


@scenario
def messages_between_http_and_amqp(broker):
    channel = broker.channel()
    channel.queue_declare("q", durable=True)
    properties = {"content_type": "text/plain", "delivery_mode": 2, "headers": {"number": 7, "text": "t", "list": [1, "a"]}}
    for key in ("q", "none"):
        message = {"routing_key": key, "payload": "hello", "payload_encoding": "string", "properties": properties}
        yield f"publish to {key}", broker.api.post(f"exchanges/{broker.vhost}/amq.default/publish", **message)
    got = get_one(channel, "q")
    yield "received", (got.body, vars(got.properties))
    channel.basic_publish("", "q", b"\xff\x00", pika.BasicProperties(**properties))
    for mode in ("ack_requeue_true", "ack_requeue_false"):
        yield f"get {mode}", broker.api.post(f"queues/{broker.vhost}/q/get", count=5, ackmode=mode, encoding="auto")
    yield "depth", depth(channel, "q")


@scenario
def policies(broker):
    channel = broker.channel()
    for name in ("short", "dead"):
        channel.queue_declare(name, durable=True)
    definition = {"max-length": 1, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"}
    policy = {"pattern": "^short$", "apply-to": "queues", "definition": definition}
    yield "create", broker.status("PUT", "policies/{}/p", policy)
    yield "show", broker.fields("policies/{}/p", "name pattern apply-to priority definition")
    yield "bad pattern", broker.status("PUT", "policies/{}/bad", {**policy, "pattern": "("})
    yield "bad value", broker.status("PUT", "policies/{}/bad", {**policy, "definition": {"max-length": -1}})
    yield "unknown key", broker.status("PUT", "policies/{}/bad", {**policy, "definition": {"max-lenght": 1}})
    until(lambda: broker.fields("queues/{}/short", "policy") == {"policy": "p"}, "the policy applies", pause=0.1)
    for body in (b"1", b"2"):
        channel.basic_publish("", "short", body)
    dead = get_one(channel, "dead")
    del dead.properties.headers["x-death"][0]["time"]
    yield "dead letter", (dead.body, dead.properties.headers)
    yield "delete", broker.status("DELETE", "policies/{}/p")


@scenario
def users_and_permissions(broker):
    login = ("ann", "secret")
    broker.channel().queue_declare("other", durable=True)
    yield "create", broker.status("PUT", "users/ann", {"password": "secret", "tags": "management"})
    yield "show", broker.fields("users/ann", "name tags hashing_algorithm")
    yield "login without permissions", broker.amqp(lambda _: None, *login)
    yield "permit", broker.status("PUT", "permissions/{}/ann", {"configure": "^own", "write": ".*", "read": "^own"})
    yield "permissions", broker.fields("permissions/{}/ann", "user configure write read")
    yield "wrong password", broker.amqp(lambda _: None, "ann", "wrong")
    for queue in ("own", "other"):
        yield f"declare {queue}", broker.amqp(lambda channel, queue=queue: channel.queue_declare(queue, durable=True), *login)
        yield f"get from {queue}", broker.amqp(lambda channel, queue=queue: channel.basic_get(queue), *login)
    forged = pika.BasicProperties(user_id="guest")
    yield "forged user_id", broker.amqp(lambda channel: channel.basic_publish("", "own", b"", forged), *login)
    yield "delete", broker.status("DELETE", "users/ann")
    yield "login after the deletion", broker.amqp(lambda _: None, *login)


@scenario
def recover_in_a_transaction(broker):
    broker.channel().queue_declare("q", durable=True)
    channel = broker.connections[-1].channel()
    channel.tx_select()
    for body in (b"1", b"2", b"3"):
        channel.basic_publish("", "q", body)
    channel.tx_commit()
    tags = [get_one(channel, "q", auto_ack=False).method.delivery_tag for _ in range(3)]
    channel.basic_ack(tags[0])
    channel.basic_recover(requeue=True)
    yield "come again", get_bodies(broker.channel(), "q", 2)


@scenario
def passwords(broker):
    def logs_in(user, password):
        return Client(broker.server, f"{user}:{password}").request("GET", "whoami")[0]

    changes = {
        "sha512": company.user("new", "sha512"),
        "md5": company.user("new", "md5"),
        "empty hash": {"password_hash": ""},
        "empty": {"password": ""},
    }
    for name, fields in changes.items():
        # Each case has its own user, because Fairlead delays logins after five wrong passwords.
        user = "bob-" + name.replace(" ", "-")
        broker.api.put(f"users/{user}", password="old", tags="management")
        yield f"set {name}", broker.status("PUT", f"users/{user}", fields | {"name": user, "tags": "management"})
        yield f"logins after {name}", [logs_in(user, password) for password in ("old", "new", "")]
        broker.api.delete(f"users/{user}")


@scenario
def imports(broker):
    policies = [
        {"name": "all", "pattern": ".*", "definition": {"max-length": 0}},
        {"name": "keep", "pattern": "^keep", "priority": 9, "definition": {"queue-mode": "lazy"}},
    ]
    # RabbitMQ 3.13 fails on an exchange without these fields.
    exchange = {"name": "x", "type": "topic", "durable": True, "auto_delete": False}
    queue = {"name": "keep", "durable": True, "auto_delete": False}
    broker.api.post(f"definitions/{broker.vhost}", queues=[queue], exchanges=[exchange], policies=policies)
    until(lambda: broker.fields("queues/{}/keep", "policy")["policy"], "a policy applies", pause=0.1)
    yield "queue", broker.fields("queues/{}/keep", "durable policy")
    yield "exchange", broker.fields("exchanges/{}/x", "durable")
    yield "policy", broker.fields("policies/{}/keep", "definition")
    broker.api.post(f"bindings/{broker.vhost}/e/x/q/keep", routing_key="a.#")
    yield "binding at its location", broker.fields("bindings/{}/e/x/q/keep/a.%2523", "routing_key properties_key")


@scenario
def tags(broker):
    for tag in ("management", "policymaker", "monitoring"):
        broker.api.put("users/eve", password="secret", tags=tag)
        broker.api.put(f"permissions/{broker.vhost}/eve", configure=".*", write=".*", read=".*")
        user = Client(broker.server, "eve:secret")
        yield f"{tag} declares", user.request("PUT", f"queues/{broker.vhost}/{tag}", {"durable": True})[0]
        yield f"{tag} sees nodes", user.request("GET", "nodes")[0] == 200
    broker.api.put("users/eve", password="secret", tags="impersonator")
    forged = pika.BasicProperties(user_id="guest")
    yield "impersonator", broker.amqp(lambda channel: channel.basic_publish("", "monitoring", b"", forged), "eve", "secret")
    broker.api.delete("users/eve")
