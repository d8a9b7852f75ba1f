"""The charts on the cluster, installed from the checkout as a new user does it."""

import contextlib
import os
import pathlib
import time

from kubernetes import nodes
from kubernetes.broker import Broker
from kubernetes.kube import Namespace, Refused, run
from support import ROOT, provided
from support.waiting import until

CHART = ROOT / "charts/fairlead"
# What a new user reads first.
LINES = ["1 GOOG 616.47", "2 RHT 42.46", "3 VMW 78.25", "4 CSCO 23.29", "5 IBM 141.43"]
# In the cluster there is no registry: the nodes have the images.
IMAGES = ("--set", "image.repository=localhost/fairlead-operator", "--set", "image.tag=dev")
# Without `--long`, the operator is not optimised, and other suites compete for the CPU. The chart's default request
# would give it a tenth of a broker's share.
RESOURCES = () if os.environ.get("FAIRLEAD_LONG") else ("--set", "resources.requests.cpu=100m")


class Installation:
    """Operator and quickstart."""

    def __init__(self, images):
        self.images = pathlib.Path(images)
        self.operator = Namespace("fairlead-system")
        self.quickstart = Namespace("quickstart")
        # From `helm install` to the first message, and what the client printed.
        self.seconds = 0.0
        self.printed = ""

    def begin(self):
        """Installs both charts, applies the quickstart, and lets an application pass its lines."""
        run(ROOT / "tests/kubernetes/cluster/load.sh", *sorted(self.images.glob("*.tar")))
        self.operator.make()
        self.quickstart.make()
        begun = time.monotonic()
        self.helm("install", "fairlead-crds", ROOT / "charts/fairlead-crds")
        self.install()
        example = (ROOT / "config/kubernetes/quickstart.yaml").read_text()
        self.quickstart.apply(example)
        self.quickstart.kubectl("wait", "--for=condition=Ready", "--timeout=60s", "-f", "-", text_in=example)
        self.quickstart.apply(client("client", "app-binding", "stocks", "nasdaq.goog", "all-stocks", *LINES))
        until(lambda: finished(self.quickstart, "client"), "the end of the client")
        self.seconds = time.monotonic() - begun
        self.printed = self.quickstart.kubectl("logs", "client")

    def helm(self, *words):
        """Runs helm in the operator's namespace."""
        return run("helm", "--namespace", self.operator.name, *words)

    def install(self):
        """Installs the operator."""
        self.helm("install", "fairlead", CHART, *IMAGES, *RESOURCES)

    def install_release(self, release, directory):
        """Replaces the operator and its CRDs with those of an earlier build, such as `RC_1`. New brokers run that build too."""
        charts, tag = load_release(release, directory)
        self.helm("uninstall", "fairlead", "--wait", "--timeout=60s")
        self.helm("upgrade", "fairlead-crds", charts / "fairlead-crds")
        self.helm("install", "fairlead", charts / "fairlead", *IMAGES, "--set", f"image.tag={tag}")

    def upgrade_with_crds(self):
        """Returns to the CRDs and the operator of the checkout."""
        self.helm("upgrade", "fairlead-crds", ROOT / "charts/fairlead-crds")
        self.upgrade()

    @contextlib.contextmanager
    def upgraded(self, *options):
        """Runs the operator with these options of Helm during a `with` block."""
        try:
            self.upgrade(*options)
            yield
        finally:
            self.upgrade()

    def upgrade(self, *options):
        """Upgrades the operator, and waits until only its new pods run and one of them leads."""
        self.helm("upgrade", "fairlead", CHART, *IMAGES, *RESOURCES, "--reset-values", *options)
        self.until_rolled_out()

    def until_rolled_out(self):
        """Waits until the Deployment has only its current pods, and one of them leads."""
        self.operator.kubectl("rollout", "status", "deployment/fairlead-operator", "--timeout=90s")
        until(lambda: len(self.operator.list("pods", "pod-template-hash")) == 2 and self.leader(), "a new leader", pause=0.5)

    def broker(self):
        """The quickstart's broker."""
        return Broker(self.quickstart)

    def leader(self):
        """The name of the operator's pod that works; None while there is none."""
        lease = self.operator.get("lease", "fairlead-operator")
        holder = (lease or {}).get("spec", {}).get("holderIdentity") or ""
        pods = [pod["metadata"]["name"] for pod in self.operator.list("pods")]
        return next((pod for pod in pods if pod in holder), None)


def load_release(release, directory):
    """Loads the images of an earlier build's broker and operator. Returns the directory of its charts, and the images' tag."""
    operator, tag = pathlib.Path(provided(f"{release}_OPERATOR")), release.lower().replace("_", "-")
    nodes.load_binary(provided(f"{release}_FAIRLEAD"), "fairlead", f"localhost/fairlead:{tag}", directory)
    nodes.load_binary(operator / "fairlead-operator", "fairlead-operator", f"localhost/fairlead-operator:{tag}", directory)
    return operator / "charts", tag


def client(name, secret, *arguments):
    """A pod that runs the client of client/main.go: it knows nothing but the User's Secret and its arguments."""
    url = {"name": "AMQP_URL", "valueFrom": {"secretKeyRef": {"name": secret, "key": "uri"}}}
    container = {
        "name": "client",
        "image": "localhost/test-client:dev",
        "imagePullPolicy": "Never",
        "args": list(arguments),
        "env": [url],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }
    spec = {
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def finished(namespace, pod):
    """Whether a pod has ended well; fails with its log when it ended otherwise."""
    phase = (namespace.get("pod", pod) or {}).get("status", {}).get("phase")
    if phase == "Failed":
        raise Refused(namespace.kubectl("logs", pod))
    return phase == "Succeeded"
