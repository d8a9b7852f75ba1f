"""Runs the commands of the README, the tutorial and the guides in order, as a reader would.

The pages follow these conventions:

- A `sh` block holds commands. A `text` block right after it holds their exact output.
- A `python` block starts with a comment that names its file. The test saves the block under that name.
- A `fairlead` command without a subcommand starts the broker. If the broker is running, the test stops it with SIGINT first.
- `cargo run --release` stands for `fairlead`. The test runs its own build of that binary instead.
- A guide continues from the quickstart, whose broker and variables it uses.

The broker listens on loopback ports that the OS chooses, and the test substitutes them for the default ports.
Commands that compile or download are not executed. `CHECKED` verifies that everything they refer to exists.
"""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

import pika
import pytest

from support import ROOT
from support.client import Client
from support.node import Node, binary
from support.steps import get_one
from support.waiting import TIMEOUT, until

QUICKSTART = "docs/quickstart.md"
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
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```\n", re.M | re.S)
STARTS_BROKER = re.compile(r"fairlead( --data-dir \S+)?")
CARGO_RUN = re.compile(r"^cargo run --release( --quiet --(?= )|$)")
# The default address, as part of a URL or as two Python arguments. The group is the text between host and port.
DEFAULT_ADDRESS = re.compile(r'localhost(:|", |", port=)5672')


def read(path):
    return (ROOT / path).read_text()


def local_part(page):
    """The page without its section for Kubernetes, which kubernetes/test_walkthrough.py runs."""
    return re.sub(r"^## On Kubernetes\n.*?(?=^## )", "", read(page), flags=re.M | re.S)


def check_cargo_install():
    assert '[[bin]]\nname = "fairlead"\n' in read("src/broker/Cargo.toml")
    assert (ROOT / "Cargo.lock").is_file()
    version = re.search(r'^rust-version = "(.+)"', read("Cargo.toml"), re.M)[1]
    assert all(f"Rust {version} or later" in read(page) for page in ("README.md", QUICKSTART))


def check_cargo_run():
    assert 'default-members = ["src/broker"]' in read("Cargo.toml")
    assert read("src/broker/Cargo.toml").count("[[bin]]") == 1
    check_cargo_install()


def check_cargo_xtask_test():
    # This is the command that runs this test, so it cannot be executed here.
    assert re.search(r"^xtask = ", read(".cargo/config.toml"), re.M)
    assert "cargo xtask test" in read(".ci/run")


def check_pip_install(*packages):
    pinned = read("tests/requirements.txt").splitlines()
    assert set(packages) <= {*pinned, *(line.partition("==")[0] for line in pinned)}


CHECKED = {
    "cargo install --locked --path src/broker": check_cargo_install,
    "cargo xtask test": check_cargo_xtask_test,
    "python3 -m pip install pika==1.4.4": lambda: check_pip_install("pika==1.4.4"),
    "python3 -m pip install paho-mqtt stomp.py": lambda: check_pip_install("paho-mqtt", "stomp.py"),
}


class Reader(Node):
    """A broker that is started by a page's own command, and the shell in which the page's other commands run."""

    def __init__(self, folder):
        super().__init__(folder)
        self.start_command = None
        # The `export` commands so far. Each command runs in a new shell, which repeats them.
        self.exports = []
        (self.folder / "bin").mkdir()
        (self.folder / "bin/fairlead").symlink_to(binary())
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("FAIRLEAD_")}
        self.environment["PATH"] = os.pathsep.join([str(self.folder / "bin"), str(Path(sys.executable).parent), os.environ["PATH"]])

    def spawn(self):
        self.lives += 1
        environment = {**self.environment, "FAIRLEAD_AMQP": self.amqp, "FAIRLEAD_HTTP": "127.0.0.1:0"}
        self.launch(["sh", "-c", f"exec {self.start_command}"], cwd=self.folder, env=environment)

    def press_ctrl_c(self):
        self.process.send_signal(signal.SIGINT)
        assert self.ended() == 0

    def redirect(self, text):
        """Replaces the default AMQP address with this broker's. Fails if the text could still reach another broker."""
        assert self.process is not None, f"no broker is running for: {text}"
        assert not re.search(r"localhost|127\.0\.0\.1|5672", DEFAULT_ADDRESS.sub("", text)), f"write localhost:5672 in: {text}"
        return DEFAULT_ADDRESS.sub(lambda found: f"127.0.0.1{found[1]}{self.port}", text)

    def save(self, program):
        name = re.match(r"# (\w+\.py)\n", program)
        assert name and DEFAULT_ADDRESS.search(program), "a program must name its file and the broker's address"
        (self.folder / name[1]).write_text(self.redirect(program))

    def run(self, command):
        """Runs one command and returns its standard output."""
        if CARGO_RUN.match(command):
            check_cargo_run()
            command = CARGO_RUN.sub("fairlead", command)
        if command in CHECKED:
            CHECKED[command]()
        elif STARTS_BROKER.fullmatch(command):
            if self.process is not None:
                self.press_ctrl_c()
            self.start_command = command
            self.start()
        elif command.startswith("export "):
            self.exports.append(command)
        else:
            assert re.match(r"(echo .* \| )?fairlead \w|python3 \w+\.py$", command), f"the test does not know how to run: {command}"
            script = self.redirect("\n".join([*self.exports, command]))
            # Neither variable has a login, so the page must provide one.
            environment = {**self.environment, "FAIRLEAD_URL": self.http, "FAIRLEAD_BROKER": f"127.0.0.1:{self.port}"}
            done = subprocess.run(
                ["sh", "-ec", script], cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT
            )
            assert done.returncode == 0, f"{command}\n{done.stderr}"
            return done.stdout
        return ""


def commands(block):
    """The commands of a `sh` block, with continued and indented lines joined."""
    return block.replace("\\\n", "").replace("\n ", " ").splitlines()


def follow(reader, page):
    """Runs the page's blocks, and returns the number of outputs that it has compared."""
    output, compared = None, 0
    for language, block in BLOCK.findall(local_part(page)):
        if language == "sh":
            output = "".join(reader.run(command) for command in commands(block))
        elif language == "python":
            reader.save(block)
            output = None
        else:
            assert language == "text", f"the test does not know what to do with a block of type {language!r}"
            assert output == block
            output, compared = None, compared + 1
    return compared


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
