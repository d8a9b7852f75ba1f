"""Starts the nodes of a cluster with an earlier build, and restarts them together with the current one."""

import signal

from cluster.members import start, together
from support import provided
from support.node import binary


def started_with(members, release, **keys):
    """Three nodes of the build that the environment variable `release` names."""
    nodes = members.planned(3, **keys)
    for node in nodes:
        node.binary = provided(release)
    return together(*start(*nodes))


def stop_for_upgrade(nodes, how=signal.SIGTERM):
    """Ends all nodes with this signal. Their next start uses the current build."""
    for node in nodes:
        node.end(how)
        node.binary = binary()


def restart_together(nodes, how=signal.SIGTERM):
    """The upgrade of a cluster whose format is too old for a rolling one."""
    stop_for_upgrade(nodes, how)
    together(*start(*nodes))
