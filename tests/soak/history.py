"""The measurements of a soak test over time, and the rule for their growth."""

from dataclasses import dataclass, field
from statistics import median

from support.memory import MIB

# The segment size of the default pod's volume.
SEGMENT = 128 * MIB
PERMITTED_GROWTH = 1.1
# The peak of the latency is the length of an outage, so its median is compared. A shared machine's speed varies this much.
PERMITTED_SLOWDOWN = 2
UNITS = {"memory": ("MiB", MIB), "disk space": ("MiB", MIB), "file descriptors": ("open", 1), "latency": ("ms", 0.001)}


@dataclass
class Period:
    """The values of all nodes from one fault to the next."""

    fault: str
    values: dict = field(default_factory=lambda: {name: [] for name in UNITS})

    def __str__(self):
        figures = (f"{name} {figure([self], name) / size:.0f} {unit}" for name, (unit, size) in UNITS.items())
        return f"{self.fault}: {', '.join(figures)} (at most {max(self.values['latency']):.1f} s)"


def figure(periods, name):
    return (median if name == "latency" else max)(value for period in periods for value in period.values[name])


def growth(middle, last):
    """The figures that have grown too much from the periods `middle` to the periods `last`, each with both values."""
    grown = {}
    for name in UNITS:
        before, after = figure(middle, name), figure(last, name)
        permitted = before * (PERMITTED_SLOWDOWN if name == "latency" else PERMITTED_GROWTH)
        if after > permitted + (SEGMENT if name == "disk space" else 0):
            grown[name] = (before, after)
    return grown
