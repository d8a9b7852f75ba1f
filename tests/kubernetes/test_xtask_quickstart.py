"""`cargo xtask quickstart` builds the images and passes a message. It gets the suite's binaries instead of compiling.

Like the walkthrough, this deletes the shared broker with the CRDs, so the file sorts after those that use that broker.
"""

import os
import shlex
import subprocess

import pytest

from kubernetes import nodes
from kubernetes.kube import run
from support import ROOT


@pytest.fixture
def quickstart(installation, place, tmp_path):
    """Runs the command in a namespace of its own, with a tag that the nodes do not have yet."""
    config = tmp_path / "kubeconfig"
    config.touch(0o600)
    config.write_text(run("kubectl", "config", "view", "--minify", "--flatten"))
    run("kubectl", "--kubeconfig", config, "config", "set-context", "--current", "--namespace", place.name)
    for name in ("fairlead", "fairlead-operator"):
        (tmp_path / name).symlink_to(installation.images / name / "image/usr/bin" / name)
    # load.sh keeps one archive per file name for later nodes, and those of the suite must stay.
    load = tmp_path / "load.sh"
    load.write_text(f'cp "$1" "$0-${{1##*/}}" && {shlex.quote(str(nodes.SCRIPTS / "load.sh"))} "$0-${{1##*/}}"')
    command = [os.environ["XTASK"], "quickstart", "--binaries", tmp_path, "--tag", "1.10", "--load-with", shlex.join(["sh", str(load)])]
    return lambda: subprocess.run(command, env=os.environ | {"KUBECONFIG": str(config)}, capture_output=True, text=True, timeout=400, check=False)


def test_another_installation_is_left_alone(quickstart):
    ended = quickstart()
    assert (ended.returncode, ended.stdout) == (1, "")
    assert "from another installation" in ended.stderr


@pytest.mark.timeout(900)
def test_one_command_leads_to_a_message_and_can_be_repeated(installation, place, quickstart):
    installation.helm("uninstall", "fairlead", "fairlead-crds", "--wait", "--timeout=60s")
    run("kubectl", "delete", "crd", "-l", "app.kubernetes.io/part-of=fairlead")
    try:
        for _ in range(2):
            ended = quickstart()
            assert ended.returncode == 0, ended.stdout + ended.stderr
            assert ended.stdout.endswith("Received: 1 GOOG 616.47\nFor the manual's commands, set: ADDRESS=localhost TAG=1.10\n")
            assert place.kubectl("logs", "client").count("1 GOOG 616.47") == 1
        assert place.get("pod", "broker-0")["spec"]["containers"][0]["image"] == "localhost/fairlead:1.10"
    finally:
        for namespace, release in (("fairlead", "fairlead"), (place.name, "fairlead-crds")):
            run("helm", "uninstall", release, "--namespace", namespace, "--ignore-not-found", "--wait")
        run("kubectl", "delete", "crd", "-l", "app.kubernetes.io/part-of=fairlead")
        installation.helm("install", "fairlead-crds", ROOT / "charts/fairlead-crds")
        installation.install()
