"""The retained status of each device says whether it is connected, after pauses, outages and upgrades."""

import random
import signal
import threading
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest

from cluster.adopting import hand_over
from cluster.members import start, together
from cluster.replicas import are_current
from cluster.upgrading import restart_together, started_with
from protocols.mqtt.brokers import Broker, ClusterNode
from protocols.mqtt.steps import Clients
from support.mqtt import Closed, Mqtt
from support.node import after, binary
from support.waiting import until

pytestmark = pytest.mark.long


def will_of(name, **more):
    return {"topic": f"status/{name}", "payload": "offline", "retain": True, **more}


def online(connect, name, **options):
    client = connect(name, will=will_of(name), **options)
    assert client.publish(f"status/{name}", "online", retain=True) < 0x80
    return client


def last_statuses(client):
    return {it.topic.removeprefix("status/"): it.payload.decode() for it in client.drain()}


def statuses(node):
    with Clients(node) as connect:
        return last_statuses(connect.subscriber("status/+"))


def await_health(nodes):
    together(*nodes)
    until(lambda: are_current(nodes), "three replicas of each group", pause=0.2)


@contextmanager
def paused(node):
    node.pause()
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def healthy_cluster_of(members, release):
    nodes = started_with(members, release, kind=ClusterNode)
    await_health(nodes)
    return nodes


def upgrade(node, nodes):
    node.binary = binary()
    node.restart(signal.SIGTERM)
    await_health(nodes)


@pytest.mark.parametrize("owner", [0, 2], ids=["with_the_owner", "without_the_owner"])
def test_a_paused_node_changes_nothing_for_devices_that_have_moved(members, owner):
    nodes, kinds = members.started(3, kind=ClusterNode), {"temporary": False, "stored": True}
    with Clients(nodes[0]) as connect:
        online(connect, "other", to=nodes[owner])
        watcher = connect.subscriber("status/+", to=nodes[2])
        old = {name: online(connect, name, stored=stored) for name, stored in kinds.items()}
        await_health(nodes)
        with paused(nodes[0]):
            for name, client in old.items():
                client.send(client.encode.publish(f"status/{name}", "stale", retain=True))
            new = [online(connect, name, stored=stored, to=nodes[1]) for name, stored in kinds.items()]
        assert all(client.ending() for client in old.values())
        await_health(nodes)
        assert statuses(nodes[0]) == last_statuses(watcher) == dict.fromkeys([*kinds, "other"], "online")
        assert all(client.ping() for client in new)


@pytest.mark.timeout(180)
def test_a_node_keeps_wills_through_an_outage_of_the_others(members):
    survivor, *others = nodes = members.started(3, kind=ClusterNode)
    with Clients(survivor) as connect:
        for name in "abc":
            online(connect, name)
        for node in others:
            node.kill()
        until(lambda: not survivor.is_ready(), "the loss of the majority")
    after(time.time() + 20)
    start(*others)
    await_health(nodes)
    until(lambda: statuses(survivor) == dict.fromkeys("abc", "offline"), "the wills", pause=0.5)


def leave_sessions(connect):
    """Leaves two stored sessions, each with a message, a retained status, and a will whose delay outlasts the test."""
    for name in ("resumed", "ended"):
        client = connect.subscriber("jobs", client_id=name, stored=True, will=will_of(name, will_delay=3000))
        client.publish(f"status/{name}", "online", retain=True)
        client.disconnect(0x04)
    connect().publish("jobs", "job")


def check_sessions(connect, node, connected):
    """Resumes one session of `leave_sessions`, and ends the other. The client `connected` then loses its connection."""
    assert connect("resumed", stored=True).payloads() == [b"job"] and connected.ping()
    assert statuses(node) == dict.fromkeys(["resumed", "ended", "connected"], "online")
    connect("ended")
    connected.close()
    until(lambda: statuses(node) == {"resumed": "online", "ended": "offline", "connected": "offline"}, "the wills", pause=0.2)


