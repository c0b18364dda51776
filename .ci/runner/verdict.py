# SPDX-License-Identifier: Apache-2.0
"""The line that ends a run of the soak, and says what has passed on which commit."""

import os
import subprocess
from collections import Counter
from pathlib import Path

from . import records
from .catalogue import Entry
from .scheduler import Queue

# The variables that decide which programs are tested, and how.
SETTINGS: tuple[str, ...] = (
    "WEFT_SEED", "WEFT_BUILD", "WEFT_SOAK", "WEFT_DATAPATH", "WEFT_BIN_DIR", "WEFT_PREBUILT"
)
UNKNOWN_COMMIT: str = "an unknown commit"


def git(*arguments: str) -> str:
    # Root runs the tests in a user's checkout, and leaves its index alone.
    command: list[str] = ["git", "-c", f"safe.directory={Path.cwd()}", "--no-optional-locks"]
    return subprocess.check_output([*command, *arguments], stderr=subprocess.DEVNULL, text=True)


def current_commit() -> str:
    """Untracked files make the tree dirty too, because the build compiles them."""
    # A source archive may be unpacked inside another repository.
    if not Path(".git").exists():
        return UNKNOWN_COMMIT
    try:
        changes: str = git("status", "--porcelain", "--untracked-files=normal")
        return git("rev-parse", "HEAD")[:8] + ("-dirty" if changes else "")
    except (OSError, subprocess.CalledProcessError):
        return UNKNOWN_COMMIT


def word_for(queue: Queue) -> str:
    if queue.interrupt:
        return "INTERRUPTED"
    if any(outcome.failed for outcome in queue.outcomes.values()):
        return "FAILED"
    return "INCOMPLETE" if "skipped" in queue.results.values() else "PASSED"


def line(title: str, lines: list[Entry], reused: list[Entry], queue: Queue, minutes: int) -> str:
    commits: str = " and then ".join(dict.fromkeys([queue.commit, current_commit()]))
    results: Counter[str] = Counter(queue.results.values())
    facts: list[str] = [f"{results['passed'] + len(reused)} of {len(lines)} lines passed"]
    if reused:
        origins: set[str] = {records.load(e).get("commit") or UNKNOWN_COMMIT for e in reused}
        facts[0] += f" ({len(reused)} reused from {', '.join(sorted(origins))})"
    others: dict[str, int] = {
        "failed": results["failed"],
        "lacked a peer": results["skipped"],
        "did not finish": len(lines) - len(reused) - results.total(),
    }
    facts += [f"{count} {text}" for text, count in others.items() if count]
    settings: str = " ".join(f"{n}={os.environ[n]}" for n in SETTINGS if os.environ.get(n))
    return (
        f"== {title}: {word_for(queue)} on {commits}: {', '.join(facts)}; {minutes} min; {settings}"
    )
