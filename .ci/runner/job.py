# SPDX-License-Identifier: Apache-2.0
"""The process that runs one line of the list, or one step that lines need."""

import functools
import os
import re
import subprocess
import time
from pathlib import Path

from . import outcome, watchdog
from .catalogue import GATE, Entry, ListError

# Where the steps leave what they provide. The caller's own variables take precedence.
PROVIDED: dict[str, dict[str, str]] = {
    "tools": {
        "WEFT_TOOLS_PATH": ".build/conda/bin:.build/docker/usr/bin:.build/docker/usr/sbin",
        "WEFT_CNI_PLUGINS": ".build/conda/lib/cni",
        "WEFT_TRAEFIK": ".build/conda/bin/traefik",
        "WEFT_GLIBC": ".build/conda/x86_64-conda-linux-gnu/sysroot/lib64",
    },
    "release": {
        "WEFT_EARLIER_WEFTD": ".build-released/last/weftd",
        "WEFT_RELEASED": ".build-released/last/weft.deb",
    },
    "release:443500ab": {"WEFT_OLDEST_KEYS": ".build-released/443500ab/bin"},
    "release:c5c16a0e": {"WEFT_OLDEST_MESH": ".build-released/c5c16a0e/bin"},
}


def build_folder() -> str:
    return ".build/release" if os.environ["WEFT_BUILD"] == "release" else ".build-quick/release"


def bundle(sanitizer: str | None) -> list[str]:
    """Runs built tests. Only one `swift test` could run at a time, and takes seconds to start."""
    folder = Path(f".build-{sanitizer}/debug" if sanitizer else build_folder())
    return [str(folder / "weftPackageTests.xctest"), "--testing-library", "swift-testing"]


def base_environment() -> dict[str, str]:
    return {
        # Swift's crash reporter can hang after a crash.
        "SWIFT_BACKTRACE": "enable=no",
        # The address sanitizer takes what XCTest allocates at its start for leaks.
        "ASAN_OPTIONS": "detect_leaks=0",
        "PYTHONHASHSEED": "0",
        "WEFT_BIN_DIR": os.path.abspath(build_folder()),
        "WEFT_DEBIAN_ROOT": os.path.abspath(".build/debian"),
        **os.environ,
    }


@functools.cache
def built_tests(sanitizer: str | None) -> list[str]:
    command: list[str] = [*bundle(sanitizer), "--list-tests"]
    listing = subprocess.run(command, env=base_environment(), capture_output=True, text=True)
    if listing.returncode != 0:
        raise ListError(f"{command[0]} cannot list its tests: {listing.stderr}")
    return re.findall(r"^\w+Tests\..*", listing.stdout, re.MULTILINE)


class Job:
    """Runs under .ci/confine, which passes signals on and ends only after all of the job has."""

    def __init__(self, entry: Entry, logs: Path, time_scale: float) -> None:
        self.entry: Entry = entry
        self.logs: Path = logs / re.sub(r"\W+", "-", f"{entry.line} {entry.name}")[:60]
        self.logs.mkdir(parents=True)
        self.started: float = time.monotonic()
        # Why the job was stopped, and where it stood then.
        self.stop_report: list[str] = []
        with open(self.logs / "output", "ab") as output:
            self.process = subprocess.Popen(
                [".ci/confine", "env", *self.command()], env=self.environment(),
                process_group=0, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )
        self.watchdog = watchdog.Watchdog(entry, self.process.pid, self.logs / "output", time_scale)

    def command(self) -> list[str]:
        entry: Entry = self.entry
        if not entry.is_swift:
            return [str(entry.script) if entry.script.exists() else entry.program, *entry.arguments]
        return [
            "NO_COLOR=1", *bundle(entry.sanitizer), "--xunit-output", str(self.logs / "report.xml"),
            "--filter", entry.pattern(entry.included),
            *(["--skip", entry.pattern(entry.excluded)] if entry.excluded else []),
            *(word for word in entry.arguments if word.startswith("--")),
        ]

    def environment(self) -> dict[str, str]:
        variables: dict[str, str] = base_environment()
        for need in self.entry.needs:
            for name, paths in PROVIDED.get(need, {}).items():
                variables.setdefault(name, ":".join(map(os.path.abspath, paths.split(":"))))
        variables |= {"SWIFT_DETERMINISTIC_HASHING": "1", "WEFT_LOGS": str(self.logs.resolve())}
        # In the soak, each daemon orders its hash tables differently, as in production.
        if self.entry.tier not in GATE and not self.entry.is_swift:
            del variables["SWIFT_DETERMINISTIC_HASHING"]
        # At full counts, packages are compiled from source instead of being linked from this build.
        if variables.get("WEFT_SOAK") and self.entry.script.name in ("package", "release"):
            del variables["WEFT_BIN_DIR"]
        return variables | self.entry.variables

    @property
    def seconds(self) -> int:
        return max(1, round(time.monotonic() - self.started))

    @property
    def output(self) -> str:
        return (self.logs / "output").read_text(errors="replace")

    def stop(self, number: int, reason: str) -> None:
        if not self.stop_report:
            self.stop_report = [reason, *watchdog.describe(self.process.pid, self.output)]
            self.process.send_signal(number)

    def hang(self) -> str | None:
        """Says why the job counts as hung, if it does. The list has no costs for steps."""
        if self.entry.tier == "step" or not (verdict := self.watchdog.verdict(self.seconds)):
            return None
        return f"stopped after {self.seconds} s: {verdict}; its cost is {self.entry.seconds} s"

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def judge(self) -> outcome.Outcome:
        entry, status = self.entry, self.process.returncode
        if entry.is_swift:
            count: int = sum(map(entry.selects, built_tests(entry.sanitizer)))
            result = outcome.of_swift(self.logs / "report.xml", self.output, status, count)
        else:
            result = outcome.of_program(self.output, status, needs_verdict=entry.script.exists())
        result.fail_skips_except(entry.declared_skips + entry.absent_peers)
        if self.stop_report:
            result.fail(self.stop_report[0])
        return result
