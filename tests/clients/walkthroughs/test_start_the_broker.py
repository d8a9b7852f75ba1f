"""Walkthrough 1: the broker is started, says that it runs, and is stopped and started again as the service does it."""

import re
import signal
import subprocess

from support import ROOT
from support.node import binary
from support.waiting import TIMEOUT

UNIT = ROOT / "config/systemd/fairlead.service"


def lines_without_time(log):
    return [line.split(None, 2)[2] for line in log.splitlines() if line.strip()]


def test_the_log_says_that_it_runs_and_where(node):
    lines = lines_without_time(node.log())
    disabled = lines.index("SASL disabled: No Authentication Performed")
    listening = lines.index(f"Listening on TCP/TCP6 port {node.port}")
    assert disabled < listening < lines.index("Broker running") == len(lines) - 1


def test_it_stops_and_starts_again(node):
    node.end(signal.SIGTERM)
    assert lines_without_time(node.log())[-1] == "Broker stopped"
    node.start()
    assert lines_without_time(node.log())[-1] == "Broker running"


def test_the_service_unit_names_what_there_is(node, tmp_path):
    """What the unit does is done here by its own lines; systemd itself is not on every machine."""
    unit = UNIT.read_text()
    check, start = (re.search(rf"^{key}=/usr/bin/fairlead (.*)$", unit, re.M)[1] for key in ("ExecStartPre", "ExecStart"))
    configuration = tmp_path / "broker.yaml"
    configuration.write_text("")
    paths = {"/etc/fairlead/broker.yaml": str(configuration), "/var/lib/fairlead": str(tmp_path / "data")}
    replaced = [[paths.get(word, word) for word in line.split()] for line in (check, start)]
    checked = subprocess.run([binary(), *replaced[0]], capture_output=True, text=True, timeout=TIMEOUT)
    assert checked.returncode == 0, checked.stderr
    helped = subprocess.run([binary(), *replaced[1], "--help"], capture_output=True, text=True, timeout=TIMEOUT)
    assert helped.returncode == 0, helped.stderr
    assert re.search(r"^ExecReload=/bin/kill -HUP \$MAINPID$", unit, re.M)
    configuration.write_text("listeners: {amqp: nowhere}")
    refused = subprocess.run([binary(), *replaced[0]], capture_output=True, text=True, timeout=TIMEOUT)
    assert refused.returncode == 2, "RestartPreventExitStatus counts on it"
    assert "RestartPreventExitStatus=2" in unit
