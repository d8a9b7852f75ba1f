"""The founders of a grown cluster come back with empty disks, and their peers list only each other."""

import signal

import pytest

from cluster.members import free_address, start, together
from support.waiting import until


@pytest.fixture
def grown(members):
    """The replacements of c1 and c2, which are not started, and the surviving c3."""
    founders = members.started(2, replicate="none")
    c3 = members.one("c3", {**founders[0].section["peers"], "c3": free_address()}, replicate="none")
    together(*founders, c3.start())
    for node in founders:
        node.kill()
    until(lambda: list(c3.states().values()).count("up") == 1, "c3 misses the others")
    return *(members.one(node.name, node.section["peers"], replicate="none") for node in founders), c3


def forget_founders(c3):
    c3.ctl("forget", "c1", "--lost", code=1)
    c3.ctl("forget", "c2", "--lost")


@pytest.mark.parametrize("is_removed", [False, True], ids=["members", "removed"])
def test_an_empty_node_that_a_member_reaches_does_not_bootstrap(grown, is_removed):
    c1, c2, c3 = grown
    if is_removed:
        forget_founders(c3)
    c1.start().logs("c3 belongs to a cluster that has this node's address")
    assert "add the members" in c1.ctl("found", "--without", "c2", code=1)
    c2.start().logs("c3 belongs to a cluster that has this node's address")
    assert (c1.status()["cluster"], c2.status()["cluster"]) == (None, None)
    if not is_removed:
        forget_founders(c3)
    for node in (c1, c2):
        node.section["peers"] = c3.section["peers"]
        node.restart(signal.SIGTERM)
    assert len({node.status()["cluster"] for node in together(c1, c2, c3)}) == 1


def test_a_second_cluster_is_not_ready_once_the_first_one_reaches_it(grown):
    c1, c2, c3 = grown
    c3.pause()
    together(*start(c1, c2))
    c3.process.send_signal(signal.SIGCONT)
    until(lambda: all("other_cluster" in node.reasons() and not node.is_ready() for node in (c1, c2)), "they are not ready")
    until(lambda: any("two clusters: c3" in it["summary"] for it in c1.api.get("findings")), "the finding", pause=0.1)
    assert "other_cluster" not in c3.reasons()


def test_a_cluster_stays_ready_if_another_one_only_lists_its_address(members):
    (c1,) = members.started(1)
    (stranger,) = together(members.one("x", {"x": free_address()}).start())
    stranger.section["peers"] |= c1.section["peers"]
    stranger.restart(signal.SIGTERM)
    until(lambda: "other_cluster" in c1.reasons(), "c1 reports it")
    assert c1.is_ready()
