# SPDX-License-Identifier: Apache-2.0
"""What the benchmarks of whole daemons share: lone hosts, their API, and verdicts."""

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import sqlite3
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parent.parent
WEFTD = ROOT / os.environ.get("WEFT_BIN_DIR", ".build/release") / "weftd"
NOT_MEASURED = 77
PATIENCE = struct.pack("ll", 60, 0)  # a timeval

CONFIGURATION = """\
datapath = "engine"
[underlay]
interface = "eth0"
[api]
socket = "{folder}/weft.sock"
[store]
path = "{folder}/weft.db"
[mesh]
name = "02:00:00:00:00:0a"
[ipam]
host_count = {host_count}
[dns]
addresses = ["127.0.0.1"]
resolv_conf = "{folder}/resolv.conf"
"""

# Both ends of the wire are inside of the namespace, which ends with its program.
NETWORK = """\
ip link set lo up
ip link add eth0 up type veth peer name wire
ip link set wire up
ip address add 192.0.2.1/24 dev eth0
exec "$@"
"""


class Failure(Exception):
    """The benchmark could not be run."""


class Answer(NamedTuple):
    status: int
    text: str


class Caller:
    """A client of the API; http.client would take longer than much of what is measured."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.stream: socket.socket | None = None

    def send(self, request: str) -> None:
        """Sends one like "GET /ip", by the connection of the last one if weftd kept that."""
        if self.stream is None:
            self.stream = socket.socket(socket.AF_UNIX)
            # With Python's own timeout, connect() would fail at a full queue and not wait.
            for option in (socket.SO_SNDTIMEO, socket.SO_RCVTIMEO):
                self.stream.setsockopt(socket.SOL_SOCKET, option, PATIENCE)
            self.stream.connect(self.path)
        self.stream.sendall(f"{request} HTTP/1.1\r\nHost: weft\r\n\r\n".encode())

    def receive(self) -> Answer:
        received = b""
        while self.stream and (more := self.stream.recv(65536)):
            received += more
            head, end, body = received.partition(b"\r\n\r\n")
            _, has_length, rest = head.lower().partition(b"content-length:")
            if end and (not has_length or len(body) >= int(rest.split()[0])):
                if b"connection: close" in head.lower():
                    self.close()
                return Answer(int(head[9:12]), body.decode())
        raise Failure("weftd closed a connection without an answer")

    def ask(self, request: str) -> Answer:
        self.send(request)
        return self.receive()

    def close(self) -> None:
        if self.stream:
            self.stream.close()
        self.stream = None


class Server:
    """A program in a network namespace of its own, from which nothing leads out."""

    def __init__(
        self, stack: contextlib.ExitStack, folder: pathlib.Path, command: list[str], ready: str
    ) -> None:
        self.stack, self.folder, self.command, self.ready = stack, folder, command, ready
        self.start()

    def start(self) -> None:
        """Starts it and waits until it has written `ready`; it ends with the stack."""
        log = self.folder / "log"
        with log.open("w") as output:
            self.process = subprocess.Popen(
                ["unshare", "--net", "sh", "-ec", NETWORK, "sh", *self.command],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )
        self.stack.callback(self.process.wait)
        self.stack.callback(self.process.kill)
        eventually(lambda: self.ready in log.read_text() or self.process.poll() is not None)
        if self.ready not in log.read_text() or self.process.poll() is not None:
            raise Failure(f"{self.command[0]} does not start: {log.read_text()[-2000:]}")
        self.proc = pathlib.Path(f"/proc/{self.process.pid}")


class Weftd(Server):
    """A host that is alone in its mesh; if it expects more hosts it gives out no addresses."""

    def __init__(self, stack: contextlib.ExitStack, host_count: int = 1) -> None:
        folder = scratch(stack)
        file = folder / "weft.toml"
        file.write_text(CONFIGURATION.format(folder=folder, host_count=host_count))
        (folder / "resolv.conf").write_text("nameserver 192.0.2.53\n")
        super().__init__(stack, folder, [str(WEFTD), "--config", str(file)], "API ready")
        self.socket = str(folder / "weft.sock")

    def restart_with(self, insert: str, rows: Iterable[Sequence[object]]) -> None:
        """Puts rows into its store: a request for each of 100,000 would take a minute."""
        self.process.terminate()
        self.process.wait(30)
        with contextlib.closing(sqlite3.connect(self.folder / "weft.db")) as store, store:
            store.executemany(insert, rows)
        self.start()

    def ask(self, request: str) -> Answer:
        with contextlib.closing(Caller(self.socket)) as caller:
            return caller.ask(request)

    def ask_all(self, requests: Sequence[str], width: int = 128) -> list[str]:
        """The answers to requests that must succeed; `width` of them are under way at a time."""
        answers = []
        with contextlib.ExitStack() as stack:
            callers = [Caller(self.socket) for _ in range(width)]
            for caller in callers:
                stack.callback(caller.close)
            for index in range(len(requests) + width):
                if index >= width:
                    answers.append(granted(callers[index % width].receive()))
                if index < len(requests):
                    callers[index % width].send(requests[index])
        return answers

    def metric(self, name: str) -> int:
        """The value of a metric, named with its labels."""
        for line in granted(self.ask("GET /metrics")).splitlines():
            if line.startswith(name + " "):
                return int(line.split()[1])
        raise Failure(f"there is no metric {name}")


def granted(answer: Answer) -> str:
    if answer.status >= 300:
        raise Failure(f"weftd answers {answer.status}: {answer.text}")
    return answer.text


def scratch(stack: contextlib.ExitStack) -> pathlib.Path:
    """A folder that ends with the stack; not below /tmp, which may be no disk."""
    parent = os.environ.get("TMPDIR", "/var/tmp")
    return pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory("", "weft-bench-", parent)))


def eventually(condition: Callable[[], bool]) -> bool:
    """Whether it comes true within 20 seconds."""
    limit = time.monotonic() + 20
    while not condition():
        if time.monotonic() > limit:
            return False
        time.sleep(0.05)
    return True


def spread(values: Sequence[float], digits: int = 0) -> str:
    """The median, the least and the most."""
    median, least, most = (f"{pick(values):,.{digits}f}" for pick in (statistics.median, min, max))
    return f"{median} ({least} to {most})"


def ratios(these: Sequence[float], those: Sequence[float]) -> list[float]:
    return [this / that for this, that in zip(these, those, strict=True)]


def show(title: str, text: str) -> None:
    print(f"{title:54}{text}", flush=True)


def verdict(title: str, text: str, is_met: bool) -> bool:
    show(title, f"{text}: {'met' if is_met else 'MISSED'}")
    return is_met


def at_most(limit: float, title: str, values: Sequence[float]) -> bool:
    is_met = statistics.median(values) <= limit
    return verdict(title, f"{spread(values, 2)}, at most {limit}", is_met)


def at_least(limit: float, title: str, values: Sequence[float]) -> bool:
    is_met = statistics.median(values) >= limit
    return verdict(title, f"{spread(values, 2)}, at least {limit}", is_met)


def obstacle(tools: Sequence[str]) -> str | None:
    """Why nothing can be measured here, or None."""
    if os.geteuid() != 0:
        return "it makes network namespaces; run it as root"
    if not WEFTD.exists():
        return f"there is no {WEFTD}; run make build, or set WEFT_BIN_DIR"
    for tool in tools:
        if shutil.which(tool) is None:
            return f"{tool} is missing; install the package {tool}"
    return None


def run(measure: Callable[[contextlib.ExitStack], list[bool]], tools: Sequence[str] = ()) -> int:
    """Measures, removes what was made for it, and returns the exit code."""
    if reason := obstacle(tools):
        print(f"*** not measured: {reason} ***", file=sys.stderr)
        return NOT_MEASURED
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    print(f"on {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}; median (least to most)")
    try:
        with contextlib.ExitStack() as stack:
            verdicts = measure(stack)
    except (Failure, OSError, sqlite3.Error, subprocess.TimeoutExpired) as failure:
        print(f"{sys.argv[0]}: {failure}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    print(f"{sum(verdicts)} of {len(verdicts)} goals are met")
    return int(not all(verdicts))
