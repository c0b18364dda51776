# SPDX-License-Identifier: Apache-2.0
"""Hosts and containers for the benchmarks beside this file."""

import contextlib
import os
import signal
import subprocess

from testbed import WEFTD, Failure, eventually, scratch

CONFIGURATION = """\
[underlay]
interface = "eth0"
[api]
socket = "{folder}/weft.sock"
[store]
path = "{folder}/weft.db"
[attachments]
on_stop = "keep"
[mesh]
name = "02:00:00:00:00:0{number}"
peers = ["192.0.2.{other}"]
"""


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


class Host(Namespace):
    """One of two with weftd."""

    def __init__(self, stack: contextlib.ExitStack, number: int) -> None:
        super().__init__(stack)
        self.folder = scratch(stack)
        text = CONFIGURATION.format(folder=self.folder, number=number, other=3 - number)
        (self.folder / "weft.toml").write_text(text)

    def start(self) -> None:
        self.daemon = self.spawn(self.words(f"{WEFTD} --config {self.folder}/weft.toml"))

    def stop(self, number: signal.Signals) -> None:
        self.daemon.send_signal(number)
        self.daemon.wait()

    def weft(self, line: str) -> str:
        return self.run(f"{WEFTD.parent}/weft {line} --socket {self.folder}/weft.sock")


def bridge(host: Namespace, number: int, containers: dict[int, Namespace]) -> None:
    """Joins containers with those of the other host by the kernel's bridge and VXLAN."""
    host.run("ip link add br0 up type bridge")
    host.run("sysctl -e net.bridge.bridge-nf-call-iptables=0")
    tunnel = f"vxlan id 42 dstport 4789 remote 192.0.2.{3 - number} dev eth0"
    host.run(f"ip link add vx0 up master br0 type {tunnel}")
    for one, container in containers.items():
        peer = f"peer name eth0 mtu 1450 netns {container.pid}"
        host.run(f"ip link add p{one} mtu 1450 up master br0 type veth {peer}")
        container.run(f"ip address add 10.32.0.{one}/24 dev eth0")
        container.run("ip link set eth0 up")
