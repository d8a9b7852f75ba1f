"""Libraries that applications are built on, over AMQP 0-9-1 and with their defaults: what they serve goes on when the
broker has been stopped, or killed, and started again."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from support.layouts import ctl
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


@contextmanager
def celery_example(node, folder, submission):
    """Runs the manual's commands with this Python code in place of the first. Yields a function that reads the worker's log."""
    page = (FOLDER.parents[2] / "docs/clients/job-queues.md").read_text()
    (folder / "reports.py").write_text(re.search(r"```python\n(.*?)```", page, re.DOTALL)[1])
    where = {"cwd": folder, "env": {**os.environ, "PYTHONPATH": os.environ["LIBRARIES"], "BROKER_URL": f"amqp://127.0.0.1:{node.port}"}}
    subprocess.run([sys.executable, *submission], check=True, timeout=TIMEOUT, **where)
    commands = re.search(r"```sh\n(.*?)```", page, re.DOTALL)[1].replace("\\\n", "")
    for line in re.findall(r"^fairlead ctl ((?:[^'\n]|'[^']*')*)", commands, re.MULTILINE):
        ctl(node, line)
    log = folder / "worker.log"
    log.touch()
    command = [sys.executable, "-m", "celery", "-A", "reports", "worker", "--concurrency", "1", "--logfile", log]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, **where) as worker:
        try:
            yield log.read_text
            until(lambda: node.queue("celery")["messages"] == 0, pause=0.1)
        finally:
            worker.terminate()


def test_a_celery_task_that_is_killed_or_fails_becomes_a_dead_letter_that_can_be_retried(node, tmp_path):
    submission = "from reports import *; request(archive, 'large', 1); request(build, 'small', 1); app.send_task('build', [], headers={'job': 'bad'})"
    (tmp_path / "too-large").touch()
    with celery_example(node, tmp_path, ["-c", submission]) as log:
        for attempts in (1, 2, 3):
            until(lambda attempts=attempts: log().count("archiving large 1") >= attempts, f"attempt {attempts}", pause=0.1)
        until(lambda: node.queue("celery.failed")["messages"] == 2, "both dead letters", pause=0.1)
        assert (log().count("archiving large 1"), log().count("built small 1"), log().count("archived")) == (3, 1, 0)
        (tmp_path / "too-large").unlink()
        assert ctl(node, "queues retry celery.failed").startswith("moved 2 messages")
        until(lambda: "archived large 1" in log(), "the retried task", pause=0.1)
        until(lambda: node.queue("celery.failed")["messages"] == 1, "the second failure of the task without arguments", pause=0.1)


def test_the_celery_example_of_the_manual_is_fair_drops_the_repeated_job_and_runs_every_attempt(node, tmp_path):
    with celery_example(node, tmp_path, ["reports.py"]) as log:
        until(lambda: log().count("built") >= 5 and "sent" in log(), pause=0.1)
    assert re.findall(r"built (\w+ \d)", log()) == ["large 1", "small 1", "large 2", "large 3", "large 4"]
    assert re.findall(r"attempt (\d)", log()) == ["1", "2", "3"]
