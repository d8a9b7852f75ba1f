"""Beside Debian's RabbitMQ: its tools get the same results from both brokers, and each takes the other's export."""

import json
import re
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pika
import pytest

from operations.management import company
from support import rabbitmq
from support.client import Client
from support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

COMMANDS = [line for line in (Path(__file__).parent / "rabbitmqadmin.txt").read_text().splitlines() if not line.startswith("#")]
# Rows that only one broker has: its own exchanges, RabbitMQ's id, and the implicit bindings of the default exchange.
ITS_OWN = re.compile(r"amq\.rabbitmq\.trace|qmf\.default|qpid\.management|internal_cluster_id|\s(\S+)\s+queue\s+\1\s+\1\s*$")
# What these print differs from broker to broker: names, sizes, salts. Each must work, and print this word.
OWN_RESULTS = {
    "show overview": "Fairlead",
    "show churn": "",
    "nodes list": "fairlead@",
    "users list": "eve",
    "vhosts list": "shop",
    "queues list": "inbox",
    "queues show --name inbox": "inbox",
    "connections list": "guest",
    "connections list_of_user --username guest": "127.0.0.1",
    "channels list": "127.0.0.1",
    "-V / list consumers": "waiting",
    "feature_flags list": "quorum_queue",
    "deprecated_features list_used": "",
    "definitions export --stdout --transformations exclude_users": "inbox",
}


@pytest.fixture
def peer(tmp_path_factory):
    with rabbitmq.running(tmp_path_factory.mktemp("rabbitmq")) as peer:
        yield peer


def cell(text):
    """The order of an object's members means nothing."""
    return json.dumps(json.loads(text), sort_keys=True) if text.startswith('{"') else text


def run(server, line, folder):
    """The exit code, the rows that were printed in sorted order, and standard error."""
    line = line.replace(" ! ", " ").replace("{port}", str(server.port)).replace("{file}", "definitions.json")
    version, *words = shlex.split(line)
    tool = [sys.executable, rabbitmq.rabbitmqadmin_1(), "--format=tsv"] if version == "1" else [rabbitmq.rabbitmqadmin_2(), "--non-interactive"]
    place = ["--host", "127.0.0.1", "--port", server.http.rsplit(":", 1)[1], *([] if "-V" in words else ["--vhost", "shop"])]
    home = folder / str(server.port)
    home.mkdir(exist_ok=True)
    ended = subprocess.run([*tool, *place, *words], cwd=home, env={"HOME": str(home)}, capture_output=True, text=True, timeout=TIMEOUT)
    rows = [row for row in ended.stdout.splitlines() if row.strip() and not ITS_OWN.search(row)]
    if version == "1" and rows and "\t" in rows[0]:
        # Without empty cells: for no properties RabbitMQ has `[]`, which makes a column, and Fairlead has `{}`.
        head, *rows = (row.split("\t") for row in rows)
        rows = [[f"{name}={cell(text)}" for name, text in zip(head, row, strict=True) if text] for row in rows]
        if words[-1].endswith("policies"):
            # Only Fairlead says whether a policy comes from the API or from a file.
            rows = [[field for field in row if field != "source=api"] for row in rows]
    else:
        rows = [row.split() for row in rows]
    return ended.returncode, sorted(rows), ended.stderr


def difference(node, peer, line, folder):
    ours, theirs = run(node, line, folder), run(peer, line, folder)
    # The words of a refusal are each broker's own.
    same = ours[0] == theirs[0] != 0 if " ! " in line else ours[:2] == theirs[:2] == (0, theirs[1])
    return None if same else f"{line}\n  Fairlead: {ours}\n  RabbitMQ: {theirs}"


def test_rabbitmqadmin_gets_the_results_that_rabbitmq_gives(node, peer, tmp_path):
    assert len(COMMANDS) >= 60
    differences = []
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", peer.port, heartbeat=0)) as connection:
        for channel in (connection.channel(), node.channel()):
            channel.queue_declare("waiting")
            channel.basic_consume("waiting", print)
        for line in COMMANDS:
            found = difference(node, peer, line, tmp_path)
            if found and re.match(r"1 (--\S+ )?(list|show) ", line):
                # RabbitMQ's figures are some seconds old.
                with suppress(AssertionError):
                    until(lambda line=line: not difference(node, peer, line, tmp_path), line, 15, pause=1)
                    found = None
            differences += [found] if found else []
    for line, word in OWN_RESULTS.items():
        code, rows, error = run(node, f"2 {line}", tmp_path)
        if code != 0 or word not in str(rows):
            differences.append(f"{line}: {rows} {error}")
    assert not differences, "\n".join(differences)


def test_rabbitmq_takes_our_export(api, peer):
    file = company.definitions(2, 10)
    api.post("definitions", **file)
    api.put("users/guest", password_hash=company.user("guest")["password_hash"])
    api.put("users/plain", password="not exported")
    for limit in ("vhost-limits/team0/max-bytes", "vhost-limits/%2F/max-channels", "user-limits/plain/max-publish-rate"):
        api.put(limit, value=1000)
    Client(peer).post("definitions", **api.get("definitions"))
    assert company.missing(file, Client(peer).get("definitions")) == []
    assert Client(peer, "team1-app1:team1-app1").get("whoami")["name"] == "team1-app1"


@pytest.mark.parametrize("by", ["http", "rabbitmqctl"])
def test_we_take_the_export_of_rabbitmq(node, api, peer, by):
    theirs = Client(peer)
    theirs.post("definitions", **company.with_strangers(company.definitions(2, 10)))
    theirs.put("users/ann", password="hashed there", tags="management")
    export = theirs.get("definitions") if by == "http" else json.loads(peer.ctl("export_definitions", "-"))
    assert sorted(api.post("definitions", **export)["left_out"]) == company.LEFT_OUT
    assert company.missing(company.definitions(2, 10), api.get("definitions")) == []
    assert Client(node, "ann:hashed there").get("whoami")["name"] == "ann"
