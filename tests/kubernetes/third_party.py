"""CRDs without schemas for the resources of operators that the test cluster does not have."""

import contextlib
import json
from collections.abc import Iterator

from kubernetes.kube import run


@contextlib.contextmanager
def installed_crds(api_version: str, *kinds: str) -> Iterator[None]:
    """Lets the API server store these kinds during a `with` block."""
    group, version = api_version.split("/")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    definitions = [
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{kind.lower()}s.{group}"},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
            },
        }
        for kind in kinds
    ]
    text = json.dumps({"apiVersion": "v1", "kind": "List", "items": definitions})
    try:
        run("kubectl", "apply", "-f", "-", text_in=text)
        run("kubectl", "wait", "--for=condition=Established", "-f", "-", text_in=text)
        yield
    finally:
        run("kubectl", "delete", "--ignore-not-found", "-f", "-", text_in=text)
