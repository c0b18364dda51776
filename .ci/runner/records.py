# SPDX-License-Identifier: Apache-2.0
"""Remembers which lines of the list have passed, with which inputs, and how long they took."""

import functools
import hashlib
import json
import os
import re
from pathlib import Path

from .catalogue import Entry, scripts

FOLDER = Path(".build/results")
# The seed of CI and of the soak. Any other seed is a search.
FIXED_SEED: str = "1"
PRODUCT: tuple[str, ...] = (
    ".swift-version", "Package.swift", "Sources", "Benchmarks/Sources", "Benchmarks/scenarios",
    "bpf", "charts", "configs", "dpdk", "packaging",
)
# Pages, and what builds and tests write into the tree.
NO_INPUT = re.compile(r".*\.(md|pyc|so)|commit\.h")


def files_in(path: Path) -> list[Path]:
    found: list[Path] = [path, *sorted(path.rglob("*"))]
    return [file for file in found if file.is_file() and not NO_INPUT.fullmatch(file.name)]


@functools.cache
def digest(path: Path) -> bytes:
    return hashlib.sha256(b"".join(bytes(f) + f.read_bytes() for f in files_in(path))).digest()


@functools.cache
def words_in(path: Path) -> set[str]:
    text: str = "\n".join(file.read_text(errors="replace") for file in files_in(path))
    return set(re.findall(r"[\w-]+", re.sub(r"(?m)^\s*(#|//).*", "", text)))


@functools.cache
def shared_files() -> list[Path]:
    """The libraries and fixtures that tests name, without the tests themselves."""
    patterns: list[str] = ["*Support", "*/Support/*", "Clients/*.sh"]
    patterns += ["Fixtures/*", "Fuzz/*", "VirtualMachine/*"]
    found: set[Path] = {path for pattern in patterns for path in Path("Tests").glob(pattern)}
    return sorted(found - set(scripts()))


def inputs_of(entry: Entry) -> list[Path]:
    """The test's own files, and the shared files that those name, directly or indirectly."""
    inputs: list[Path] = [] if entry.is_swift else [entry.script]
    names: set[str] = set(entry.included) if entry.is_swift else set()
    for target in entry.targets:
        for file in sorted(Path("Tests").glob(f"**/{target}/**/*.*")):
            if not names or not file.stem.endswith("Tests") or names & words_in(file):
                inputs.append(file)
    for path in inputs:
        inputs += [f for f in shared_files() if f.stem in words_in(path) and f not in inputs]
    return inputs


@functools.cache
def fingerprint(entry: Entry) -> str:
    """Cached, so that an edit during the run does not count as tested."""
    names: list[str] = ["WEFT_SEED", "WEFT_BUILD", "WEFT_SOAK", "WEFT_DATAPATH", "WEFT_BIN_DIR"]
    settings: bytes = repr([os.environ.get(name) for name in names]).encode()
    paths: list[Path] = [*map(Path, PRODUCT), *inputs_of(entry)]
    return hashlib.sha256(settings + b"".join(map(digest, paths))).hexdigest()


def file_of(entry: Entry) -> Path:
    key: str = f"{entry.tier} {entry.name}{os.environ.get('WEFT_SOAK', '')}"
    # A search must not replace the results that a release needs.
    if os.environ["WEFT_SEED"] != FIXED_SEED:
        key += " search"
    return FOLDER / hashlib.sha256(key.encode()).hexdigest()[:16]


def load(entry: Entry) -> dict:
    try:
        return json.loads(file_of(entry).read_text())
    except (OSError, ValueError):
        return {}


def save(entry: Entry, result: str, seconds: int, commit: str) -> None:
    FOLDER.mkdir(parents=True, exist_ok=True)
    record: dict = {"inputs": fingerprint(entry), "result": result, "seconds": seconds}
    file_of(entry).write_text(json.dumps({"test": entry.name, "commit": commit, **record}))


def state(entry: Entry) -> str:
    """One of pending, outdated, failed, passed, and skipped if a peer was absent."""
    inputs: str = fingerprint(entry)
    if not (record := load(entry)):
        return "pending"
    return record["result"] if record["inputs"] == inputs else "outdated"
