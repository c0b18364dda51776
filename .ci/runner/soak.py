# SPDX-License-Identifier: Apache-2.0
"""The runs of the soak: which shards each has, and how long it takes."""

import math
from collections.abc import Iterator
from dataclasses import dataclass

from . import catalogue, scheduler
from .catalogue import GATE, LIST, Entry

KINDS: tuple[str, ...] = ("behaviour", "platforms", "speed")
LIMIT_MINUTES: int = 110


@dataclass
class Run:
    name: str
    shards: list[str]

    @property
    def kind(self) -> str:
        kind, _, number = self.name.rpartition("-")
        return kind if number.isdigit() else self.name

    @property
    def selectors(self) -> list[str]:
        """The arguments of .ci/test that select the whole run."""
        return [self.name, self.kind, "soak"]

    def lines(self, entries: list[Entry]) -> list[Entry]:
        return [entry for entry in entries if entry.tier in self.shards]

    def minutes(self, entries: list[Entry]) -> int:
        """The time in the default lanes, if nothing is built and nothing has passed."""
        return math.ceil(scheduler.duration(self.lines(entries), step_costs()) / 60)


def read_runs() -> list[Run]:
    runs: dict[str, Run] = {}
    for name, shards in catalogue.RUN.findall(LIST.read_text()):
        runs.setdefault(name, Run(name, [])).shards += shards.split()
    return list(runs.values())


def step_costs() -> dict[str, int]:
    return {step: int(seconds) for step, seconds in catalogue.STEP.findall(LIST.read_text())}


def structure_faults(runs: list[Run], entries: list[Entry]) -> Iterator[str]:
    lines: list[Entry] = [entry for entry in entries if entry.tier not in GATE]
    shards: list[str] = list(dict.fromkeys(entry.tier for entry in lines))
    for shard in shards:
        homes: list[str] = [run.name for run in runs for name in run.shards if name == shard]
        if not homes:
            yield f"the shard {shard} is in no run"
        if len(homes) > 1:
            yield f"the shard {shard} is listed {len(homes)} times, in {' and '.join(homes)}"
        if any(shard in run.selectors for run in runs):
            yield f"the name of the shard {shard} also selects a run"
    for run in runs:
        if run.kind not in KINDS:
            yield f"the run {run.name} is not named KIND or KIND-NUMBER; kinds: {', '.join(KINDS)}"
        for name in run.shards:
            if name not in shards:
                yield f"the run {run.name} lists {name}, which is not a shard"
    for step in sorted({step for entry in lines for step in entry.steps} - set(step_costs())):
        yield f"the step {step} has no cost"


def length_faults(runs: list[Run], entries: list[Entry]) -> Iterator[str]:
    for run in runs:
        if (minutes := run.minutes(entries)) > LIMIT_MINUTES:
            yield (
                f"the run {run.name} takes {minutes} minutes and may take {LIMIT_MINUTES}, so one "
                "of its shards must move"
            )
