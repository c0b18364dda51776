# SPDX-License-Identifier: Apache-2.0
"""Reads Tests/list, and finds the tests that it lacks. The head of that file has the format."""

import os
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

LIST = Path("Tests/list")
# The tiers that every change passes. All others are shards of the soak.
GATE: tuple[str, ...] = ("test", "ci")
# Steps of .ci/run that a test can need, in the order in which they run.
STEPS: tuple[str, ...] = (
    "tools", "dockers", "build", "compile", "release", "asan", "tsan", "fuzzer", "arm64",
    "release:443500ab", "release:c5c16a0e",
)
LINE = re.compile(r" *(~?\d+) +(any|busy|calm|alone) +(\S+) +(\S.*)")
RUN = re.compile(r"^run +([a-z0-9-]+) +(\S.*)$", re.MULTILINE)
STEP = re.compile(rf"^step +({'|'.join(STEPS)}) +~?(\d+)$", re.MULTILINE)
PEER = re.compile(r"[A-Z_]+")
TARGET = re.compile(r"\w+Tests(\.\w+)?|microbenchmarks")


class ListError(Exception):
    """The list is malformed, or disagrees with the tests that exist."""


@dataclass(eq=False)
class Entry:
    """One line of the list."""

    tier: str
    seconds: int
    load: str
    needs: list[str]
    command: str
    line: int = 0
    declared_skips: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        words: list[str] = shlex.split(self.command)
        self.variables: dict[str, str] = {}
        while len(words) > 1 and "=" in words[0]:
            name, value = words.pop(0).split("=", 1)
            self.variables[name] = value
        self.program, *self.arguments = words
        self.is_swift: bool = self.program.endswith("Tests")
        self.script = Path("Tests", self.program)
        self.sanitizer: str | None = next((n for n in self.needs if n.endswith("san")), None)
        self.name: str = f"{self.command} ({self.sanitizer})" if self.sanitizer else self.command

    @property
    def targets(self) -> list[str]:
        return [w.split(".")[0] for w in (self.program, *self.needs) if TARGET.fullmatch(w)]

    @property
    def compile_step(self) -> str:
        return self.sanitizer or "compile"

    @property
    def steps(self) -> set[str]:
        return set(STEPS) & {*self.needs, self.compile_step if self.targets else ""}

    @property
    def absent_peers(self) -> list[str]:
        return [need for need in self.needs if PEER.fullmatch(need) and not os.environ.get(need)]

    @property
    def included(self) -> list[str]:
        return [word for word in self.arguments if not word.startswith("-")]

    @property
    def excluded(self) -> list[str]:
        return [word[1:] for word in self.arguments if re.match(r"-\w", word)]

    def pattern(self, names: list[str]) -> str:
        """Matches the IDs of Swift tests that have one of the suites or functions in their path."""
        return rf"^{self.program}\." + (rf"(.*/)?({'|'.join(names)})[/(]" if names else "")

    def selects(self, test_id: str) -> bool:
        if self.excluded and re.match(self.pattern(self.excluded), test_id):
            return False
        return bool(re.match(self.pattern(self.included), test_id))


def read() -> list[Entry]:
    entries: list[Entry] = []
    tier: str = ""
    for number, line in enumerate(LIST.read_text().splitlines(), 1):
        if match := re.fullmatch(r"\[([a-z0-9-]+)\]", line):
            tier = match[1]
        elif entries and (match := re.fullmatch(r" +may skip: (\S.*)", line)):
            entries[-1].declared_skips.append(match[1])
        elif tier and (match := LINE.fullmatch(line)):
            needs: list[str] = [] if match[3] == "-" else match[3].split(",")
            for need in needs:
                if not (need in STEPS or PEER.fullmatch(need) or TARGET.fullmatch(need)):
                    raise ListError(
                        f"{LIST}:{number}: unknown need '{need}'; accepted: {', '.join(STEPS)}, "
                        "a test target, or the variable that names a peer"
                    )
            entries.append(Entry(tier, int(match[1].strip("~")), match[2], needs, match[4], number))
        elif line.strip() and not (line.startswith("#") or RUN.match(line) or STEP.match(line)):
            raise ListError(
                f"{LIST}:{number}: expected '[TIER]', 'SECONDS any|busy|calm|alone NEEDS COMMAND', "
                "an indented 'may skip: REASON', 'run NAME SHARD...' or 'step STEP SECONDS'"
            )
    return entries


def write_costs(costs: dict[Entry, int]) -> None:
    lines: list[str] = LIST.read_text().splitlines(keepends=True)
    for entry, seconds in costs.items():
        lines[entry.line - 1] = re.sub(r"^ *~?\d+", f"{seconds:5}", lines[entry.line - 1])
    LIST.write_text("".join(lines))


def scripts() -> list[Path]:
    """The test scripts, without the `…guest` and `…host` halves of tests in virtual machines."""
    return [
        path for path in sorted(Path("Tests").glob("*/*"))
        if path.is_file() and not re.fullmatch(r".*/VirtualMachine/.*(guest|host)", str(path))
        and not path.parent.name.endswith("Tests") and path.read_bytes().startswith(b"#!")
    ]


def parts_of(script: Path) -> set[str]:
    """The names that `select_parts` in Tests/Clients/verdict.sh accepts."""
    found = re.findall(r"^part_(\w+)\(\)|^known_parts=\((.*)\)", script.read_text(), re.MULTILINE)
    return {part for groups in found for part in "".join(groups).split()}


def script_faults(entries: list[Entry]) -> Iterator[str]:
    for script in scripts():
        lines: list[Entry] = [entry for entry in entries if entry.script == script]
        listed: set[str] = {word.split(":")[0] for entry in lines for word in entry.arguments}
        parts: set[str] = parts_of(script)
        if not parts and all(entry.arguments for entry in lines):
            yield f"{script} is in no tier"
        for part in sorted(parts - listed):
            yield f"the part '{part}' of {script} is in no tier"
        for part in sorted(listed - parts if parts else []):
            yield f"{script} has no part '{part}'"
    for entry in entries:
        if "/" in entry.program and not (entry.script.exists() or Path(entry.program).exists()):
            yield f"{entry.program} does not exist"


def target_faults(entries: list[Entry]) -> Iterator[str]:
    """The gate must compile every target, as only a built target shows its suites."""
    for folder in (*Path("Tests").glob("*Tests"), *Path("Tests").glob("*/*Tests")):
        if not any(folder.name in entry.targets for entry in entries if entry.tier in GATE):
            yield f"the target {folder.name} is neither in the tier test nor in ci"


def suite_faults(entries: list[Entry], test_ids: list[str]) -> Iterator[str]:
    run_by_scripts: tuple[str, ...] = tuple(f"{need}/" for e in entries for need in e.needs)
    for target in sorted({test_id.split(".")[0] for test_id in test_ids}):
        tests: list[str] = [test_id for test_id in test_ids if test_id.startswith(f"{target}.")]
        lines: list[Entry] = [entry for entry in entries if entry.program == target]
        for test_id in tests:
            if not (test_id.startswith(run_by_scripts) or any(e.selects(test_id) for e in lines)):
                yield f"{test_id} is in no tier"
        for entry in lines:
            for name in entry.included + entry.excluded:
                if not any(re.match(entry.pattern([name]), test_id) for test_id in tests):
                    yield f"{target} has no suite or test '{name}'"


def refuse(*faults: str) -> None:
    if faults:
        raise ListError("\n".join(f"{fault}: update {LIST}" for fault in faults))