@pytest.mark.timeout(180)
def test_a_rolling_upgrade_keeps_sessions_wills_and_retained_messages(members):
    nodes = healthy_cluster_of(members, "RC_1_FAIRLEAD")
    with Clients(nodes[0]) as connect:
        leave_sessions(connect)
        upgrade(nodes[0], nodes)
        connected = online(connect, "connected", stored=True)
        for node in nodes[1:]:
            upgrade(node, nodes)
        check_sessions(connect, nodes[1], connected)


@pytest.mark.timeout(180)
def test_the_sessions_wills_and_retained_messages_of_an_older_build_survive_a_restart_of_all_nodes(members):
    nodes = healthy_cluster_of(members, "LATEST_FAIRLEAD")
    with Clients(nodes[0]) as connect:
        leave_sessions(connect)
        restart_together(nodes)
        await_health(nodes)
        check_sessions(connect, nodes[1], online(connect, "connected", stored=True))


@pytest.mark.parametrize("adopter", range(3))
def test_the_owner_continues_after_its_queues_have_moved_into_groups(members, adopter):
    single = members.make(kind=Broker).start()
    with Clients(single) as connect:
        online(connect, "earlier")
        single.kill()
    nodes = members.planned(3, kind=ClusterNode, adopt=True)
    hand_over(single.folder / "data", nodes[adopter])
    together(*start(*nodes))
    until(lambda: len(nodes[adopter].queue("amq.mqtt.inbox").get("members", [])) == 3, "the move of the inbox")
    with Clients(nodes[0]) as connect:
        online(connect, "later")
        until(lambda: statuses(nodes[1]) == {"earlier": "offline", "later": "online"}, "the will", pause=0.5)


class Device(threading.Thread):
    """Publishes its status once per connection, and connects to any node when a ping has no answer within 1.5 seconds."""

    def __init__(self, number, nodes):
        super().__init__(name=f"device{number}", daemon=True)
        self.nodes, self.stored, self.is_online, self.off = nodes, number % 3 == 0, False, threading.Event()

    def run(self):
        while not self.off.wait(random.random()):
            with suppress(OSError, Closed), Mqtt(random.choice(self.nodes).mqtt_port) as client:
                self.serve(client)
            self.is_online = False

    def serve(self, client):
        client.socket.settimeout(10)
        if client.connect(self.name, stored=self.stored, will=will_of(self.name)).reason == 0:
            self.is_online = client.publish(f"status/{self.name}", "online", retain=True) < 0x80
        client.socket.settimeout(1.5)
        while self.is_online and not self.off.wait(1):
            client.ping()


@pytest.mark.timeout(900)
def test_200_devices_that_move_between_nodes_end_with_the_right_status(members):
    nodes = healthy_cluster_of(members, "RC_1_FAIRLEAD")
    devices = [Device(number, nodes) for number in range(200)]

    def are_right():
        return all(it.is_online != it.off.is_set() for it in devices) and statuses(nodes[0]) == {
            it.name: "online" if it.is_online else "offline" for it in devices
        }

    def settle():
        await_health(nodes)
        until(are_right, "the right status of all devices", deadline=90, pause=1)

    def switch_off_some():
        for device in random.sample(devices, 8):
            device.off.set()

    with ExitStack() as stack:
        for device in devices:
            stack.callback(device.off.set)
            device.start()
        settle()
        for node in nodes:
            upgrade(node, nodes)
        settle()
        for node, seconds in zip(nodes * 2, [2, 5, 8, 12, 18, 30], strict=True):
            with paused(node):
                switch_off_some()
                after(time.time() + seconds)
            settle()
        for node in nodes:
            node.kill()
            switch_off_some()
            node.start()
            settle()
        # A will that the last kill has wrongly left would be published by now.
        after(time.time() + 10)
        settle()
