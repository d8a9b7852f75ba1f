"""The routes that explain a broker: routes of messages, the topology, the search and previews of policies."""

import json
import random

import pika
import pytest

from support.client import Client
from support.publishing import publish
from support.waiting import until


def fill_transient(channel, queue, count, **arguments):
    channel.queue_declare(queue, arguments=arguments)
    publish(channel, queue, *[bytes(10)] * count)


def explain(api, exchange, key, **headers):
    return api.post(f"exchanges/%2F/{exchange}/route", routing_key=key, headers=headers, explain=True)


def followed(steps, kind):
    return {it["destination"] for step in steps for it in step["bindings"] if it["matched"] and it["destination_type"] == kind}


def words(choices):
    return ".".join(random.choices(choices, k=random.randint(1, 2)))


def some_headers():
    return {name: random.randint(1, 2) for name in random.sample("xyz", random.randint(0, 2))}


def declare_random_topology(channel, queues):
    """It has cycles, and alternates that are missing or are the default exchange."""
    kinds = {f"e{n}": random.choice(["direct", "topic", "headers"] * 2 + ["fanout", "x-consistent-hash", "x-modulus-hash"]) for n in range(6)}
    for name, kind in kinds.items():
        channel.exchange_delete(name)
        channel.exchange_declare(name, kind, arguments=random.choice([{}, {"alternate-exchange": random.choice([*kinds, "missing", ""])}]))
    for source in random.choices(list(kinds), k=20):
        key = {"x-consistent-hash": random.choice("123"), "topic": words("ab*#")}.get(kinds[source], words("ab"))
        arguments = {"x-match": random.choice(["all", "any"]), **some_headers()} if kinds[source] == "headers" else {}
        if random.random() < 0.35:
            channel.exchange_bind(random.choice(list(kinds)), source, key, arguments)
        else:
            channel.queue_bind(random.choice(queues), source, key, arguments)
    return list(kinds)


@pytest.mark.parametrize("topologies", [15, pytest.param(300, marks=pytest.mark.long)])
def test_the_explained_route_is_the_real_delivery(node, api, topologies):
    channel, queues, ways = node.channel(), ["a", "b", "a.b", "c", "d"], set()
    for queue in queues:
        channel.queue_declare(queue)
    for _ in range(topologies):
        for exchange in declare_random_topology(channel, queues) * 2:
            key, headers = words("ab"), some_headers() | random.choice([{}, {}, {"CC": [words("ab")]}])
            route = explain(api, exchange, key, **headers)
            channel.basic_publish(exchange, key, b"", pika.BasicProperties(headers=headers))
            delivered = {queue for queue in queues if channel.queue_purge(queue).method.message_count}
            assert delivered == set(route["queues"]) == followed(route["steps"], "queue"), (key, headers, route)
            steps = {step["exchange"]: step for step in route["steps"]}
            assert len(steps) == len(route["steps"]) and followed(route["steps"], "exchange") <= steps.keys()
            for step in route["steps"][1:]:
                ways.add(step["via"])
                assert (step["exchange"] in followed([steps[step["from"]]], "exchange")) == (step["via"] == "binding")
    assert ways == {"binding", "alternate"}


def test_an_explanation_tells_bindings_apart_and_is_bounded(node, api):
    channel = node.channel()
    channel.exchange_declare("events", "topic", arguments={"alternate-exchange": "missing"})
    channel.exchange_declare("dice", "x-random")
    for queue in "pq":
        channel.queue_declare(queue)
        channel.queue_bind(queue, "dice")
    for key in [*map(str, range(110)), "z.*"]:
        channel.queue_bind("q", "events", key)
    (step,) = explain(api, "events", "z.z")["steps"]
    assert [it["matched"] for it in step["bindings"]] == [True] + [False] * 99
    assert (step["bindings"][0]["routing_key"], step["omitted"], step["via"], step["from"]) == ("z.*", 11, "publish", None)
    assert "'missing' does not exist" in explain(api, "events", "other")["steps"][0]["note"]
    for exchange in ["amq.default"] + ["dice"] * 10:
        route = explain(api, exchange, "q")
        assert [*followed(route["steps"], "queue")] == route["queues"] != []
    assert api.post("exchanges/%2F/events/route", routing_key="1") == {"queues": ["q"]}
    for key in ["1", "other", "other"]:
        channel.basic_publish("events", key, b"")
    stats = api.get("exchanges/%2F/events")["message_stats"]
    assert (stats["publish_in"], stats["publish_out"], stats["drop_unroutable"]) == (3, 1, 2)


