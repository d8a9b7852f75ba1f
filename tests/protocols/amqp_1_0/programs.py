"""Runs the tests that are written in Java, JavaScript and Go, with one process per language.

A runner reads lines of the form `PORT NAME TEST`, where NAME is a unique prefix for queues and topics. It answers each
with `passed` or `failed`, and writes the details to its standard error.
"""

import re
import select
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

from support import provided, waiting
from support.qpid_clients import QUICK_START

HERE = Path(__file__).parent
JAVA = ["java", *QUICK_START, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]


def java_libraries():
    return f"{provided('AMQP_1_0_JAVA')}/*"


def compile_java(into):
    """Compiles the programs of the `java` directory, and returns their class path."""
    options = [*(f"-J{option}" for option in QUICK_START), "-proc:none", "-encoding", "UTF-8", "-cp", java_libraries(), "-d", into]
    subprocess.run(["javac", *options, *HERE.glob("java/*.java")], check=True)
    return f"{into}:{java_libraries()}"


def names_in(path, pattern):
    """The names of the tests in a source file, so that pytest can collect them without compiling it."""
    names = re.findall(pattern, (HERE / path).read_text(), re.M)
    assert names and len(set(names)) == len(names), path
    return names


def java_tests(*classes):
    return [f"{name}.{method}" for name in classes for method in names_in(f"java/{name}.java", r"void (test\w+)\(\)")]


@contextmanager
def running(command, **options):
    """A process that is killed at the end of the `with` statement."""
    with subprocess.Popen(command, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


class Runner(ExitStack):
    """A runner process. It is replaced after a test that hangs or ends it."""

    def __init__(self, command):
        super().__init__()
        self.command, self.process = command, None

    def run(self, test, broker, name):
        if not self.process or self.process.poll() is not None:
            self.log = self.enter_context(tempfile.NamedTemporaryFile("r", errors="replace"))
            with open(self.log.name, "a") as log:
                self.process = self.enter_context(running(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log))
        print(broker.port, name, test, file=self.process.stdin, flush=True)
        answered = select.select([self.process.stdout], [], [], waiting.TIMEOUT)[0]
        result, details = self.process.stdout.readline().strip() if answered else "timed out", self.log.read()
        if result not in ("passed", "failed"):
            self.close()
            self.process = None
        assert result == "passed", f"{test}: {result or 'the runner exited'}\n{details}"
