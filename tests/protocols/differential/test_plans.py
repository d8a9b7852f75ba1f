"""The generator's plans on real brokers. A failure here is more likely a mistake of the model than of the broker."""

from pathlib import Path

import pytest

from support import ROOT, provided, rabbitmq

# A plan takes a few seconds, most of which it waits.
pytestmark = pytest.mark.timeout(1200)
SEEDS = 60


def check_plans(output, *options):
    command = [provided("GENERATOR"), "--from=0", f"--seeds={SEEDS}", "--minutes=18", *options]
    # The brokers must end with the generator.
    with output.open("wb") as file, rabbitmq.process_group(command, cwd=ROOT, stdout=file) as generator:
        generator.wait()
    assert f"{SEEDS} seeds, 0 failed" in output.read_text()


def test_real_processes_obey_the_model(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    check_plans(tmp_path / "output", "--processes", provided("FAIRLEAD_BIN"))


def test_rabbitmq_obeys_the_model(tmp_path):
    conda, user = Path(provided("RABBITMQ")) / "4.2.5/environment", "default_user = admin\ndefault_pass = secret\n"
    with rabbitmq.running(tmp_path, conda, more_settings=user) as peer:
        check_plans(tmp_path / "plans", "--rabbitmq", f"127.0.0.1:{peer.port}", peer.http.removeprefix("http://"))
