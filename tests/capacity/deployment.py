"""The pods of one scenario, the clients that run against them, and the checks that every scenario shares."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from capacity.pod import Pod
from cluster.members import Members, start, together
from cluster.replicas import are_current
from support.memory import MemoryLimit
from support.waiting import until

# Clients fail when they make no progress, and pytest limits each test, so a wait for a whole load needs no tight limit.
LOAD_SECONDS = 900


class Deployment:
    """One broker or a cluster. Its waits fail as soon as a pod is killed, or raises an alarm that is not permitted."""

    def __init__(self, pods: list[Pod], permits_alarms: bool) -> None:
        self.pods, self.permits_alarms = pods, permits_alarms
        self._jobs: list[Future] = []
        self._next_alarm_check = 0.0

    def pod(self, number: int) -> Pod:
        """Spreads numbered clients over the pods."""
        return self.pods[number % len(self.pods)]

    def start(self, job: Callable[..., Any], *arguments: Any) -> Future:
        """Runs a client in the background. Unlike an executor's threads, its thread cannot delay the end of a failed test."""
        future: Future = Future()

        def run() -> None:
            try:
                future.set_result(job(*arguments))
            except Exception as error:
                future.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        self._jobs.append(future)
        return future

    def finish(self) -> list[Any]:
        """Waits for all background clients, and returns their results in the order of their start."""
        self.until(lambda: all(job.done() for job in self._jobs), "the clients have finished")
        jobs, self._jobs = self._jobs, []
        return [job.result() for job in jobs]

    def run(self, job: Callable[..., Any], *arguments: Any) -> Any:
        self.start(job, *arguments)
        return self.finish()[-1]

    def until(self, condition: Callable[[], Any], what: str, deadline: float = LOAD_SECONDS) -> Any:
        def checked() -> Any:
            for pod in self.pods:
                pod.check_alive()
            for job in self._jobs:
                if job.done():
                    job.result()
            if time.monotonic() > self._next_alarm_check:
                self.check_alarms()
            return condition()

        return until(checked, what, deadline)

    def await_replicas(self) -> None:
        """Waits until every replica has caught up."""
        self.until(lambda: are_current(self.pods), "all replicas are current", deadline=300)

    def check_alarms(self) -> None:
        if not self.permits_alarms:
            for pod in self.pods:
                assert pod.process is None or not pod.alarms(), f"{pod.label} raised a memory alarm"
        self._next_alarm_check = time.monotonic() + 2


@contextmanager
def deployed(
    folder: Path, report: Callable[[str], None], limit: int, nodes: int = 1, permits_alarms: bool = False, settings: dict | None = None, **keys: Any
) -> Iterator[Deployment]:
    """Starts the pods, and checks their memory at the end. `keys` belong to the section `cluster`, and `settings` has the others."""
    with Members(folder, MemoryLimit(None, "the broker must find the limit of its cgroup, as it does in a pod")) as members:
        pods = members.planned(nodes, kind=Pod, **keys) if nodes > 1 else [members.make({"name": ""}, kind=Pod)]
        for pod in pods:
            pod.settings |= settings or {}
            pod.confine(limit)
        deployment = Deployment(pods, permits_alarms)
        try:
            start(*pods)
            if nodes > 1:
                together(*pods)
                deployment.await_replicas()
            yield deployment
            deployment.finish()
            deployment.check_alarms()
            for pod in pods:
                until(lambda pod=pod: "memory_alarm" not in pod.reasons(), f"{pod.label} has no memory alarm at the end")
                if pod.alarms():
                    until(pod.is_ready, f"{pod.label} is healthy after its alarm")
        finally:
            report("\n".join(pod.report() for pod in pods))
            # A kill is the cause of whatever error a client has seen, so it takes precedence.
            for pod in pods:
                pod.check_alive()
        for pod in pods:
            pod.check_peak()
