"""How nodes find and authenticate each other while their files, names and addresses change."""

import json
import os
import shutil
import subprocess

import pytest

from cluster.members import check_flow, free_address, start, together
from support.node import binary
from support.waiting import TIMEOUT, until


def codes(node):
    return {it["name"]: it["problem_code"] for it in node.status()["nodes"]}


def rewrite(node):
    node.configure(json.dumps({**node.settings, "cluster": node.section}, default=str))


def test_nodes_share_a_file_and_take_name_and_zone_from_the_environment(members):
    nodes = members.planned(2)
    for node in nodes:
        node.wrapper = ["env", f"FAIRLEAD_NODE_NAME={node.section.pop('name')}", f"FAIRLEAD_ZONE=zone-{node.name}"]
    c1, _ = together(*start(*nodes))
    until(lambda: [it["zone"] for it in c1.status()["nodes"]] == ["zone-c1", "zone-c2"], "both zones are known")


def test_the_secret_is_rotated_one_node_at_a_time(members):
    nodes = members.planned(2)
    for node in nodes:
        node.section.update(secret_file=node.folder / "secret", previous_secret_file=node.folder / "previous")
        shutil.copy(members.secret, node.folder / "secret")
    c1, c2 = together(*start(*nodes))
    new = os.urandom(16).hex()
    shutil.copy(members.secret, c1.folder / "previous")
    (c1.folder / "secret").write_text(new)
    c1.logs("cluster secrets reloaded")
    c2.terminate()
    check_flow(*together(c1, c2.start()))
    # Without the previous secret, c1 keeps its connections and rejects new ones.
    (c1.folder / "previous").unlink()
    until(lambda: c1.log().count("cluster secrets reloaded") == 2, "the previous secret is dropped")
    c2.terminate()
    c2.start()
    until(lambda: codes(c2)["c1"] == "different_secret", "the old secret is rejected")
    (c2.folder / "secret").write_text("short")
    c2.logs("cluster secrets not reloaded", "has 5 bytes")
    (c2.folder / "secret").write_text(new + "\r\n")
    check_flow(*together(c1, c2))


def test_changed_peers_apply_without_a_restart(members):
    c1, c2 = members.planned(2)
    peers = dict(c1.section["peers"])
    c1.section["peers"]["c3"] = free_address()
    start(c1, c2)
    c1.logs("expected the same peers")
    c1.section["peers"] = dict(peers)
    rewrite(c1)
    together(c1, c2)
    c2.terminate()
    c2.section["listen"] = c2.section["peers"]["c2"] = c1.section["peers"]["c2"] = free_address()
    c2.start()
    until(lambda: codes(c2)["c1"] == "one_way", "the node names the missing direction")
    assert "has not connected to this node" in c2.status()["waiting_for"]
    rewrite(c1)
    check_flow(*together(c1, c2))
    assert c1.api.get("configuration")["waiting_for_restart"] == []


def test_a_reload_cannot_lead_an_unprotected_node_to_another_machine(members):
    (node,) = members.started(1, secret_file="")
    node.section.update(secret_file=members.secret, peers={**node.section["peers"], "c2": "mq2.invalid:5680"})
    rewrite(node)
    node.logs("configuration not reloaded", "expected a restart with cluster.secret_file")


def test_a_node_is_reached_although_its_name_leads_to_an_old_address(members):
    c1, c2 = members.planned(2)
    # The resolver turns this name into 127.0.0.2, where nothing listens.
    c1.section["peers"]["c2"] = c2.section["listen"].replace("127.0.0.1", "127.2")
    check_flow(*together(*start(c1, c2)))


def test_a_lost_disk_has_a_code_on_both_sides(members):
    c1, _, c3 = members.started(3)
    c3.kill()
    until(lambda: codes(c1)["c3"] == "not_running", "the node is missed")
    shutil.rmtree(c3.folder / "data")
    c3.start()
    until(lambda: (codes(c1)["c3"], codes(c3)["c1"]) == ("disk_lost", "own_disk_lost"), "both nodes report the disk")
    c1.ctl("forget", "c3")
    together(c1, c3)
    assert "two nodes have the name" not in c3.log()


@pytest.mark.parametrize("flags", [[], ["--json"]])
def test_verify_finds_damage_in_the_cluster_log(members, flags):
    (node,) = members.started(1)
    for number in range(20):
        node.channel().exchange_declare(f"exchange-{number}", durable=True)
    node.terminate()

    def verify():
        command = [binary(), "journal", "verify", "--data-dir", node.folder / "data", *flags]
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)

    assert verify().returncode == 0
    segment = min((node.folder / "data/cluster").glob("*.segment"))
    segment.write_bytes(segment.read_bytes().replace(b"exchange-3", b"Exchange-3"))
    result = verify()
    assert result.returncode == 1 and "data/cluster" in result.stdout and segment.name in result.stdout
