# SPDX-License-Identifier: Apache-2.0
"""Hosts and containers for the benchmarks beside this file."""

import contextlib
import os
import subprocess

from testbed import Failure, eventually


class Namespace:
    """A network that lives as long as a process in it."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.pid = self.spawn(["unshare", "--net", "sleep", "3600"]).pid
        own = os.readlink("/proc/self/ns/net")
        if not eventually(lambda: os.readlink(f"/proc/{self.pid}/ns/net") != own):
            raise Failure("no network namespace can be made")

    def spawn(self, words: list[str]) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def words(self, line: str) -> list[str]:
        return ["nsenter", "--net", "--target", str(self.pid), *line.split()]

    def run(self, line: str, *more: str) -> str:
        words = [*self.words(line), *more]
        done = subprocess.run(words, capture_output=True, text=True, timeout=90)
        if done.returncode != 0:
            raise Failure(f"{line}: {(done.stdout + done.stderr)[-500:]}")
        return done.stdout

    def connect(self, other: "Namespace") -> None:
        """Makes a wire, eth0, with 192.0.2.1 here and 192.0.2.2 there."""
        self.run(f"ip link add eth0 type veth peer name eth0 netns {other.pid}")
        for number, host in enumerate((self, other), 1):
            host.run(f"ip address add 192.0.2.{number}/24 dev eth0")
            host.run("ip link set eth0 up")
