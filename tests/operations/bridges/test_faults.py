"""Kills and cuts under load. A message may arrive twice, but every confirmed one arrives."""

import random
import signal
from contextlib import ExitStack

import pytest

from cluster.counting import Consumer, Publisher
from cluster.members import Members, start, together
from operations.bridges.parts import MANY_FAULTS, ClusterNode, Relay
from support.waiting import until

# RabbitMQ takes long to start, so it is the victim of every tenth fault only.
RABBITMQ_KILLS = 10
QUORUM = {"x-queue-type": "quorum"}


class Flow:
    """A publisher on one broker, and a consumer of the same queue on another one."""

    def __init__(self, stack, source, target, queue):
        self.publisher, self.consumer = Publisher(source, queue), Consumer(target, queue)
        stack.callback(self.publisher.stop)
        stack.callback(self.consumer.stop)

    def missing(self, confirmed):
        return [body for body in confirmed if body not in self.consumer.seen]


def recover(flows, after):
    """Waits until each flow has delivered new messages, and all that were confirmed before them."""
    goals = [len(flow.publisher.confirmed) + 5 for flow in flows]
    for flow, goal in zip(flows, goals):
        until(lambda it=flow, goal=goal: len(it.publisher.confirmed) >= goal, f"confirms after {after}", 120)
        until(lambda it=flow, goal=goal: not it.missing(it.publisher.confirmed[:goal]), f"all of {flow.consumer.queue} after {after}", 120)


def survive(here, there, protocols, count, kill_there):
    with ExitStack() as stack:
        relay, flows = stack.enter_context(Relay(there.port)), []
        for protocol in protocols:
            remote, pull, push = {"remote": there.remote(relay.port, protocol=protocol)}, f"pull-{protocol}", f"push-{protocol}"
            for queue in [pull, push]:
                here.declare(queue)
                there.declare(queue, arguments=QUORUM)
            here.bridge(pull, {**remote, "queue": pull}, {"queue": pull})
            here.bridge(push, {"queue": push}, {**remote, "queue": push})
            flows += [Flow(stack, there, here, pull), Flow(stack, here, there, push)]
        recover(flows, "the start")
        for number in range(count):
            # Half of the faults find messages, confirms or acknowledgements that were sent and will never arrive.
            if random.random() < 0.5:
                relay.silent, before = True, relay.discarded
                until(lambda before=before: relay.discarded > before, "discarded bytes")
            if number % 3 == 0:
                here.kill()
                relay.cut()
                here.start()
            else:
                kill_there(number)
                relay.cut()
            recover(flows, f"fault {number}")
        duplicates = sum(times - 1 for flow in flows for times in list(flow.consumer.seen.values()))
        print(f"{count} faults, {sum(len(flow.publisher.confirmed) for flow in flows)} confirmed, none lost, {duplicates} duplicates")
        assert [it["parked"] + it["dropped"] for it in here.api.get("bridges")] == [0] * len(flows)


@pytest.mark.timeout(3000)
@pytest.mark.parametrize("count", [6, pytest.param(MANY_FAULTS, marks=pytest.mark.long)])
def test_between_two_fairleads(here, there, count):
    survive(here, there, ["0-9-1", "0-10"], count, lambda number: number % 3 == 1 and there.restart(signal.SIGKILL))


@pytest.mark.long
@pytest.mark.timeout(3000)
def test_between_fairlead_and_rabbitmq(here, rabbit):
    survive(here, rabbit, ["0-9-1", "1.0"], MANY_FAULTS, lambda number: number % RABBITMQ_KILLS == 1 and rabbit.kill_and_start())


@pytest.mark.timeout(1000)
@pytest.mark.parametrize("count", [1, pytest.param(20, marks=pytest.mark.long)])
def test_another_node_takes_over_when_the_node_of_a_bridge_is_killed(tmp_path, there, count):
    (tmp_path / "cluster").mkdir()
    with Members(tmp_path / "cluster") as members, ExitStack() as stack:
        nodes = together(*start(*members.planned(3, kind=ClusterNode)))
        for queue in ["pull", "push"]:
            nodes[0].declare(queue)
            there.declare(queue)
        nodes[0].bridge("pull", {"remote": there.remote(), "queue": "pull"}, {"queue": "pull"})
        nodes[0].bridge("push", {"queue": "push"}, {"remote": there.remote(), "queue": "push"})
        flows = [Flow(stack, there, nodes[0], "pull"), Flow(stack, nodes[0], there, "push")]
        for number in range(count):
            recover(flows, f"restart {number}")
            name = ["pull", "push"][number % 2]
            runner = nodes[0].wait(name, state="running")["node"]
            victim = next(node for node in nodes if runner == f"fairlead@{node.name}")
            survivor = next(node for node in nodes if node is not victim)
            flows[0].consumer.host = flows[1].publisher.host = survivor
            victim.kill()
            recover(flows, f"kill {number}")
            assert survivor.wait(name, state="running")["node"] != runner
            victim.start()
            together(*nodes)
            until(lambda: there.queue("pull")["consumers"] == 1, "a single copy of the bridge")
