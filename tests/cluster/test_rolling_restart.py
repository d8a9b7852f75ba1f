"""Applications keep working while the nodes behind their load balancer restart one after another.

Each program in `applications` publishes to a durable queue of its own and consumes from it. It leaves reconnecting to
its library. A message's body is the time of its publication in milliseconds, and the program prints `confirmed BODY` and
`received BODY`. The consumer handles a message only when it is one second old, so every restart meets confirmed messages
that are not acknowledged yet.
"""

import itertools
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from cluster.balancer import Balancer
from cluster.members import free_address, start, together
from support import provided, qpid_clients
from support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]

PROGRAMS = Path(__file__).parent / "applications"


def commands():
    """The command lines of each application, and its `PYTHONPATH`. The application's name is also that of its queue."""

    def python(program, *arguments):
        return [sys.executable, "-u", "-W", "ignore", PROGRAMS / program, *arguments]

    def java(program):
        return ["java", "-cp", f"{provided('SPRING')}/*", PROGRAMS / program]

    return {
        "celery": ([python("celery_tasks.py", "work"), python("celery_tasks.py", "publish")], provided("LIBRARIES")),
        "aio-pika": ([python("robust_aio_pika.py")], provided("LIBRARIES")),
        "spring": ([java("SpringAmqp.java")], ""),
        "java": ([java("RabbitMqClient.java")], ""),
        "jms": ([qpid_clients.command(PROGRAMS / "QpidJms.java")], ""),
        "qpid-messaging": ([qpid_clients.command(PROGRAMS / "qpid_messaging.py")], provided("QPID_PYTHON")),
    }


class Application:
    """The processes of one application, which append to one output file."""

    def __init__(self, name, command_lines, environment, folder):
        self.name, self.output = name, folder / f"{name}.out"
        with open(self.output, "ab") as output:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            self.processes = [subprocess.Popen(line, env=environment, cwd=folder, start_new_session=True, **streams) for line in command_lines]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.processes:
            # Celery's worker has child processes.
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        # pytest shows this output only if the test fails.
        others = [line for line, _ in itertools.groupby(self.lines()) if not line.startswith(("confirmed ", "received ", "\tat "))]
        print(f"--- {self.name}", *others[-40:], sep="\n")

    def lines(self):
        # The last line may be incomplete.
        return self.output.read_text(errors="replace").split("\n")[:-1]

    def bodies(self, event):
        assert [process.poll() for process in self.processes] == [None] * len(self.processes), f"{self.name} has exited"
        return {int(words[1]) for line in self.lines() if len(words := line.split()) == 2 and words[0] == event}

    def check(self, since):
        """Waits until a message from after `since` is confirmed, and until every confirmed message is received."""
        until(lambda: max(self.bodies("confirmed"), default=0) > since * 1000, f"{self.name} publishes", 2 * TIMEOUT, pause=0.2)
        confirmed = self.bodies("confirmed")
        until(lambda: confirmed <= self.bodies("received"), f"{self.name} receives what was confirmed", 2 * TIMEOUT, pause=0.2)


def check_all(applications):
    now = time.time()
    for application in applications:
        application.check(now)


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_applications_keep_working_and_lose_nothing(members, tmp_path, how):
    nodes = members.planned(3, replicate="durable")
    for node in nodes:
        node.amqp = free_address()
        # The nodes shut down with their default timeouts.
        del node.settings["timeouts"]
    together(*start(*nodes))
    with Balancer(node.port for node in nodes) as balancer, ExitStack() as stack:
        environment = qpid_clients.environment(balancer.port)
        applications = [
            stack.enter_context(Application(name, lines, {**environment, "PYTHONPATH": path}, tmp_path)) for name, (lines, path) in commands().items()
        ]
        check_all(applications)
        for application in applications:
            assert len(nodes[0].queue(application.name)["members"]) == 3, application.name
        for node in nodes:
            until(lambda node=node: node.fetch("/api/health/checks/node-is-quorum-critical")[0] == 200, f"{node.name} may stop", pause=0.1)
            node.end(how)
            check_all(applications)
            node.start()
            together(*nodes)
        check_all(applications)
