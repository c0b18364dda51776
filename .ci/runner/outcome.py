# SPDX-License-Identifier: Apache-2.0
"""Reads from a test's output what passed, failed and was skipped."""

import re
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

# The exit code of a program that could not test anything, as in Automake.
SKIPPED: int = 77


@dataclass
class Outcome:
    passed: int = 0
    failed: int = 0
    # The reason for each skipped test.
    skips: list[str] = field(default_factory=list)
    # Failures that the test itself has not printed.
    errors: list[str] = field(default_factory=list)

    def __add__(self, other: "Outcome") -> "Outcome":
        return Outcome(
            self.passed + other.passed, self.failed + other.failed, self.skips + other.skips
        )

    def __str__(self) -> str:
        return f"{self.passed} passed, {self.failed} failed, {len(self.skips)} skipped"

    def fail(self, error: str) -> None:
        self.errors.append(error)
        self.failed = max(self.failed, 1)

    def fail_skips_except(self, declared: list[str]) -> None:
        for reason in [r for r in self.skips if not any(text in r for text in declared)]:
            self.skips.remove(reason)
            self.failed += 1
            self.errors.append(f"no 'may skip:' line of Tests/list allows this skip: {reason}")


def of_swift(report: Path, output: str, status: int, expected_count: int) -> Outcome:
    """The totals of the xUnit report count failed expectations, so this counts the test cases."""
    def lines(ending: str) -> list[str]:
        return re.findall(rf"^. Test (?!run with |case ).* {ending}.*", output, re.MULTILINE)

    try:
        cases: list[ElementTree.Element] = list(ElementTree.parse(report).iter("testcase"))
    except (OSError, ElementTree.ParseError):
        crash: str = f"the tests ended with status {status} before their report was complete"
        return Outcome(len(lines("passed after ")), len(lines("failed after ")) + 1, [], [crash])
    # The report has a test that cancelled itself as passed.
    outcome = Outcome(skips=lines("was cancelled after "))
    for case in cases:
        if case.find("failure") is not None or case.find("error") is not None:
            outcome.failed += 1
        elif case.find("skipped") is not None:
            outcome.skips.append(case.findtext("skipped") or f"{case.get('name')} is disabled")
    outcome.passed = max(0, len(cases) - outcome.failed - len(outcome.skips))
    if not cases or len(cases) != expected_count:
        outcome.fail(f"{len(cases)} tests ran, and the line selects {expected_count}")
    if status != 0 and not outcome.failed:
        outcome.fail(f"the tests ended with status {status}")
    return outcome


def of_program(output: str, status: int, needs_verdict: bool) -> Outcome:
    """A program is one test. A script's last line is its verdict (Tests/Clients/verdict.sh)."""
    last_line: str = output.rstrip().rpartition("\n")[2]
    if status not in (0, SKIPPED):
        return Outcome(failed=1)
    if reasons := re.findall(r"^[\w-]+: SKIPPED: (.*)", output, re.MULTILINE):
        return Outcome(skips=reasons)
    if status == SKIPPED or re.search(r"^[\w-]+: SKIPPED$", output, re.MULTILINE):
        return Outcome(skips=[last_line])
    if needs_verdict and not re.search(r"^[\w-]+: PASS$", output, re.MULTILINE):
        return Outcome(failed=1, errors=["the script ended without printing 'NAME: PASS'"])
    return Outcome(passed=1)
