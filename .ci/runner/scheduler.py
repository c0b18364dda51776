# SPDX-License-Identifier: Apache-2.0
"""The queue: runs the steps that tests need one at a time, and the tests longest first."""

import os
import re
import shutil
import signal
import time
from pathlib import Path

from . import catalogue, records
from .catalogue import Entry
from .job import Job, built_tests
from .outcome import Outcome
from .watchdog import unfinished_swift_tests

LANES: int = 5
FAILURE = re.compile(r"^(✘ .* recorded an issue|.*: (FAIL|error): ).*(\n.*){0,24}", re.M)


def step_entry(step: str, entries: list[Entry]) -> Entry:
    targets: set[str] = {t for e in entries if e.compile_step == step for t in e.targets}
    # Not nice: as root, the package manager's threads reset their nice value.
    entry = Entry("step", 0, "busy", [], f"chrt --idle 0 .ci/run {step}")
    entry.name = step
    if targets:
        entry.variables["WEFT_ONLY"] = ",".join(sorted(targets))
    return entry


def steps_for(entries: list[Entry]) -> list[Entry]:
    needed: set[str] = {step for entry in entries for step in entry.steps}
    return [step_entry(step, entries) for step in catalogue.STEPS if step in needed]


def longest_first(entries: list[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: -entry.seconds)


def may_join(entry: Entry, running: list[Entry], lanes: int) -> bool:
    loads: set[str] = {other.load for other in (entry, *running)}
    if running and ("alone" in loads or {"busy", "calm"} <= loads):
        return False
    tests: list[Entry] = [other for other in running if other.tier != "step"]
    if entry.tier == "step":
        return len(tests) == len(running)
    return not tests or sum(2 if t.load == "busy" else 1 for t in (entry, *tests)) <= lanes


def startable(
    waiting: list[Entry], running: list[Entry], prepared: set[str], lanes: int
) -> list[Entry]:
    chosen: list[Entry] = []
    for entry in waiting:
        if may_join(entry, running + chosen, lanes) and entry.steps <= prepared:
            chosen.append(entry)
    return chosen


def duration(entries: list[Entry], step_costs: dict[str, int]) -> int:
    """The seconds that a queue takes if each test and each step takes its cost.

    A step has the lowest priority, so it makes no progress beside a busy test.
    """
    steps: list[Entry] = steps_for(entries)
    waiting: list[Entry] = steps + longest_first(entries)
    remaining: dict[Entry, int] = {}
    prepared: set[str] = set()
    total: int = 0
    while waiting or remaining:
        for entry in startable(waiting, list(remaining), prepared, LANES):
            waiting.remove(entry)
            remaining[entry] = step_costs[entry.name] if entry in steps else entry.seconds
        tests: list[Entry] = [entry for entry in remaining if entry not in steps]
        advancing: list[Entry] = tests if any(t.load == "busy" for t in tests) else list(remaining)
        seconds: int = min(remaining[entry] for entry in advancing)
        total += seconds
        for entry in advancing:
            remaining[entry] -= seconds
            if remaining[entry] == 0:
                del remaining[entry]
                if entry in steps:
                    prepared.add(entry.name)
    return total


def excerpt(output: str, outcome: Outcome) -> list[str]:
    found: list[str] = [match[0] for match in FAILURE.finditer(output)]
    lines: list[str] = "\n".join(found or output.splitlines()[-40:]).splitlines()
    return [line[:300] for line in lines[:60] + outcome.errors[:10]]


class Queue:
    def __init__(self, entries: list[Entry], lanes: int, time_scale: float, commit: str) -> None:
        self.lanes: int = lanes
        self.time_scale: float = time_scale
        self.commit: str = commit
        self.steps: list[Entry] = steps_for(entries)
        self.waiting: list[Entry] = self.steps + longest_first(entries)
        self.size: int = len(self.waiting)
        self.running: list[Job] = []
        self.prepared: set[str] = set()
        self.outcomes: dict[Entry, Outcome] = {}
        # What was recorded for each test that has ended.
        self.results: dict[Entry, str] = {}
        # Excerpts for the end of the run, which may be all that is left of its output.
        self.failures: list[str] = []
        self.logs = Path(f".build/logs/{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}")
        self.interrupt: int = 0

    def run(self) -> None:
        # An earlier queue may have compiled other targets.
        built_tests.cache_clear()
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda received, _: setattr(self, "interrupt", received))
        try:
            while not self.interrupt and self.start_jobs():
                time.sleep(0.1)
                for job in list(self.running):
                    if job.has_ended():
                        self.finish(job)
                    elif reason := job.hang():
                        job.stop(signal.SIGTERM, reason)
        finally:
            self.stop_jobs()
        for entry in self.waiting:
            self.outcomes[entry] = Outcome(skips=["a step that the test needs has failed"])

    def start_jobs(self) -> bool:
        """Returns whether any job runs."""
        running: list[Entry] = [job.entry for job in self.running]
        for entry in startable(self.waiting, running, self.prepared, self.lanes):
            self.waiting.remove(entry)
            self.running.append(Job(entry, self.logs, self.time_scale))
            if entry in self.steps:
                print(f"starting the step {entry.name}; see {self.running[-1].logs}/output")
        return bool(self.running)

    def finish(self, job: Job) -> None:
        self.running.remove(job)
        entry, outcome = job.entry, job.judge()
        word: str = "FAILED" if outcome.failed else "SKIPPED" if outcome.skips else "ok"
        self.outcomes[entry] = outcome
        print(f"[{len(self.outcomes):3}/{self.size}] {word:7} {job.seconds:4} s  {entry.name}")
        if outcome.failed:
            lines: list[str] = job.stop_report or excerpt(job.output, outcome)
            print(*lines, sep="\n")
            self.failures += [f"== FAILED: {entry.name}; its logs are in {job.logs}", *lines]
        else:
            # The figures of a benchmark are its result.
            print(*re.findall(r".*\(bar: .*\n", job.output), sep="", end="")
            shutil.rmtree(job.logs)
        if entry not in self.steps:
            result: str = "skipped" if outcome.skips and entry.absent_peers else "passed"
            self.results[entry] = "failed" if outcome.failed else result
            records.save(entry, self.results[entry], job.seconds, self.commit)
        elif not outcome.failed:
            outcome.passed = 0
            self.prepared.add(entry.name)
            if entry.name == "compile":
                catalogue.refuse(*catalogue.suite_faults(catalogue.read(), built_tests(None)))

    def stop_jobs(self) -> None:
        for job in self.running:
            job.stop(self.interrupt or signal.SIGTERM, f"interrupted after {job.seconds} s")
        for job in self.running:
            job.process.wait()
        for job in self.running:
            # Any other signal may come from a time limit, and the job may hang.
            if self.interrupt == signal.SIGINT:
                tests: list[str] = unfinished_swift_tests(job.output)
                print(f"== unfinished: {job.entry.name}", *tests[:10], sep="\n   ")
                shutil.rmtree(job.logs)
            else:
                print(f"== unfinished: {job.entry.name}; its logs are in {job.logs}")
                print(*job.stop_report, sep="\n")
        if self.logs.exists() and not any(self.logs.iterdir()):
            self.logs.rmdir()