def test_a_route_takes_typed_headers(node, api):
    channel = node.channel()
    channel.queue_declare("q")
    channel.queue_bind("q", "amq.headers", arguments={"id": 2**53 + 1})
    for number, queues in [(2**53 + 1, ["q"]), (2**53, [])]:
        assert api.post("exchanges/%2F/amq.headers/route", typed=True, headers={"id": {"type": "i64", "value": str(number)}})["queues"] == queues


def graph(api, query=""):
    answer = api.get(f"topology/%2F?{query}")
    nodes = {it["id"]: it for it in answer["nodes"]}
    assert len(nodes) == len(answer["nodes"]) and all({it["from"], it["to"]} <= nodes.keys() for it in answer["edges"])
    return nodes, {(it["from"], it["to"], it["kind"], it["label"]) for it in answer["edges"]}, answer["truncated"]


def test_the_topology_has_every_kind_of_edge(node, api):
    channel = node.channel()
    channel.exchange_declare("shop", "topic", arguments={"alternate-exchange": "missing"})
    channel.exchange_bind("shop", "amq.topic", "#")
    fill_transient(channel, "orders", 2, **{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead:letters"})
    fill_transient(channel, "dead:letters", 0)
    fill_transient(channel, "alone", 0)
    for key in "abcde":
        channel.queue_bind("orders", "shop", key)
    channel.basic_consume("orders", lambda *_: None)
    near = {("exchange:shop", "queue:orders", "binding", "a, b, c and 2 more"), ("queue:orders", "consumer:orders", "consumer", "")}
    near |= {("queue:orders", "queue:dead:letters", "dead_letter", "")}
    far = {("exchange:amq.topic", "exchange:shop", "binding", "#"), ("exchange:shop", "exchange:missing", "alternate", "")}
    nodes, edges, truncated = graph(api)
    assert (len(nodes), edges, truncated) == (7, near | far, False)
    assert (nodes["queue:orders"]["messages"], nodes["exchange:missing"]["type"], nodes["consumer:orders"]["count"]) == (2, None, 1)
    assert graph(api, "around=queue:orders&hops=1")[1] == graph(api, "around=queue:dead:letters")[1] == near
    assert graph(api, "around=queue:orders")[1] == near | far
    assert len(graph(api, "around=exchange:amq.default&hops=1")[1]) == 3
    assert "expected queue:NAME" in api.refused(400, "GET", "topology/%2F?around=orders")
    assert "from 1 to 10" in api.refused(400, "GET", "topology/%2F?hops=0")
    for path in ["%2F?around=queue:none", "%2F?around=exchange:missing", "none"]:
        api.refused(404, "GET", f"topology/{path}")


def test_a_large_topology_is_collapsed_and_truncated(node, api):
    channel = node.channel()
    for number in range(40):
        channel.queue_declare(f"q{number:02}")
        channel.queue_bind(f"q{number:02}", "amq.direct")
    nodes, edges, truncated = graph(api)
    assert (len(nodes), len(edges), nodes["more:queue:q12"]["count"], truncated) == (14, 13, 28, False)
    assert "queue:q39" in graph(api, "around=queue:q39")[0]
    for number in range(150):
        channel.exchange_declare(f"e{number}")
    nodes, _, truncated = graph(api)
    assert (len(nodes), truncated, list(nodes)) == (150, True, list(graph(api)[0]))


def test_the_search_ranks_what_the_caller_may_see(node, api):
    channel = node.connect(client_properties={"connection_name": "Shop worker"}).channel()
    for queue in ["workshop", "the.big.shop", "shop", *(f"many{number}" for number in range(30))]:
        channel.queue_declare(queue)
    channel.exchange_declare("shop")
    api.put("vhosts/shop")
    api.put("queues/shop/shopping")
    api.put("policies/shop/shop", pattern="^$", definition={"max-length": 1})
    api.put("bridges/shop/shop?paused=true", **{"from": {"queue": "a"}, "to": {"queue": "b"}})
    user = api.add_user("shop")
    kinds = ["queue", "exchange", "vhost", "bridge", "policy", "user", "queue", "connection", "queue", "queue"]
    assert [it["kind"] for it in api.get("search?q=SHOP")] == kinds
    assert [it["name"] for it in user.get("search?q=shop")] == ["shop", "shop", "the.big.shop", "workshop"]
    assert [len(api.get(f"search?q={text}")) for text in ["many", "", "%FF%00"]] == [20, 0, 0]
    assert "at most 255" in api.refused(400, "GET", f"search?q={'a' * 256}")
    assert user.request("GET", "topology/shop")[0] in (401, 403)


@pytest.mark.parametrize(
    ("kind", "definition"), [("policies", {"max-length": 3}), ("operator-policies", {"max-length-bytes": 35}), ("policies", {"message-ttl": 0})]
)
def test_a_preview_changes_nothing_and_predicts_the_drops(node, api, kind, definition):
    def lengths():
        return {it["name"]: it["messages"] for it in api.get("queues")}

    channel, policy = node.channel(), {"pattern": "^q", "definition": definition}
    for queue, count in {"q.few": 2, "q.many": 10, "q.outranked": 10, "former": 5, "other": 5}.items():
        fill_transient(channel, queue, count)
    fill_transient(channel, "q.refusing", 5, **{"x-overflow": "reject-publish"})
    channel.exchange_declare("q.exchange")
    api.put(f"{kind}/%2F/high", pattern="outranked", priority=1, definition={"max-length": 99})
    api.put(f"{kind}/%2F/p", pattern="former", definition={"max-length": 99})
    before, policies = lengths(), api.get(kind)
    preview = api.post(f"{kind}/%2F/p/preview", **policy)
    assert (lengths(), api.get(kind)) == (before, policies)
    changes = {it["name"]: (it["policy_before"], it["policy_after"]) for it in preview["queues"]}
    assert changes == {"former": ("p", None), "q.outranked": ("high", "high"), **dict.fromkeys(["q.few", "q.many", "q.refusing"], (None, "p"))}
    assert (preview["queues"][0]["name"], preview["queue_count"], "q.exchange" in preview["exchanges"]) == ("q.many", 5, kind == "policies")
    assert api.post(f"{kind}/%2F/p/preview", pattern="many", definition={"message-ttl": 60_000})["would_expire"] == 10
    api.put(f"{kind}/%2F/p", **policy)
    until(lambda: lengths() == before | {it["name"]: it["messages"] - it["would_drop"] for it in preview["queues"]})
    assert sum(before.values()) - sum(lengths().values()) == preview["would_drop"]


def test_a_preview_is_refused_like_the_change(make_node):
    policy = {"pattern": "a", "definition": {"max-length": 1}}
    api = Client(make_node(json.dumps({"journal": {"segment_size": "8 MiB"}, "policies": [{"name": "file", **policy}]})).start())
    api.put("vhosts/other")
    user, maker = api.add_user("user"), api.add_user("maker", "policymaker")
    for client, path, change in [
        (api, "policies/%2F/file", {}),
        (api, "policies/none/p", {}),
        (api, "policies/%2F/p", {"pattern": "("}),
        (api, "operator-policies/%2F/p", {"definition": {"overflow": "drop-head"}}),
        (user, "policies/%2F/p", {}),
        (maker, "policies/other/p", {}),
        (maker, "operator-policies/%2F/p", {}),
    ]:
        answer = client.request("POST", f"{path}/preview", policy | change)
        assert answer[0] >= 400 and answer == client.request("PUT", path, policy | change)
    maker.put("policies/%2F/api", **policy)
    assert [it["source"] for it in api.get("policies")] == ["api", "file"]
    assert all("source" not in it for it in api.get("definitions")["policies"])
