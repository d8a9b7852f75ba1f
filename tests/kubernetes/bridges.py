"""Builds Bridge resources and their Secrets, and waits for their state and their messages."""
from kubernetes.broker import declared
from support.waiting import until

BRIDGE = "bridge.fairlead.dev"


def secret(name, cluster, **values):
    labels = {"fairlead.dev/cluster": cluster} if cluster else {}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "labels": labels}, "stringData": values}


def bridge(name, source, target, **spec):
    return declared("Bridge", name, clusterRef={"name": "broker"}, to=target, **{"from": source}, **spec)


def until_received(broker, queue, *bodies):
    """A bridge may repeat messages after it reconnects, so duplicates are ignored."""
    missing = set(bodies)
    with broker.connect("app") as connection:
        channel = connection.channel()

        def has_all():
            missing.discard(channel.basic_get(queue, auto_ack=True)[2])
            return not missing

        until(has_all, f"the messages in {queue}", pause=0.1)


def until_state(namespace, name, *states):
    """Waits for `Ready` in one of these states."""
    messages = {f"the bridge is {state}" for state in states}
    until(lambda: namespace.until_condition(BRIDGE, name, "Ready")["message"] in messages, f"the state {states}", pause=0.5)
