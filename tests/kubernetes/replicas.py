"""A BrokerCluster with several replicas, and the failures that tests inflict on it."""

import contextlib
import json
import socket
import ssl
import time

from kubernetes.broker import Broker
from support import ROOT
from support.waiting import until

EXAMPLE = ROOT / "config/kubernetes/cluster.yaml"
# The limit for an operation that restarts several pods, in seconds.
OPERATION = 240
PODS = "app.kubernetes.io/component=broker"


def eventually(condition, what, deadline=OPERATION):
    """`until` for conditions that run kubectl, which takes too much CPU time to run it without a pause."""
    return until(condition, what, deadline, pause=0.5)


class Cluster(Broker):
    """The BrokerCluster of config/kubernetes/cluster.yaml."""

    def __init__(self, namespace):
        super().__init__(namespace, "cluster")

    @contextlib.contextmanager
    def example(self, replicas=3, spec=""):
        """Applies the example in a new namespace, with one more line of `spec`. Deletes the namespace afterwards."""
        text = EXAMPLE.read_text().replace("replicas: 3", f"replicas: {replicas}\n  {spec}")
        self.namespace.make().apply(text)
        try:
            self.namespace.kubectl("wait", "--for=condition=Ready", "--timeout=120s", "-f", "-", text_in=text)
            self.until_settled(replicas)
            yield self
        except BaseException:
            print(self.namespace.report())
            raise
        finally:
            self.namespace.delete("namespace", self.namespace.name)

    def scale(self, replicas):
        """Uses the `scale` subresource."""
        self.namespace.kubectl("scale", "brokercluster", self.name, f"--replicas={replicas}")

    def status(self):
        """The status, with its conditions by type. It is empty until it describes the current spec."""
        found = self.namespace.get("brokercluster", self.name)
        status = found.get("status", {})
        if status.get("observedGeneration") != found["metadata"]["generation"]:
            return {}
        return status | {condition["type"]: condition for condition in status["conditions"]}

    def until_status(self, matches, what):
        """Waits for a status that matches, and returns it."""
        try:
            return eventually(lambda: (status := self.status()) and matches(status) and status, what)
        except AssertionError as late:
            raise AssertionError(f"{late}; the status is {json.dumps(self.status().get('conditions'))}") from None

    def until_reason(self, *reasons):
        """Waits until the main conditions have one of these reasons."""
        return self.until_status(lambda status: status["Ready"]["reason"] in reasons, f"the reason {reasons}")

    def until_settled(self, replicas=3):
        """Waits until the operator has nothing left to do."""

        def is_settled(status):
            # A single broker has no members, and the earlier release of the operator counts no replicas.
            members = len(status.get("members", [self.name]))
            return status["Ready"]["reason"] == "Ready" and members == status.get("readyReplicas", 1) == replicas

        return self.until_status(is_settled, f"{replicas} settled replicas")

    def view(self):
        """`/api/cluster` of any ready pod, or None."""
        status, view = self.http("GET", "cluster")
        return view if status == 200 else None

    def member_ids(self):
        """The id of each member, by name."""
        return {node["name"]: node["id"] for node in eventually(self.view, "a view of the cluster")["nodes"]}

    def until_replicated(self):
        """Waits until every group has three current replicas."""

        def is_complete(group):
            return len(group["replicas"]) == 3 and all(it["current"] and it["voter"] for it in group["replicas"])

        def is_replicated():
            view = self.view()
            return view and view["groups"] and all(map(is_complete, view["groups"]))

        eventually(is_replicated, "three current replicas of every group")

    def until_replaced(self, before, *ordinals):
        """Waits until these pods are new members, compared with the ids in `before`, and have their data back."""
        names = [f"{self.name}-{ordinal}" for ordinal in ordinals]

        def are_new():
            ids = self.member_ids()
            return all(ids.get(name) not in (None, before[name]) for name in names)

        eventually(are_new, f"new members {names}")
        self.until_settled(len(before))
        self.until_replicated()

    def pods(self):
        """The brokers' pods, by name."""
        return {pod["metadata"]["name"]: pod for pod in self.namespace.list("pods", PODS)}

    def link_certificate(self, pod):
        """The certificate on a pod's cluster port. It must come from the CA in the Secret."""
        context = ssl.create_default_context(cadata=self.namespace.secret(f"{self.name}-link-tls")["ca.crt"])
        context.check_hostname, context.verify_flags = False, ssl.VERIFY_DEFAULT
        with socket.create_connection((self.pods()[pod]["status"]["podIP"], 5680), 10) as plain, context.wrap_socket(plain) as link:
            return link.getpeercert(binary_form=True)

    def uids(self):
        """The UID of each pod, by name."""
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def until_restarted(self, before, replicas=3):
        """Waits until the pods with these UIDs are replaced, and the cluster has settled."""

        def are_ready():
            pods = self.pods()
            new = [pods[name] for name in before if name in pods and pods[name]["metadata"]["uid"] != before[name]]
            return sum(it["ready"] for pod in new for it in pod["status"].get("containerStatuses", [])) == len(before)

        eventually(are_ready, f"new pods for {sorted(before)}")
        self.until_settled(replicas)

    def restart(self):
        """Requests a rolling update, and waits for its end."""
        before = self.uids()
        self.namespace.kubectl("annotate", "--overwrite", "brokercluster", self.name, f"fairlead.dev/restart={time.time_ns()}")
        self.until_restarted(before)

    def claims(self):
        """The names of the volume claims."""
        return [claim["metadata"]["name"] for claim in self.namespace.list("persistentvolumeclaims")]

    def lose_volumes(self, *ordinals):
        """Deletes the claims of these pods, and the pods, which would otherwise keep their volumes."""
        claims = [f"pvc/data-{self.name}-{ordinal}" for ordinal in ordinals]
        self.namespace.kubectl("delete", "--wait=false", *claims, *(f"pod/{self.name}-{it}" for it in ordinals))
