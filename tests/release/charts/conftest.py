"""Each test of this suite finds a cluster that has the images of the release, and no trace of Fairlead's charts."""

import pytest

from kubernetes.kube import Namespace, run
from kubernetes.nodes import SCRIPTS
from release import distribution


@pytest.fixture(scope="session")
def _images():
    run(SCRIPTS / "load.sh", *map(distribution.image, distribution.PROGRAMS))


@pytest.fixture
def namespace(_images, request):
    """The namespace `fairlead`, which the test creates. Afterwards, all that the test has installed is removed."""
    namespace, failures = Namespace("fairlead"), request.session.testsfailed
    yield namespace
    try:
        if request.session.testsfailed > failures:
            print(namespace.report())
    finally:
        run("helm", "uninstall", "--ignore-not-found", "--namespace", namespace.name, "fairlead")
        run("kubectl", "delete", "--ignore-not-found", "namespace", namespace.name)
        run("helm", "uninstall", "--ignore-not-found", "fairlead-crds")
        run("kubectl", "delete", "crd", "--selector", "app.kubernetes.io/part-of=fairlead")
        run("kubectl", "delete", "storageclass", "--selector", "app.kubernetes.io/instance=fairlead")
