"""The shell blocks of the Kubernetes guide and of its page on backups work when they are pasted whole and in order."""

import os
import re
import subprocess

import pytest

from kubernetes.kube import Namespace, run
from support import ROOT

PAGES = ROOT / "docs/operating"
# The images are already loaded, and the other blocks need the reader's own files or run for ever.
LEFT_OUT = ("cargo xtask image", "--from-file", "-f FILE", "port-forward")


@pytest.mark.timeout(600)
def test_the_guide_works_from_the_installation_to_the_removal(installation):
    guide, backups = ((PAGES / name).read_text() for name in ("kubernetes.md", "kubernetes-backups.md"))
    text = guide.replace("\n## Permissions\n", backups)
    blocks = re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    script = "".join(block for block in blocks if not any(words in block for words in LEFT_OUT))
    installation.helm("uninstall", "fairlead", "fairlead-crds", "--wait", "--timeout=60s")
    run("kubectl", "delete", "crd", "-l", "app.kubernetes.io/part-of=fairlead")
    try:
        environment = os.environ | {"ADDRESS": "localhost", "TAG": "dev"}
        ended = subprocess.run(["bash", "-exc", script], cwd=ROOT, env=environment, capture_output=True, text=True, timeout=500, check=False)
        assert ended.returncode == 0, ended.stderr[-3000:] + Namespace("default").report()
        assert "1 GOOG 616.47" in ended.stdout and "all-stocks" in ended.stdout
    finally:
        for namespace, release in (("fairlead", "fairlead"), ("default", "fairlead-crds")):
            run("helm", "uninstall", release, "--namespace", namespace, "--ignore-not-found", "--wait")
        run("kubectl", "delete", "crd", "-l", "app.kubernetes.io/part-of=fairlead")
        installation.helm("install", "fairlead-crds", ROOT / "charts/fairlead-crds")
        installation.install()
