"""The memory of the process and its holders, in `/api/memory` and in the metrics."""

import http.client
import json
import re
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import pytest

from support import ROOT
from support.memory import DEFAULT_POD, MIB
from support.publishing import publish
from support.waiting import TIMEOUT, until


def holder(api, name):
    return api.get("memory")["holders"][name]


def test_the_holders_of_an_idle_broker_add_up_to_the_process(node, api):
    memory = api.get("memory")
    anonymous = int(re.search(r"RssAnon:\s+(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10
    assert memory.keys() == {"limit", "process", "holders"}
    assert memory["limit"] == DEFAULT_POD.size
    assert memory["process"] == pytest.approx(anonymous, abs=2 * MIB)
    assert sum(memory["holders"].values()) == memory["process"] > 0


def test_the_reference_lists_every_holder(api):
    table = (ROOT / "docs/reference/http-api.md").read_text().partition("| Holder |")[2].partition("\n\n")[0]
    assert set(re.findall(r"^\| `(\w+)`", table, re.MULTILINE)) == api.get("memory")["holders"].keys()


def test_messages_move_from_a_transaction_to_their_queue(node, api):
    channel = node.channel(confirms=False)
    channel.queue_declare("backlog")
    channel.tx_select()
    publish(channel, "backlog", *[b"x" * MIB] * 8)
    until(lambda: holder(api, "transactions") >= 7 * MIB)
    assert holder(api, "queues") < MIB
    channel.tx_commit()
    until(lambda: holder(api, "queues") >= 8 * MIB and holder(api, "transactions") == 0)
    assert api.get("memory")["process"] > 8 * MIB
    channel.queue_purge("backlog")
    until(lambda: holder(api, "queues") < MIB)


def test_a_request_holds_memory_until_it_ends(node, api):
    body = json.dumps({"routing_key": "", "payload": "x" * (8 * MIB)}).encode()
    with closing(http.client.HTTPConnection(node.http.removeprefix("http://"), timeout=TIMEOUT)) as connection:
        connection.request("POST", "/api/exchanges/%2F/amq.direct/publish", body[:100], {"Content-Length": str(len(body)), **api.login})
        until(lambda: holder(api, "http") >= len(body))
        # The reservation is larger than the whole process.
        assert holder(api, "other") == 0
        connection.send(body[100:])
        assert connection.getresponse().status == 200
    until(lambda: holder(api, "http") == 0)


def test_only_monitoring_users_may_read_the_memory(api):
    assert api.add_user("watcher", tags="monitoring").get("memory")["limit"] == DEFAULT_POD.size
    api.add_user("developer", tags="management").refused(403, "GET", "memory")


def test_the_metrics_agree_with_the_api(node, api):
    channel = node.channel()
    channel.queue_declare("backlog")
    publish(channel, "backlog", *[b"x" * MIB] * 8)
    until(lambda: holder(api, "queues") >= 8 * MIB)
    with urlopen(f"{node.http}/metrics", timeout=TIMEOUT) as response:
        metrics = dict(re.findall(r"^(fairlead_\S+) (\d+)$", response.read().decode(), re.MULTILINE))
    memory = api.get("memory")
    assert int(metrics["fairlead_memory_limit_bytes"]) == memory["limit"]
    assert int(metrics["fairlead_process_memory_bytes"]) == pytest.approx(memory["process"], abs=4 * MIB)
    for name, size in memory["holders"].items():
        assert int(metrics[f'fairlead_memory_holder_bytes{{holder="{name}"}}']) == pytest.approx(size, abs=4 * MIB), name
