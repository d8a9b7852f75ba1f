"""The programs of docs/clients/README.md, as they stand there but for the broker's port."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from support import ROOT, provided
from support.waiting import TIMEOUT

CLIENTS = ROOT / "tests/protocols/amqp_0_9_1"
PROGRAMS = dict(re.findall(r"^```(\w+)\n(.*?)^```", (ROOT / "docs/clients/README.md").read_text(), re.M | re.S))


def python(folder, program):
    (folder / "example.py").write_text(program)
    return [sys.executable, "example.py"], folder


def java(folder, program):
    (folder / "Example.java").write_text(program)
    return ["java", "-cp", os.environ["SPRING"] + "/*", "Example.java"], folder


def javascript(folder, program):
    # A module is looked for from the folder of the program, which is this one if it has no file.
    return ["node", "--input-type=module", "--eval", program], CLIENTS / "javascript"


def go(folder, program):
    (folder / "example.go").write_text(program)
    return ["go", "run", folder / "example.go"], CLIENTS / "go"


def rust(folder, _program):
    # The program is a Cargo example, which the build of the tests has compiled.
    assert Path(__file__).with_name("orders.rs").read_text().split("\n\n", 1)[1] == PROGRAMS["rust"]
    return [Path(provided("EXAMPLES")) / "orders"], folder


def test_there_is_a_program_in_each_language():
    # The page says that the C# program is not run.
    assert list(PROGRAMS) == ["python", "java", "javascript", "go", "rust", "csharp"]


@pytest.mark.parametrize("prepare", [python, java, javascript, go, rust], ids=lambda prepare: prepare.__name__)
def test_the_program_sends_and_receives(node, tmp_path, prepare):
    folder = tmp_path / "program"
    folder.mkdir()
    program = PROGRAMS[prepare.__name__].replace("localhost:5672", node.amqp)
    assert node.amqp in program
    command, where = prepare(folder, program)
    variables = {**os.environ, "AMQP_URL": f"amqp://guest:guest@{node.amqp}/%2F"}
    done = subprocess.run(command, cwd=where, env=variables, capture_output=True, text=True, timeout=2 * TIMEOUT)
    assert (done.returncode, done.stdout) == (0, "two apples\n"), done.stderr
    assert node.queue("orders")["messages"] == 0
