"""Three default pods run the shop and churning clients for an hour, with a fault every few minutes. Nothing may grow.

Each third has the same faults. The first node is never restarted, because that would hide its leaks.
`FAIRLEAD_SOAK_SECONDS` sets another duration. A third must be long enough for the journal to reuse its segments.

The test needs an otherwise idle machine. Caches and the allocator's arenas fill with the traffic and not with time, so on a
slow machine they are still filling in the last third, which looks like a leak.
"""

import os
import signal
import time
from contextlib import closing, suppress

import pytest

from capacity.pod import Pod
from cluster.members import Members, free_address
from shop import services
from shop.application import Shop
from shop.clients import Pika
from shop.deployments import Cluster, Single
from soak.churn import BatchJob, Device, Probe
from soak.history import SEGMENT, Period, growth
from support.memory import MIB, MemoryLimit
from support.waiting import until

SECONDS = int(os.environ.get("FAIRLEAD_SOAK_SECONDS", "3600"))
SAMPLE_SECONDS = 2


class DefaultPods(Cluster):
    def plan(self):
        pods = self.members.planned(3, kind=Pod)
        for pod in pods:
            pod.amqp, pod.settings = free_address(), {"journal": {"segment_size": SEGMENT}}
            pod.confine(512 * MIB)
        return pods


def crash(node, _witness):
    node.restart(signal.SIGKILL)


def restart(node, _witness):
    node.restart(signal.SIGTERM)


def pause(node, witness):
    node.pause()
    until(lambda: witness.states()[node.name] == "down", f"{node.name} is down", pause=0.2)
    node.process.send_signal(signal.SIGCONT)


FAULTS = [(crash, 1), (pause, 2), (restart, 1), (crash, 2), (pause, 0), (restart, 2)]


def disk_space(directory):
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


def sample(pod, period):
    pod.check_alive()
    pod.check_peak()
    peak, pod.peak = pod.peak, 0
    period.values["memory"].append(peak)
    period.values["disk space"].append(disk_space(pod.folder / "data"))
    period.values["file descriptors"].append(len(os.listdir(f"/proc/{pod.process.pid}/fd")))


def explain_peak(pods, period):
    """Helps to tell a leak from the buffers of a node that starts or catches up."""
    values = period.values["memory"]
    number, index = divmod(values.index(max(values)), len(pods))
    usage, holders = pods[index].holders_near_peak
    return f"{pods[index].name} peaked in sample {number + 1}; its highest report, at {usage // MIB} MiB: {holders or 'none'}"


@pytest.mark.timeout(SECONDS + 900)
def test_nothing_grows_in_an_hour(members, tmp_path_factory, capsys):
    limit = MemoryLimit(None, "each broker finds the limit of its cgroup")
    with Members(tmp_path_factory.mktemp("pods"), limit) as confined, closing(Shop(DefaultPods(confined).start())) as shop:
        shop.open()
        shop.extend(Single(members).start())
        shop.add_history()
        shop.add_consumer(services.Consumer, Pika, "archive")
        pods, periods = shop.deployment.nodes, [Period("start")]
        shop.publishers += map(shop.launch, [BatchJob(shop), Device(shop), Probe(shop, periods)])
        begun = time.monotonic()
        for number, (fault, index) in enumerate(FAULTS * 3, 1):
            periods.append(period := Period(f"{fault.__name__} of {pods[index].name}"))
            for pod in pods:
                pod.holders_near_peak = (0, "")
            fault(pods[index], pods[index - 1])
            shop.deployment.await_health()
            shop.check_service()
            while not period.values["memory"] or time.monotonic() < begun + SECONDS * number / (3 * len(FAULTS)):
                time.sleep(SAMPLE_SECONDS)
                for pod in pods:
                    sample(pod, period)
            assert not any(pod.alarms() for pod in pods), "a node raised a memory alarm"
            with capsys.disabled():
                print(f"\nmeasured: until {time.monotonic() - begun:.0f} s, after the {period}")
                print(f"  {explain_peak(pods, period)}", end="", flush=True)
        shop.take_stock()
        print("\n".join(f"{pod.name}: {pod.holders()}" for pod in pods))
    assert not growth(periods[-2 * len(FAULTS) : -len(FAULTS)], periods[-len(FAULTS) :])


@pytest.mark.parametrize(("name", "permitted"), [("memory", 110), ("file descriptors", 110), ("disk space", 110 + SEGMENT), ("latency", 200)])
def test_growth_is_detected(name, permitted):
    def periods(value):
        period = Period("fault")
        period.values = {it: [value if it == name else 100] for it in period.values}
        return [period]

    assert not growth(periods(100), periods(permitted))
    assert growth(periods(100), periods(permitted + 1)) == {name: (100, permitted + 1)}
