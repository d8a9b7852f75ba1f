"""What a cluster costs while nothing happens. The figures are printed: they depend on the build and the machine."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.processes import usage
from support.waiting import until

QUEUES, CLIENTS, SECONDS = 10_000, 12, 20


@pytest.mark.long
@pytest.mark.timeout(600)
def test_ten_thousand_idle_queues_add_nothing_to_the_log(members, capsys):
    nodes = members.started(3)
    empty = [usage(node) for node in nodes]

    def declare(client):
        with nodes[client % 3].connect() as connection:
            channel = connection.channel()
            for number in range(client, QUEUES, CLIENTS):
                channel.queue_declare(f"idle.{number}", durable=True)

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(declare, range(CLIENTS)))
    until(lambda: len({node.status()["applied"] for node in nodes}) == 1, "all have applied the same")
    applied = nodes[0].status()["applied"]
    # The search for findings scans the queues a few more times after the last change, so two periods are measured.
    for period in ["at first", "then"]:
        before = [usage(node) for node in nodes]
        time.sleep(SECONDS)
        with capsys.disabled():
            for node, (began, _), (ended, memory), (_, base) in zip(nodes, before, map(usage, nodes), empty):
                print(f"\n{node.name} {period}: {(ended - began) / SECONDS:.2%} of a core, {(memory - base) / 1e6:.0f} MB more", end="")
    # Each node attests its log once, a second after its last change.
    assert nodes[0].status()["applied"] <= applied + len(nodes)
    assert [len(node.api.get("queues")) for node in nodes] == [QUEUES] * 3
