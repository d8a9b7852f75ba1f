"""Libraries that applications are built on, over AMQP 0-9-1 and with their defaults: what they serve goes on when the
broker has been stopped, or killed, and started again."""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from support.waiting import TIMEOUT, until

pytestmark = pytest.mark.long
FOLDER = Path(__file__).parent


@pytest.fixture(params=["celery", "nameko", "oslo"])
def service(request, node, tmp_path):
    """A process that serves calls; behind it, how to ask it."""
    program, url = f"{request.param}_calls.py", f"amqp://guest:guest@127.0.0.1:{node.port}//"
    where = {"cwd": FOLDER, "env": {**os.environ, "PYTHONPATH": os.environ["LIBRARIES"]}}

    def command(role, *words):
        return [sys.executable, "-W", "ignore", program, role, url, *words]

    def ask(name):
        asked = subprocess.run(
            command("ask", name), capture_output=True, text=True, timeout=TIMEOUT, **where
        )
        assert asked.returncode == 0, asked.stderr
        return asked.stdout.strip()

    with open(tmp_path / "service.log", "w+") as log:
        process = subprocess.Popen(command("serve"), stdout=log, stderr=log, **where)
        try:
            yield ask
        finally:
            process.terminate()
            process.wait(TIMEOUT)
            log.seek(0)
            print(log.read())


def await_consumer(node):
    until(lambda: node.ask("/api/consumers"), "a consumer of the service")


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["term", "kill"])
def test_calls_are_answered_before_and_after_a_restart(node, service, how):
    await_consumer(node)
    assert service("ann") == "hello ann"
    node.restart(how)
    await_consumer(node)
    assert service("bob") == "hello bob"


def test_the_celery_example_of_the_manual_is_fair_drops_the_repeated_job_and_runs_every_attempt(node, tmp_path):
    page = (FOLDER.parents[2] / "docs/clients/job-queues.md").read_text()
    (tmp_path / "reports.py").write_text(re.search(r"```python\n(.*?)```", page, re.DOTALL)[1])
    where = {"cwd": tmp_path, "env": {**os.environ, "PYTHONPATH": os.environ["LIBRARIES"], "BROKER_URL": f"amqp://127.0.0.1:{node.port}"}}
    subprocess.run([sys.executable, "reports.py"], check=True, timeout=TIMEOUT, **where)
    node.put("/api/policies/%2F/gentle", {"pattern": "^celery$", "definition": json.loads(re.search(r"'(\{.*\})'", page)[1])})
    log = tmp_path / "worker.log"
    command = [sys.executable, "-m", "celery", "-A", "reports", "worker", "--concurrency", "1", "--logfile", log]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, **where) as worker:
        try:
            until(lambda: log.exists() and log.read_text().count("built") >= 5 and "sent" in log.read_text(), pause=0.1)
            until(lambda: node.queue("celery")["messages"] == 0, pause=0.1)
        finally:
            worker.terminate()
    assert re.findall(r"built (\w+ \d)", log.read_text()) == ["large 1", "small 1", "large 2", "large 3", "large 4"]
    assert re.findall(r"attempt (\d)", log.read_text()) == ["1", "2", "3"]
