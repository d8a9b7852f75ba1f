"""Kubernetes by kubectl, as a user has it: a namespace, what is in it, and how it comes to be as it is to be."""

import base64
import json
import subprocess

from support.waiting import until


class Refused(Exception):
    """kubectl or helm did not do it; the text is what it said."""


def run(*words, text_in=None):
    """Runs a program to its end and returns what it printed."""
    words = [str(word) for word in words]
    done = subprocess.run(words, input=text_in, capture_output=True, text=True, timeout=200, check=False)
    if done.returncode:
        raise Refused(f"{' '.join(words)}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


class Namespace:
    """A namespace whose pods are held to the strictest rules."""

    def __init__(self, name):
        self.name = name

    def make(self):
        """Makes it, with Pod Security `restricted`."""
        label = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.name, "labels": label}})
        return self

    def kubectl(self, *words, text_in=None):
        """Runs kubectl here."""
        return run("kubectl", "--namespace", self.name, *words, text_in=text_in)

    def apply(self, *objects):
        """Applies objects: dictionaries, or YAML as text."""
        for thing in objects:
            self.kubectl("apply", "-f", "-", text_in=thing if isinstance(thing, str) else json.dumps(thing))

    def get(self, kind, name):
        """An object; None if there is none."""
        found = self.kubectl("get", kind, name, "--ignore-not-found", "-o", "json")
        return json.loads(found) if found.strip() else None

    def list(self, kind, labels=""):
        """All objects of a kind that have the labels."""
        return json.loads(self.kubectl("get", kind, "-l", labels, "-o", "json"))["items"]

    def patch(self, kind, name, change):
        """Merges a change into an object."""
        self.kubectl("patch", kind, name, "--type=merge", "--patch", json.dumps(change))

    def delete(self, kind, name):
        """Asks for an object's end, and does not wait for it."""
        self.kubectl("delete", kind, name, "--wait=false", "--ignore-not-found")

    def condition(self, kind, name, type_):
        """A condition of the spec that is there now; None if its controller has not said it yet."""
        thing = self.get(kind, name)
        if not thing:
            return None
        for condition in thing.get("status", {}).get("conditions", []):
            seen = condition.get("observedGeneration", thing["status"].get("observedGeneration"))
            if condition["type"] == type_ and seen in (None, thing["metadata"]["generation"]):
                return condition
        return None

    def until_condition(self, kind, name, type_, status="True", deadline=60):
        """Waits for a condition to have that status, and returns it."""

        def has_it():
            condition = self.condition(kind, name, type_)
            return condition if condition and condition["status"] == status else None

        try:
            return until(has_it, f"{type_}={status} of {kind}/{name}", deadline)
        except AssertionError as late:
            thing = self.get(kind, name)
            raise AssertionError(f"{late}; its status: {json.dumps((thing or {}).get('status'))}") from None

    def until_reason(self, kind, name, reason, deadline=90):
        """Waits until the conditions of the current spec have this reason, and returns them by type."""

        def conditions():
            thing = self.get(kind, name) or {}
            status = thing.get("status", {})
            is_current = thing and status.get("observedGeneration") == thing["metadata"]["generation"]
            return {condition["type"]: condition for condition in status["conditions"]} if is_current else {}

        def has_it():
            found = conditions()
            return found if found and found["Ready"]["reason"] == reason else None

        try:
            return until(has_it, f"the reason {reason} of {kind}/{name}", deadline, pause=0.5)
        except AssertionError as late:
            raise AssertionError(f"{late}; its conditions: {json.dumps(conditions().get('Ready'))}") from None

    def until_degraded(self, kind, name, reason, deadline=90):
        """Waits for `Degraded` with this reason and for its warning event, and returns the message."""

        def degraded():
            condition = self.until_reason(kind, name, reason, deadline)["Degraded"]
            return condition["status"] == "True" and condition["message"]

        message = until(degraded, f"Degraded of {kind}/{name}", deadline, pause=0.5)
        until(lambda: ("Warning", reason) in [(it["type"], it["reason"]) for it in self.events(name)], "a warning event", pause=0.5)
        return message

    def events(self, name):
        """What was said about an object."""
        events = self.list("events")
        return [event for event in events if event["involvedObject"]["name"] == name]

    def secret(self, name):
        """The values of a Secret, as text."""
        data = (self.get("secret", name) or {}).get("data", {})
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def address(self, service):
        """The address of a Service."""
        return self.get("service", service)["spec"]["clusterIP"]

    def report(self):
        """What helps to understand a failure here."""
        parts = [self.kubectl("get", "all,fairlead", "-o", "wide"), self.kubectl("get", "events")]
        for pod in self.list("pods"):
            name = pod["metadata"]["name"]
            try:
                parts.append(f"the log of {name}:\n" + self.kubectl("logs", name, "--all-containers", "--tail=40"))
            except Refused as reason:
                parts.append(str(reason))
        return "\n".join(parts)
