"""Branches of distributed transactions, by Apache Qpid's own client: what is prepared is there after a kill."""

import subprocess

import pytest

from support.node import binary
from support.waiting import until

# Apache Qpid's client needs Python 2.7.
pytestmark = pytest.mark.extended

OK, ROLLED_BACK, TIMED_OUT = 0, 1, 2
UNKNOWN = {"error": 404}


def move(client, xid):
    """Two of three messages go from one queue to the other in a branch, which is prepared."""
    for queue in ["from", "to"]:
        client.declare(queue)
    for body in ["one", "two", "three"]:
        client.put("outside", "from", body)
    assert client.start("worker", xid) == OK
    taken = client.take("worker", "from", 2)
    for body in taken:
        client.put("worker", "to", body)
    client.put("worker", "to", "not persistent", False)
    client.put("worker", "to", "x" * 3_000_000)
    assert client.end("worker", xid) == OK
    assert client.prepare("worker", xid) == OK
    assert (client.count("from"), client.count("to")) == (1, 0)


@pytest.mark.parametrize("commit", [True, False], ids=["commit", "rollback"])
def test_a_prepared_branch_survives_kills_and_ends_as_its_manager_says(node, qpid, how, commit):
    move(qpid(node), "branch")
    for _ in range(2):
        node.restart(how)
        client = qpid(node)
        assert client.recover("manager") == ["branch"]
        assert (client.count("from"), client.count("to")) == (1, 0)
    end = client.commit if commit else client.rollback
    assert end("manager", "branch") == OK
    node.restart(how)
    client = qpid(node)
    assert client.recover("manager") == []
    assert client.commit("manager", "branch") == UNKNOWN
    if commit:
        assert client.take("reader", "from", 1) == ["three"]
        assert client.take("reader", "to", 3) == ["one", "two", "x" * 3_000_000]
    else:
        assert client.take("reader", "from", 3) == ["one", "two", "three"]
    assert (client.count("from"), client.count("to")) == (0, 0)


def test_a_branch_that_is_not_prepared_is_gone_with_the_broker(node, qpid):
    client = qpid(node)
    client.declare("queue")
    client.put("outside", "queue", "old")
    client.start("worker", "branch")
    assert client.take("worker", "queue", 1) == ["old"]
    client.put("worker", "queue", "new")
    client.end("worker", "branch")
    node.kill()
    node.start()
    client = qpid(node)
    assert client.recover("manager") == []
    assert client.commit("manager", "branch", True) == UNKNOWN
    assert client.take("reader", "queue", 1) == ["old"]
    assert client.count("queue") == 0


@pytest.mark.parametrize("outcome", ["commit", "rollback"])
def test_an_operator_ends_what_its_manager_has_left(node, qpid, outcome):
    move(qpid(node), "left")
    node.kill()
    node.start()
    xid = f"1:{b'left'.hex()}:{b'branch'.hex()}"
    (listed,) = node.ask("/api/branches")
    assert (listed["vhost"], listed["xid"], listed["global_id"]) == ("/", xid, "left")
    assert sorted(listed["queues"]) == ["from", "to"]
    assert listed["bytes"] > 3_000_000

    def ctl(*arguments):
        command = [binary(), "ctl", "--url", node.http, *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    assert xid in ctl("list", "branches").stdout
    done = ctl("branch", outcome, xid)
    assert done.stdout.endswith(f"branch {xid} in virtual host \"/\"\n"), done
    again = ctl("branch", outcome, xid)
    assert again.returncode == 1
    assert f"no branch '{xid}' in virtual host '/'" in again.stderr
    assert "expected FORMAT:GLOBAL:BRANCH" in ctl("branch", outcome, "left").stderr
    node.kill()
    node.start()
    client = qpid(node)
    assert node.ask("/api/branches") == []
    counts = (client.count("from"), client.count("to"))
    assert counts == ((1, 3) if outcome == "commit" else (3, 0))


def test_time_rolls_back_what_is_not_prepared_and_nothing_else(node, qpid):
    client = qpid(node)
    client.declare("queue")
    for body in ["kept", "back"]:
        client.put("outside", "queue", body)
    for xid in ["prepared", "slow"]:
        client.start("worker", xid)
        client.set_timeout("worker", xid, 1)
        client.take("worker", "queue", 1)
        if xid == "prepared":
            client.end("worker", xid)
            assert client.prepare("worker", xid) == OK
    assert client.count("queue") == 0
    until(lambda: client.count("queue") == 1, "the slow branch to be rolled back")
    assert client.end("worker", "slow") == TIMED_OUT
    assert client.rollback("worker", "slow") == TIMED_OUT
    assert client.recover("manager") == ["prepared"]
    assert client.commit("manager", "prepared") == OK
    assert client.take("reader", "queue", 1) == ["back"]
    assert client.count("queue") == 0


def test_a_branch_whose_session_has_gone_can_only_be_rolled_back(node, qpid):
    manager, worker = qpid(node), qpid(node)
    manager.declare("queue")
    manager.put("outside", "queue", "message")
    worker.start("worker", "branch")
    worker.take("worker", "queue", 1)
    worker.close()
    until(lambda: manager.count("queue") == 1, "the message to come back")
    assert manager.prepare("manager", "branch") == ROLLED_BACK
    assert manager.rollback("manager", "branch") == OK
    assert manager.rollback("manager", "branch") == UNKNOWN
