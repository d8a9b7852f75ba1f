"""The shell blocks of the README and of the Kubernetes guides work when they are pasted whole and in order."""

import os
import re
import subprocess

import pytest

from kubernetes import nodes
from kubernetes.kube import Namespace, run
from support import ROOT

# These pages use the broker of the installation guide, so they run before that guide changes and removes it.
FURTHER_PAGES = ("quickstart-kubernetes.md", "operating/kubernetes-resources.md", "operating/kubernetes-backups.md", "troubleshooting.md")
# The images are already loaded, and the other blocks need the reader's own files or a local broker.
LEFT_OUT = ("cargo ", "--from-file", "-f FILE", "fairlead ctl doctor")


def commands(text):
    blocks = re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    return "".join(block for block in blocks if not any(words in block for words in LEFT_OUT))


def follow(installation, script, address="localhost"):
    """Runs the script on a cluster without Fairlead, restores the tests' installation, and returns the output."""
    installation.helm("uninstall", "fairlead", "fairlead-crds", "--wait", "--timeout=60s")
    run("kubectl", "delete", "crd", "-l", "app.kubernetes.io/part-of=fairlead")
    try:
        environment = os.environ | {"ADDRESS": address, "TAG": "dev"}
        ended = subprocess.run(["bash", "-exc", script], cwd=ROOT, env=environment, capture_output=True, text=True, timeout=500, check=False)
        assert ended.returncode == 0, ended.stderr[-3000:] + Namespace("default").report()
        return ended.stdout
    finally:
        for namespace, release in (("fairlead", "fairlead"), ("default", "fairlead"), ("default", "fairlead-crds")):
            run("helm", "uninstall", release, "--namespace", namespace, "--ignore-not-found", "--wait")
        run("kubectl", "delete", "crd", "-l", "app.kubernetes.io/part-of=fairlead")
        installation.helm("install", "fairlead-crds", ROOT / "charts/fairlead-crds")
        installation.install()


@pytest.mark.timeout(600)
def test_the_guide_works_from_the_installation_to_the_removal(installation):
    beginning, end = (ROOT / "docs/operating/kubernetes.md").read_text().split("## Change the broker\n")
    further = "".join((ROOT / "docs" / page).read_text() for page in FURTHER_PAGES)
    # `doctor` exits with code 3 if the examples have left a finding.
    output = follow(installation, commands(beginning + further + end).replace(" doctor\n", " doctor || test $? = 3\n"))
    assert all(text in output for text in ("1 GOOG 616.47", "all-stocks", "two apples"))


@pytest.mark.timeout(600)
def test_the_readme_leads_to_a_first_message(installation):
    # The nodes get the images under the names with which `cargo xtask image --push $ADDRESS` would push them.
    version = re.search(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
    names = [node["metadata"]["name"] for node in Namespace("default").list("nodes")]
    for image in ("fairlead", "fairlead-operator"):
        nodes.tag(f"localhost/pushed/{image}:{version}", *names, source=f"localhost/{image}:dev")
    output = follow(installation, commands((ROOT / "README.md").read_text()), address="localhost/pushed")
    assert output.splitlines()[-1] == "two apples"
