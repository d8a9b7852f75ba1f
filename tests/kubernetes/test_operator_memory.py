"""The operator reads only the Secrets that are its own: others cost it nothing."""

import base64
import json

from kubernetes.kube import Namespace
from kubernetes.nodes import working_sets
from support.waiting import until

SECRETS = 200
# A Secret can have 1 MiB, its keys included.
BYTES = 1_000_000
MEGABYTE = 1_000_000


def test_an_operator_needs_less_than_40_megabytes_among_200_foreign_secrets(installation, measured):
    foreign = Namespace("foreign").make()
    value = base64.b64encode(b"x" * BYTES).decode()
    try:
        for number in range(SECRETS):
            name = f"foreign-{number}"
            secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": {"value": value}}
            foreign.kubectl("create", "-f", "-", text_in=json.dumps(secret))
        # Operators that find them at their start.
        installation.operator.kubectl("rollout", "restart", "deployment/fairlead-operator")
        installation.operator.kubectl("rollout", "status", "deployment/fairlead-operator", "--timeout=60s")
        until(installation.leader, "an operator that leads")
        pods = [pod["metadata"]["name"] for pod in installation.operator.list("pods", "pod-template-hash")]
        memory = until(lambda: (sets := working_sets(pods)) and len(sets) >= 2 and sets, "the memory of two operators")
    finally:
        foreign.delete("namespace", "foreign")
    measured(f"an operator's memory among {SECRETS} foreign Secrets of 1 MB", f"{max(memory) / MEGABYTE:.1f} MB")
    assert max(memory) < 40 * MEGABYTE
