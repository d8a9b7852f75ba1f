"""Programs in Java that stand on Apache Qpid's JMS client and are compiled together, since they share classes."""

import subprocess
from pathlib import Path

from support import provided, qpid_clients
from support.waiting import TIMEOUT


def compiled(sources, into, client=None):
    """Compiles the programs of a folder into another one, for a version of the client, the last one unless said; the class
    path to run them with."""
    newest = Path(provided("QPID_JMS"))
    archives = (newest.with_name(client) if client else newest) / "*"
    files = sorted(str(file) for file in Path(sources).glob("*.java"))
    done = subprocess.run(
        ["javac", *(f"-J{flag}" for flag in qpid_clients.QUICK_START), "-Xlint:all", "-Werror", "-cp", str(archives), "-d", str(into), *files],
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    assert done.returncode == 0, f"javac ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return f"{into}:{archives}"


def command(class_path, program, *arguments):
    """The command line for a program. What the client says of its own it keeps to itself."""
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"
    return ["java", *qpid_clients.QUICK_START, quiet, "-cp", class_path, program, *arguments]


def start(class_path, port, program, *arguments):
    """Starts a program; its output is to be read, and its errors are the test's."""
    return qpid_clients.start_as(command(class_path, program, *arguments), qpid_clients.environment(port))


def run(class_path, port, program, *arguments, timeout=TIMEOUT):
    """Runs a program to its good end; the lines that it printed."""
    running = start(class_path, port, program, *arguments)
    try:
        output, _ = running.communicate(timeout=timeout)
    finally:
        running.kill()
        running.wait()
    assert running.returncode == 0, f"{program} ended with {running.returncode}:\n{output}"
    return output.splitlines()
