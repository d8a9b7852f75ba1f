"""A user of Kubernetes who has only a fresh kubeconfig, the kubectl plugin, and some rights in one namespace."""

import json
import os
import subprocess

from support.node import binary


class Person:
    """A service account, with its files in a directory of its own."""

    def __init__(self, namespace, name, folder):
        self.namespace, self.name, self.folder = namespace, name, folder
        namespace.kubectl("create", "serviceaccount", name)
        config = json.loads(namespace.kubectl("config", "view", "--minify", "--flatten", "--output=json"))
        config["users"][0]["user"] = {"token": namespace.kubectl("create", "token", name).strip()}
        config["contexts"][0]["context"]["namespace"] = namespace.name
        (folder / "kubeconfig").touch(0o600)
        (folder / "kubeconfig").write_text(json.dumps(config))
        (folder / "kubectl-fairlead").symlink_to(binary())
        self.environment = {"HOME": str(folder), "KUBECONFIG": str(folder / "kubeconfig"), "PATH": f"{folder}:{os.environ['PATH']}"}

    def allow(self, verbs, resources, *options):
        """Adds rights in the namespace."""
        role = f"{self.name}-{verbs}-{resources}".replace("/", "-").replace(",", "-").replace("*", "all")
        self.namespace.kubectl("create", "role", role, f"--verb={verbs}", f"--resource={resources}", *options)
        self.namespace.kubectl("create", "rolebinding", role, f"--role={role}", f"--serviceaccount={self.namespace.name}:{self.name}")
        return self

    def run(self, *words, code=0):
        """Runs a program, checks its exit code, and returns its output followed by its errors."""
        done = subprocess.run(words, env=self.environment, cwd=self.folder, capture_output=True, text=True, timeout=300, check=False)
        assert code in (None, done.returncode), done.stdout + done.stderr
        return done.stdout + done.stderr

    def plugin(self, *words, code=0):
        """Runs `kubectl fairlead`."""
        return self.run("kubectl", "fairlead", *words, code=code)
