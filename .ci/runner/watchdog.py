# SPDX-License-Identifier: Apache-2.0
"""Decides that a test hangs, and describes where it stands."""

import os
import re
from collections import Counter
from pathlib import Path

from . import processes
from .catalogue import GATE, Entry

# CI's machines are up to three times slower than the one that measured the costs, and noisy.
COST_FACTOR: int = 6
# Seconds that each test gets on top. The first run of a shard also downloads kernels and images.
GATE_ALLOWANCE: int = 180
SHARD_ALLOWANCE: int = 900
# A silent test is idle until its processes have used this many seconds of CPU time.
ACTIVE_CPU_SECONDS: int = 3
# Swift Testing's lines for a test function, but not those for its cases or for the whole run.
SWIFT_EVENT = re.compile(
    r"^. Test (?!run |case )(.*?)(?: with \d+ test cases?)? "
    r"(started\.$|(?:passed|failed|was cancelled) after )", re.MULTILINE
)
# As `redact` in Tests/Clients/verdict.sh.
SECRET = re.compile(r"(weft-(?:token|root-key|host-key)-1-|SWMTKN-|#token=)[\w-]+")


def default_scale() -> str:
    """The list has no costs for the larger counts of WEFT_SOAK."""
    return os.environ.get("WEFT_TIME_SCALE", "30" if os.environ.get("WEFT_SOAK") else "1")


def unfinished_swift_tests(output: str) -> list[str]:
    """Counts the names, as tests of different suites can share one."""
    running: Counter[str] = Counter()
    for name, event in SWIFT_EVENT.findall(output):
        running[name] += 1 if event == "started." else -1
    return list(+running)


class Watchdog:
    """A test hangs if it takes many times its cost, or is idle for longer than its whole cost.

    The second limit needs no factor, because a sleep is no longer on a slow machine.
    """

    def __init__(self, entry: Entry, root: int, output: Path, scale: float) -> None:
        allowance: int = GATE_ALLOWANCE if entry.tier in GATE else SHARD_ALLOWANCE
        self.total_limit: float = scale * (allowance + COST_FACTOR * entry.seconds)
        self.idle_limit: float = scale * (allowance + entry.seconds)
        self.root: int = root
        self.output: Path = output
        self.last_sample: float = 0
        self.last_activity: float = 0
        # The readings at the last activity.
        self.output_size: int = 0
        self.cpu_seconds: float = 0

    def verdict(self, now: float) -> str | None:
        """Says why the test counts as hung, if it does, `now` seconds after its start."""
        if now > self.total_limit:
            return f"it has exceeded its limit of {self.total_limit:.0f} s"
        # Reading /proc would disturb benchmarks if it were frequent.
        if now - self.last_sample > self.idle_limit / 10:
            self.sample(now)
            if now - self.last_activity > self.idle_limit:
                return f"it has neither printed nor computed for {self.idle_limit:.0f} s"
        return None

    def sample(self, now: float) -> None:
        self.last_sample = now
        size: int = self.output.stat().st_size
        seconds: float = sum(p.cpu_seconds for _, p in processes.descendants(self.root))
        # The sum falls when an orphan ends.
        if size != self.output_size or abs(seconds - self.cpu_seconds) > ACTIVE_CPU_SECONDS:
            self.last_activity = now
            self.output_size = size
            self.cpu_seconds = seconds


def describe(root: int, output: str) -> list[str]:
    """The Swift tests that have not ended, the last output, and the processes below `root`."""
    tree: list[str] = ["  " * depth + str(p) for depth, p in processes.descendants(root)]
    sections: dict[str, list[str]] = {
        "started and not ended": unfinished_swift_tests(output),
        "last output": output.splitlines()[-20:],
        "processes": tree,
    }
    report: list[str] = []
    for title, lines in sections.items():
        if lines:
            report.append(f"-- {title}:")
            report += ["   " + SECRET.sub(r"\1REDACTED", line)[:200] for line in lines[:50]]
        if len(lines) > 50:
            report.append(f"   and {len(lines) - 50} more")
    return report
