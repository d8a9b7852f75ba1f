"""The packaged charts and the images of a release, installed as the installation page says."""

import os
import shutil
from pathlib import Path

import pytest

from release import distribution
from release.manual import commands
from release.programs import run
from support import provided


@pytest.mark.parametrize("major", [3, 4])
def test_the_packaged_charts_install_and_pass_a_message(namespace, major):
    helm = Path(provided("HELM_4") if major == 4 else shutil.which("helm"))
    assert run(helm, "version", "--short").startswith(f"v{major}.")
    environment = {**os.environ, "ADDRESS": "localhost", "PATH": f"{helm.parent}:{os.environ['PATH']}"}
    run("bash", "-ec", commands("installation.md", "Install the packaged charts"), cwd=distribution.directory(), env=environment)

    release = ("fairlead", "--namespace", namespace.name)
    run(helm, "upgrade", *release, distribution.chart("fairlead"), "--reuse-values", "--set", "cluster.enabled=true")
    namespace.until_condition("brokercluster", "fairlead", "Ready", deadline=120)
    assert namespace.get("brokercluster", "fairlead")["status"]["image"] == f"localhost/fairlead:{distribution.VERSION}"
    assert "Succeeded" in run(helm, "test", *release)

    # The operator has written to the BrokerCluster by now, and Helm 4 refuses fields that another manager owns.
    run(helm, "upgrade", *release, distribution.chart("fairlead"), "--reuse-values", "--set", "cluster.spec.config.limits.connections=500")
    namespace.until_condition("brokercluster", "fairlead", "Ready")
    run(helm, "uninstall", *release, "--wait")
    assert namespace.list("deployments") == []
