# SPDX-License-Identifier: Apache-2.0
"""Reads the process tree from /proc."""

import contextlib
import os
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path


@dataclass
class Process:
    id: int
    parent: int
    state: str
    # Includes the children that the process has reaped.
    cpu_seconds: float

    def read(self, name: str) -> str:
        try:
            return Path(f"/proc/{self.id}/{name}").read_text(errors="replace")
        except OSError:
            return ""

    def __str__(self) -> str:
        """The ID, the state, the kernel function in which the process waits, and its command."""
        words: list[str] = (self.read("cmdline").replace("\0", " ") or self.read("comm")).split()
        return " ".join([str(self.id), self.state, f"[{self.read('wchan') or 0}]", *words])


def by_parent() -> dict[int, list[Process]]:
    children: dict[int, list[Process]] = defaultdict(list)
    for number in sorted(int(name) for name in os.listdir("/proc") if name.isdigit()):
        with contextlib.suppress(OSError):
            # The fields from the third on; see proc(5). The second, a name, can hold any byte.
            fields = Path(f"/proc/{number}/stat").read_bytes().rpartition(b")")[2].split()
            seconds: float = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
            process = Process(number, int(fields[1]), fields[0].decode(), seconds)
            children[process.parent].append(process)
    return children


def descendants(root: int) -> list[tuple[int, Process]]:
    """Each process below `root` with its depth, parents first."""
    children: dict[int, list[Process]] = by_parent()

    def below(parent: int, depth: int) -> Iterator[tuple[int, Process]]:
        for child in children.pop(parent, []):
            yield depth, child
            yield from below(child.id, depth + 1)

    return list(below(root, 0))
