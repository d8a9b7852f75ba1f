"""The table "What each action needs" of docs/operating/permissions.md: who, action, expected, through each face that has the action.

An action is tried by users with no right, with one kind of right on everything, with just what it needs, and with everything but
one thing that it needs. The latter two come by token as well. What is refused must leave the broker as it was.
"""

import re
from collections import namedtuple
from contextlib import closing

import pytest

from operations.security.broker import PASSWORD, user
from operations.security.faces import DONE, FACES, Amqp091, Qmf, outcome
from support.waiting import until

KINDS = ("configure", "write", "read")
QUEUES, EXCHANGES = ("queue", "target", "new"), ("new", "exchange", "other")
EVERY_RIGHT = frozenset(f"{kind}:{name}" for kind in KINDS for name in (*QUEUES, *EXCHANGES, "amq.default", "amq.gen-*"))
# A method of the faces with its arguments, and what it needs.
ACTIONS = {
    ("declare_queue", "new"): "configure:new",
    ("declare_queue", "queue"): "configure:queue",
    ("declare_unnamed_queue",): "configure:amq.gen-*",
    ("declare_exchange", "new"): "configure:new",
    ("delete_queue", "queue"): "configure:queue",
    ("delete_exchange", "exchange"): "configure:exchange",
    ("declare_queue", "new", "other"): "configure:new write:other read:new",
    ("declare_exchange", "new", "other"): "configure:new write:other read:new",
    ("bind", "exchange", "queue", "fresh"): "write:queue read:exchange",
    ("unbind", "exchange", "queue", "key"): "write:queue read:exchange",
    ("bind_exchange", "exchange", "other", "fresh"): "write:other read:exchange",
    ("unbind_exchange", "exchange", "other", "onward"): "write:other read:exchange",
    ("bind_exclusively", "exchange", "target", "key"): "configure:exchange write:target read:exchange",
    ("publish", "exchange", "key"): "write:exchange",
    ("publish", "", "queue"): "write:amq.default",
    ("publish_in_transaction", "exchange", "key"): "write:exchange",
    ("consume", "queue"): "read:queue",
    ("browse", "queue"): "read:queue",
    ("get", "queue"): "read:queue",
    ("purge", "queue"): "read:queue",
    ("move", "queue", "target"): "write:target read:queue",
    ("reroute", "queue", "other"): "write:other read:queue",
    ("look", "exchange", "queue"): "",
    ("consume_direct_replies",): "",
}
LEAVE_NO_TRACE = [
    ("declare_queue", "queue"),
    ("declare_unnamed_queue",),
    ("browse", "queue"),
    ("look", "exchange", "queue"),
    ("consume_direct_replies",),
]
Row = namedtuple("Row", "who rights by_token action allowed")


def rows():
    for action, text in ACTIONS.items():
        needs = frozenset(text.split())
        yield Row("nothing", frozenset(), False, action, not needs)
        for kind in KINDS:
            rights = frozenset(right for right in EVERY_RIGHT if right.startswith(kind))
            yield Row(f"only {kind}", rights, False, action, needs <= rights)
        for by_token in (False, True) if needs else ():
            yield Row(f"just {text}".replace(":", " "), needs, by_token, action, True)
            for need in sorted(needs):
                yield Row(f"all but {need}".replace(":", " "), EVERY_RIGHT - {need}, by_token, action, False)


ROWS = list(rows())
CASES = [
    pytest.param(row, face, id=f"{face.__name__},{' '.join(row.action)},{row.who}{',token' * row.by_token}".replace(" ", "_"))
    for row in ROWS
    for face in FACES
    # QMF only creates: what exists is an error for everybody.
    if hasattr(face, row.action[0]) and (face, row.action) != (Qmf, ("declare_queue", "queue"))
]


def names(rights, kind):
    """Everybody may do what a console needs."""
    return ["qmf.*", *(right.split(":")[1] for right in sorted(rights) if right.startswith(kind))]


def patterns(rights):
    return {kind: "^(" + "|".join(re.sub(r"\.", r"\\.", name).replace("*", ".*") for name in names(rights, kind)) + ")$" for kind in KINDS}


def scopes(rights):
    return ["fairlead.tag:management", *(f"fairlead.{kind}:%2F/{name}" for kind in KINDS for name in names(rights, kind))]


@pytest.fixture(scope="module")
def settings():
    return {"users": list({row.who: user(row.who, tags=["management"], permissions=[patterns(row.rights)]) for row in ROWS}.values())}


@pytest.fixture(scope="module")
def admin(broker):
    with closing(Amqp091(broker, "admin")) as admin:
        yield admin


def arrange(admin):
    for queue in QUEUES:
        admin.delete_queue(queue)
    for exchange in EXCHANGES:
        admin.delete_exchange(exchange)
    for exchange, queue in (("exchange", "queue"), ("other", "target")):
        admin.declare_exchange(exchange)
        admin.declare_queue(queue)
        admin.bind(exchange, queue, "key")
    admin.bind_exchange("exchange", "other", "onward")
    admin.publish("exchange", "key")


def state(broker):
    return (
        {queue["name"]: queue["messages_ready"] for queue in broker.admin("GET", "queues") if queue["name"] in QUEUES},
        {exchange["name"] for exchange in broker.admin("GET", "exchanges") if exchange["name"] in EXCHANGES},
        {(one["source"], one["destination"], one["routing_key"]) for one in broker.admin("GET", "bindings") if one["source"] in EXCHANGES},
    )


ARRANGED = (
    {"queue": 1, "target": 0},
    {"exchange", "other"},
    {("exchange", "queue", "key"), ("other", "target", "key"), ("exchange", "other", "onward")},
)


def test_each_of_at_least_100_rows_has_a_face():
    assert len({case.values[0] for case in CASES}) == len(ROWS) >= 100


@pytest.mark.parametrize(("row", "face"), CASES)
def test_row(broker, admin, issuer, connect, row, face):
    arrange(admin)
    login = ("", issuer.token(scope=" ".join(scopes(row.rights)))) if row.by_token else (row.who, PASSWORD)
    client = connect(face, broker, *login)
    method, *arguments = row.action
    assert outcome(getattr(client, method), *arguments) == (DONE if row.allowed else face.FORBIDDEN)
    if row.allowed and row.action not in LEAVE_NO_TRACE:
        until(lambda: state(broker) != ARRANGED, "the action's effect")
    else:
        assert state(broker) == ARRANGED
