"""Runs the commands of the README, the tutorial and the guides in order, as a reader would.

The pages follow these conventions:

- A `sh` block holds commands. A `text` block right after it holds their exact output.
- A `python` block starts with a comment that names its file. The test saves the block under that name.
- A `fairlead` command without a subcommand starts the broker. If the broker is running, the test stops it with SIGINT first.
- `cargo run --release` stands for `fairlead`. The test runs its own build of that binary instead.
- A guide continues from the quickstart, whose broker and variables it uses.

The broker listens on loopback ports that the OS chooses, and the test substitutes them for the default ports.
Commands that compile or download are not executed. `CHECKED` in reader.py verifies that everything they refer to exists.
"""

import json
import re
import shlex
import time

import pika
import pytest

from operations.management.reader import BLOCK, QUICKSTART, Reader, commands, follow, local_part, read
from support.client import Client
from support.steps import get_one
from support.waiting import until

PAGES = ["README.md", QUICKSTART, "docs/tutorial.md"]
GUIDES = [
    "publishing",
    pytest.param("consuming", marks=pytest.mark.long),
    "exchanges",
    "request-reply",
    "queues",
    "policies",
    "dead-lettering",
    "deduplication",
    "delivery-limits",
    "fair-queues",
    "amqp-0-10",
]
JOB_PAGES = ["consuming", "delivery-limits", "deduplication", "delays", "dead-lettering"]


@pytest.mark.parametrize("page", PAGES)
def test_every_command_works_and_prints_what_the_page_shows(make_node, page):
    reader = make_node(kind=Reader)
    assert follow(reader, page) > 0
    reader.press_ctrl_c()


@pytest.mark.parametrize("guide", GUIDES)
def test_a_guide_works_after_the_quickstart(make_node, guide):
    reader = make_node(kind=Reader)
    follow(reader, QUICKSTART)
    follow(reader, f"docs/clients/{guide}.md")


@pytest.mark.parametrize("pages", [JOB_PAGES, JOB_PAGES[::-1]], ids=["forwards", "backwards"])
def test_the_job_pages_build_one_policy_whose_features_all_apply(make_node, pages):
    reader, keys = make_node(kind=Reader), {}
    follow(reader, QUICKSTART)
    for page in pages:
        blocks = [block for language, block in BLOCK.findall(read(f"docs/clients/{page}.md")) if language == "sh"]
        assert sum("polic" in block for block in blocks) == 1 and "polic" in blocks[0], "the first block sets up the queue"
        for command in commands(blocks[0]):
            assert "warning" not in reader.run(command)
            keys |= json.loads(shlex.split(command)[-1]) if "polic" in command else {}
    api, channel = Client(reader), reader.channel()
    queue = api.get("queues/%2F/invoices")
    assert len(api.get("policies")) == 1 and "ignored_settings" not in queue
    assert {it["name"]: it["value"] for it in queue["effective_settings"] if it["source"] == "policy"} == keys

    channel.queue_purge("invoices")
    for _ in range(2):
        channel.basic_publish("", "invoices", b"job", pika.BasicProperties(message_id="4711"))
    started = time.monotonic()
    for _ in range(1 + keys["delivery-limit"]):
        channel.basic_reject(get_one(channel, "invoices", auto_ack=False).method.delivery_tag, requeue=True)
    # Two retries wait for three times the first delay, less the jitter.
    assert time.monotonic() - started >= 0.8 * 3 * keys["delayed-retry-min"] / 1000
    assert get_one(channel, "invoices.failed").properties.headers["x-first-death-reason"] == "delivery_limit"
    until(lambda: api.get("queues/%2F/invoices")["message_stats"].get("duplicates") == 1, "the duplicate")

    for _ in range(30):
        channel.basic_publish("", "invoices", b"job")
    started = time.monotonic()
    for _ in range(keys["max-unacked"]):
        get_one(channel, "invoices", auto_ack=False)
    assert time.monotonic() - started >= 2, "20 deliveries at 5 per second"
    assert channel.basic_get("invoices")[0] is None


@pytest.mark.parametrize("page", PAGES)
def test_no_command_is_outside_the_tested_blocks(page):
    tested = [command for language, block in BLOCK.findall(local_part(page)) if language == "sh" for command in commands(block)]
    prose = BLOCK.sub("", local_part(page))
    assert "```" not in prose and not re.search(r"^ {4}", prose, re.M), "use an unindented, fenced block"
    for mention in re.findall(r"`((?:fairlead|cargo|curl|docker|helm|kubectl|pip|python3) [^`]+)`", prose):
        assert any(command.startswith(mention) for command in tested), mention
