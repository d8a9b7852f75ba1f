"""Apache Qpid's own clients, run as their users run them: programs in Java over JMS, programs for Python 2.7, and the tools.

`cargo xtask test` installs them and says where they are: QPID_JMS, PYTHON_2 and QPID_PYTHON. A program finds its broker in
the variable BROKER, as HOST:PORT.
"""

import json
import os
import subprocess
from pathlib import Path

from support import provided
from support.waiting import TIMEOUT

# The Java programs of the tests are too short-lived for the optimising compiler to pay off.
QUICK_START = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def command(program, *arguments):
    """The command line for a program: NAME.java and NAME.py by their paths, a tool by its name."""
    if str(program).endswith(".java"):
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
        return ["java", *QUICK_START, quiet, "-cp", f"{provided('QPID_JMS')}/*", str(program), *arguments]
    if not str(program).endswith(".py"):
        program = Path(provided("QPID_PYTHON")) / "bin" / program
    return [provided("PYTHON_2"), str(program), *arguments]


def broker_at(port):
    """The variables that a program finds its broker by."""
    return {**os.environ, "BROKER": f"127.0.0.1:{port}"}


def environment(port):
    """The variables that programs over these clients are run with. They print line by line."""
    return {**broker_at(port), "PYTHONPATH": provided("QPID_PYTHON"), "PYTHONUNBUFFERED": "1"}


def start(port, program, *arguments, **pipes):
    """Starts a program that runs until it is ended; its output is to be read, line by line."""
    return start_as(command(program, *arguments), environment(port), **pipes)


def start_as(command_line, variables, **pipes):
    """The same with any program. What it says on standard error goes to the test's own, unless `pipes` say otherwise."""
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "text": True, **pipes}
    return subprocess.Popen(command_line, env=variables, **pipes)


def run(port, program, *arguments):
    """Runs a program to its good end; the lines that it printed."""
    ended = subprocess.run(
        command(program, *arguments),
        env=environment(port),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    assert ended.returncode == 0, f"{program} ended with {ended.returncode}:\n{ended.stdout}{ended.stderr}"
    return ended.stdout.splitlines()


class Qpid:
    """A process that runs storage/durability/qpid_client.py. Every method of its `Client` is one here."""

    def __init__(self, port):
        program = Path(__file__).parents[1] / "storage/durability/qpid_client.py"
        self.process = start(port, program, stdin=subprocess.PIPE)

    def __getattr__(self, method):
        def call(*arguments):
            print(json.dumps([method, *arguments]), file=self.process.stdin, flush=True)
            answer = self.process.stdout.readline()
            assert answer, f"the client ended at {method}{arguments}: {self.process.wait()}"
            return json.loads(answer)

        return call

    def close(self):
        self.process.kill()
        self.process.communicate()
