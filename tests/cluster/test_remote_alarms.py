"""The resource alarm of one node, as the publishers and the API of the other nodes see it."""

from cluster.members import start, together
from support.steps import depth
from support.waiting import pump_until, until


def test_another_nodes_alarm_blocks_only_its_publishers_and_tells_them(members):
    c1, c2 = members.planned(2)
    c2.settings["memory"] = {"page_out_above": "24 MiB", "stop_publishers_above": "40 MiB", "spill_transient": False}
    c2.settings["limits"] = {"message_size": "4 MiB", "incomplete_message_bytes": "8 MiB"}
    together(*start(c1, c2))
    c2.channel().queue_declare("big")
    bystander, publisher, notices = c1.channel(), c1.channel(confirms=False), []
    bystander.queue_declare("near")
    publisher.connection.add_on_connection_blocked_callback(lambda _, frame: notices.append(frame.method.reason))
    publisher.connection.add_on_connection_unblocked_callback(lambda *_: notices.append("unblocked"))

    def alarms():
        return {node["name"]: (node["mem_alarm"], node["disk_free_alarm"]) for node in c1.api.get("nodes")}

    def publish_until_blocked():
        publisher._impl.basic_publish("", "big", b"x" * 500_000)
        return notices

    assert pump_until(publisher.connection, publish_until_blocked) == ["node 'c2' is low on memory"]
    until(lambda: alarms() == {"fairlead@c1": (False, False), "fairlead@c2": (True, False)}, "the API shows the alarm")
    until(lambda: sorted(it["state"] for it in c1.api.get("connections")) == ["blocked", "running"], "one connection is blocked")
    assert c1.is_ready() and "peer_alarm" in c1.reasons()
    bystander.basic_publish("", "near", "accepted")
    assert depth(bystander, "near") == 1
    bystander.queue_delete("big")
    pump_until(publisher.connection, lambda: notices[-1] == "unblocked", "connection.unblocked")
    assert depth(publisher, "near") == 1
    until(lambda: alarms()["fairlead@c2"] == (False, False), "the API shows the end of the alarm")
