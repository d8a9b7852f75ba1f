"""Creates Backup resources, and waits for their backups."""
from kubernetes.broker import declared
from kubernetes.replicas import eventually


def back_up(broker, name, **spec):
    broker.namespace.apply(declared("Backup", name, clusterRef={"name": broker.name}, **spec))


def until_complete(namespace, name):
    """Waits for the first complete backup, and returns its name."""
    namespace.until_reason("backup", name, "Ready", 120)
    return eventually(lambda: namespace.get("backup", name)["status"].get("lastBackup"), "a complete backup")["name"]
