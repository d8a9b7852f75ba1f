"""Generated SQL filters of AMQP 1.0 must select the same messages of a stream as on RabbitMQ."""

import random
from pathlib import Path

from proton import Described, Message, symbol, ulong

from protocols.amqp_1_0.peer import Peer, contents
from support import provided, rabbitmq
from support.client import Client

EXPRESSIONS, MESSAGES = 3000, 60
TEXTS = ["", "a", "ab", "b%", "emea", "Emea", "it's", "\u00e9"]
NUMBERS = ["n", "m", "f", "missing", "[a b]", "a.n", "application_properties.m", "h.priority", "p.group_sequence", "mixed"]
PATTERNS = ["'a%'", "'_m%'", "'%'", "'b!%' ESCAPE '!'", "'_'"]
STRINGS = ["s", "t", "missing", "p.subject", "properties.group_id", "p.content_type", "mixed"]


def text():
    quote = random.choice("'\"")
    return quote + random.choice(TEXTS).replace(quote, quote * 2) + quote


def number(depth):
    if depth == 0 or random.random() < 0.5:
        return random.choice([*NUMBERS, "0", "1", "2", "7", "-3", "1.5", "2.0E0"])
    return f"({number(depth - 1)} {random.choice('+-*/%')} {number(depth - 1)})"


def condition(depth):
    compare, negated, string = random.choice(["=", "<>", "!=", "<", "<=", ">", ">="]), random.choice(["", "NOT "]), random.choice(STRINGS)
    forms = [
        lambda: f"{number(2)} {compare} {number(1)}",
        lambda: f"{string} {compare} {random.choice([text(), random.choice(STRINGS)])}",
        lambda: f"{string} {negated}LIKE {random.choice(PATTERNS)}",
        lambda: f"{string} {negated}IN ({text()}, {text()})",
        lambda: f"{random.choice(NUMBERS)} {negated}IN (1, 2, 1.5)",
        lambda: f"{random.choice(NUMBERS + STRINGS)} IS {negated}NULL",
        lambda: random.choice(["flag", "flag = TRUE", "flag <> FALSE", "bytes = 0x0A", "TRUE"]),
    ]
    joined = [lambda: f"NOT ({condition(depth - 1)})", lambda: f"({condition(depth - 1)} {random.choice(['AND', 'OR'])} {condition(depth - 1)})"]
    return random.choice(forms + joined * (3 * depth))()


def message_fields(body):
    properties = {"n": random.randint(-3, 7), "m": random.randint(0, 2), "f": random.choice([0.5, 1.5, 2.0]), "a b": random.randint(0, 2)}
    properties |= {"s": random.choice(TEXTS), "t": random.choice(TEXTS), "flag": random.random() < 0.5, "bytes": random.choice([b"\n", b"x"])}
    properties |= {"mixed": random.choice([1, "a", True])}
    some = {name: value for name, value in properties.items() if random.random() < 0.8}
    return {"body": body, "properties": some, "priority": random.randint(0, 7), "subject": random.choice(TEXTS), "group_id": random.choice(TEXTS[1:])}


def selections(server, messages, expressions):
    """The bodies that each expression selects, or None if the broker does not apply it."""
    Client(server).put("queues/%2F/log", durable=True, arguments={"x-queue-type": "stream"})
    with Peer(server.port, trace=False) as peer:
        peer.publish("/queues/log", *(Message(**fields) for fields in messages), Message(body=-1, properties={"end": True}))
        for expression in expressions:
            filters = {"rabbitmq:stream-offset-spec": Described(symbol("rabbitmq:stream-offset-spec"), "first")}
            filters["sql-filter"] = Described(ulong(0x120), f"({expression}) OR end = TRUE")
            receiver = peer.receiver("/queues/log", filter=filters, credit=1000)
            is_applied = "sql-filter" in contents(receiver.remote.filter)
            bodies = list(iter(lambda receiver=receiver: receiver.receive().message.body, -1))
            receiver.close()
            yield bodies if is_applied else None


def test_generated_filters_select_the_same_messages(node, tmp_path_factory):
    messages, expressions = [message_fields(body) for body in range(MESSAGES)], [condition(2) for _ in range(EXPRESSIONS)]
    with rabbitmq.running(tmp_path_factory.mktemp("rabbitmq"), Path(provided("RABBITMQ")) / "4.2.5/environment") as peer:
        results = list(zip(expressions, selections(node, messages, expressions), selections(peer, messages, expressions), strict=True))
    different = sorted(((it, ours, theirs) for it, ours, theirs in results if ours != theirs), key=lambda it: len(it[0]))
    examples = [
        (it, theirs is not None and [(body in ours, messages[body]) for body in set(ours) ^ set(theirs)][:1]) for it, ours, theirs in different[:25]
    ]
    assert not different, f"{len(different)} differ:\n" + "\n".join(map(str, examples))
    assert sum(0 < len(ours) < MESSAGES for _, ours, _ in results) > EXPRESSIONS / 3
