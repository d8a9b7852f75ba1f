"""Message requests that reach the nodes in turn, as they do behind a load balancer."""

import itertools
import random

import pika
import pytest

from cluster.members import Members, start, together
from support.client import Client
from support.memory import GIB, MemoryLimit
from support.messages import browse, download, numbers, pages, transfer
from support.publishing import fill
from support.waiting import until

KINDS = pytest.mark.parametrize("kind", [{}, {"x-queue-type": "quorum"}], ids=["local", "replicated"])


class RoundRobin:
    def __init__(self, nodes):
        self.nodes = itertools.cycle(nodes)

    @property
    def http(self):
        return next(self.nodes).http


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    limit = MemoryLimit(2 * GIB, "a message of 100 MB is replicated, edited and downloaded")
    with Members(tmp_path_factory.mktemp("trio"), limit) as members:
        nodes = members.planned(3, replicate="quorum")
        for node in nodes:
            node.settings |= {"memory": {"queue": "64 KiB"}, "limits": {"message_size": "128 MiB"}}
        yield together(*start(*nodes))


@pytest.fixture
def api(trio):
    return Client(RoundRobin(trio))


@pytest.fixture
def name(request):
    return request.node.name.replace("[", ".").replace("]", "")


@KINDS
def test_stored_messages_are_found_and_taken_through_each_node(trio, api, name, kind):
    path, target = fill(trio[0], name, 1003, **kind), fill(trio[1], f"{name}.target", **kind)
    assert bool(api.get(path).get("leader")) == bool(kind)
    found, summary = browse(api, path, count=300), pages(api, f"{path}/summary")
    assert [int(it["payload"]) for it in found] == list(range(1003))
    assert sum(group["count"] for page in summary for group in page["groups"]) == 1003
    fill(trio[0], name, 100, first=1003, **kind)
    for at, node in zip((100, 300, 500), trio, strict=True):
        assert download(node.api, path, found[at]) == b"%d" % at
        node.api.post(f"{path}/edit", id=found[at]["id"], destination=f"{name}.target", payload=str(-at))
        assert transfer(node.api, f"{path}/move", ids=[found[at + 50]["id"]], destination=f"{name}.target") == 1
        assert transfer(node.api, f"{path}/discard", ids=[found[at + 99]["id"]]) == 1
    assert transfer(api, f"{path}/discard", until=summary[0]["until"]) == 994
    assert transfer(api, f"{path}/move", destination=f"{name}.target") == 100
    assert (numbers(api, path), numbers(api, target)) == ([], [-100, 150, -300, 350, -500, 550, *range(1003, 1103)])


@KINDS
@pytest.mark.parametrize("size", [9_000_000, pytest.param(100_000_000, marks=pytest.mark.long)])
def test_a_large_body_is_searched_edited_and_downloaded(trio, api, name, kind, size):
    path, body = fill(trio[0], name, **kind), random.randbytes(size) + b"needle"
    trio[0].channel().basic_publish("", name, body, pika.BasicProperties(delivery_mode=2))
    [message] = browse(api, path, truncate=10, body_contains="needle")
    trio[1].api.post(f"{path}/edit", id=message["id"], destination=name, headers={"a": 1})
    [message] = browse(api, path, truncate=10)
    is_intact = download(api, path, message) == body
    assert is_intact
    assert transfer(api, f"{path}/discard", selector="a = 1") == 1


@pytest.mark.extended
def test_ids_are_stale_after_a_failover_and_after_the_owner_restarts(trio, api, name):
    replicated = fill(trio[0], name, 2, **{"x-queue-type": "quorum"})
    leader = trio[int(api.get(replicated)["leader"][-1]) - 1]
    other = next(node for node in trio if node is not leader)
    ids = {path: [browse(api, path)[0]["id"]] for path in (replicated, fill(leader, f"{name}.local", 2))}

    def check(path):
        until(lambda: other.api.request("POST", f"{path}/browse")[0] == 200)
        other.api.refused(409, "POST", f"{path}/discard", ids=ids[path])
        assert numbers(other.api, path) == [0, 1]

    leader.kill()
    check(replicated)
    other.api.refused(503, "POST", f"{replicated}.local/summary")
    start(leader)
    together(*trio)
    check(f"{replicated}.local")


def test_a_purge_in_several_steps_counts_stored_pages_once(members):
    nodes = members.planned(3)
    for node in nodes:
        node.settings["memory"] = {"queue": "1 MiB"}
    first = together(*start(*nodes))[0]
    fill(first, "long", 30_000)
    assert first.channel().queue_purge("long").method.message_count == 30_000
