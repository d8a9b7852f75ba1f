"""Reads the state of replicated queues from the HTTP API, and forces a change of leader."""

import json

from support.waiting import until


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


def leader_first(nodes, queue="q"):
    name = until(lambda: leader_of(nodes[0], queue))
    return sorted(nodes, key=lambda node: node.name != name)


def fail_over(nodes):
    """Kills the queue's leader, and returns the other nodes."""
    leader, *others = leader_first(nodes)
    leader.kill()
    until(lambda: leader_of(others[0], "q") not in (None, leader.name), pause=0.05)
    return others
