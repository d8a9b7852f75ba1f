"""What the HTTP API reports about the replicas of queues."""

import json


def leader_of(node, queue):
    """The name of the node that leads a queue, or None if `node` reaches no leader."""
    leader = json.loads(node.fetch(f"/api/queues/%2F/{queue}")[1])["leader"]
    return leader and leader.rpartition("@")[2]


def are_current(nodes):
    """Whether each of these nodes reports that every group has three voting replicas that have caught up."""

    def is_complete(group):
        return sum(replica["voter"] and replica["current"] for replica in group["replicas"]) == 3

    return all((groups := node.status()["groups"]) and all(map(is_complete, groups)) for node in nodes)


def are_led_as_preferred(node):
    """Whether the node reports groups, and each of them is led by its preferred node."""
    groups = node.status()["groups"]
    return bool(groups) and all(group["leader"] == group["preferred"] for group in groups)
