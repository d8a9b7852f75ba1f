"""Complete programs: the examples of the manual, and a Quarkus application."""

import re
import subprocess
import sys

import pytest
from proton import Message

from protocols.amqp_1_0.programs import HERE, JAVA, java_libraries, running
from support import ROOT, provided
from support.waiting import TIMEOUT, until


@pytest.mark.parametrize("language", ["java", "python", "javascript", "go"])
def test_the_example_of_the_manual_sends_and_receives(node, connect, tmp_path, monkeypatch, language):
    (program,) = re.findall(rf"^```{language}\n(.*?)^```", (ROOT / "docs/clients/amqp-1-0.md").read_text(), re.M | re.S)
    assert "5672" in program
    program = program.replace("localhost", "127.0.0.1").replace("5672", str(node.port))
    source = tmp_path / f"Example.{language}"
    source.write_text(program)
    monkeypatch.setenv("PYTHONPATH", ":".join(sys.path))
    command, directory = {
        "java": ([*JAVA, "-cp", java_libraries(), source], tmp_path),
        "python": ([sys.executable, source], tmp_path),
        "javascript": (["node", "--input-type=module", "--eval", program], HERE / "javascript"),
        "go": (["go", "run", source], HERE / "go"),
    }[language]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=2 * TIMEOUT)
    assert (done.returncode, done.stdout) == (0, "two apples\n"), done.stderr
    assert connect(node).take("/queues/orders") == []


@pytest.mark.long
def test_quarkus_needs_only_the_address_and_the_login(node, connect):
    settings = ["-Damqp-host=127.0.0.1", f"-Damqp-port={node.port}", "-Damqp-username=guest", "-Damqp-password=guest"]
    with running([*JAVA, *settings, "-jar", provided("QUARKUS")]):
        until(lambda: "orders" in [queue["name"] for queue in node.ask("/api/queues")], "Quarkus creates its queue", pause=0.1)
        peer = connect(node, trace=False)
        peer.publish("/queues/orders", *(Message(body=f"order {number}", durable=True) for number in range(2000)))
        invoices = peer.receiver("invoices", credit=2000)
        assert [invoices.receive().message.body for _ in range(2000)] == [f"invoice for order {number}" for number in range(2000)]
        until(lambda: node.queue("orders")["messages"] == 0, pause=0.1)


def test_the_jms_clients_of_both_protocols_answer_each_other(node):
    command = [*JAVA, "-cp", f"{java_libraries()}:{provided('QPID_JMS')}/*", HERE / "BothJmsClients.java", str(node.port)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT)
    assert ended.returncode == 0, ended.stderr
