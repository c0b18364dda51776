# SPDX-License-Identifier: Apache-2.0
"""A machine of hosts.sh: its commands and Docker's API."""

import http.client
import json
import os
import socket
import subprocess
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from model import LOCAL_BRIDGE, Json

PROXY_SOCKET, DOCKER_SOCKET = "/run/weft-docker.sock", "/run/docker.sock"
COMPOSE = os.environ.get("WEFT_COMPOSE", "docker-compose")
TIMEOUT = 120

Item = TypeVar("Item")
Result = TypeVar("Result")


class Failure(Exception):
    pass


def in_parallel(function: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(function, items))


class Machine:
    def __init__(self, name: str, pid: str) -> None:
        self.name, self.pid = name, pid
        self.root = f"/proc/{pid}/root"
        self.has_weft = name not in ("bridge", "switch")

    def socket(self, is_proxied: bool) -> str:
        return PROXY_SOCKET if is_proxied and self.has_weft else DOCKER_SOCKET

    def attempt(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Docker's clients use the proxy, where there is one."""
        environment = {"HOME": "/run", "DOCKER_CONFIG": "/run/.docker"}
        if command[0] != "weft":
            environment["DOCKER_HOST"] = f"unix://{self.socket(is_proxied=True)}"
        return subprocess.run(
            ["nsenter", "-t", self.pid, "-n", "-m", "-p", "-u", "-i", *command],
            capture_output=True, text=True, timeout=TIMEOUT, env=os.environ | environment)

    def run(self, *command: str) -> str:
        result = self.attempt(*command)
        if result.returncode != 0:
            raise Failure(f"on {self.name}: {' '.join(command)}\n{result.stdout}{result.stderr}")
        return result.stdout

    def docker(self, method: str, path: str, body: Json | None = None,
               is_proxied: bool = False) -> Any:
        """Calls the API, which costs far less than starting `docker`."""
        connection = http.client.HTTPConnection("docker")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(TIMEOUT)
            connection.sock.connect(self.root + self.socket(is_proxied))
            connection.request(method, path, body and json.dumps(body) or None,
                               {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 400:
            raise Failure(f"on {self.name}: {method} {path}: {text}")
        return json.loads(text) if text else None

    def remove_containers_and_networks(self) -> None:
        # One at a time: older Dockers can miscount a network's endpoints, and then refuse to remove
        # the network (moby/moby#42119).
        for container in self.docker("GET", "/containers/json?all=1"):
            self.docker("DELETE", f"/containers/{container['Id']}?force=1")
        for network in self.docker("GET", "/networks"):
            if network["Name"] not in ("bridge", "host", "none", LOCAL_BRIDGE, "docker_gwbridge"):
                self.docker("DELETE", f"/networks/{network['Id']}")
