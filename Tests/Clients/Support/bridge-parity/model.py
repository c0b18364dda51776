# SPDX-License-Identifier: Apache-2.0
"""What a seed draws, and its form in a Compose file."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any, Literal

Json = dict[str, Any]
Client = Literal["glibc", "musl", "busybox"]
# How a container is made. Only "compose" and "clone" are in a Compose file. "direct" bypasses the
# proxy. A "late" container runs on a bridge of its host before it is connected.
Origin = Literal["compose", "clone", "direct", "late", "late direct"]

# The host's name server, a second one and a container's own give different external addresses.
SECOND_NAME_SERVER = "192.0.2.53"
EXTERNAL_ADDRESS, OWN_SERVER_ANSWER, HOSTS_ENTRY = (f"198.51.100.{last}" for last in (80, 82, 83))
EXTERNAL_NAME, SEARCH_DOMAIN, SEARCHED_NAME = "www.example.com", "corp.example", "wiki"
# Every host has one of this name.
LOCAL_BRIDGE = "front"


def without_empty(values: Json) -> Json:
    return {key: value for key, value in values.items() if value}


@dataclass
class Network:
    name: str
    # Its key in Compose files.
    key: str
    # None for a network that exists before the projects.
    project: str | None
    is_internal: bool = False
    subnet: str = ""
    ip_range: str = ""

    def definition(self, driver: str) -> Json:
        if self.project is None:
            return {"name": self.name, "external": True}
        pool = without_empty({"subnet": self.subnet, "ip_range": self.ip_range})
        return without_empty({"driver": driver, "internal": self.is_internal,
                              "ipam": pool and {"config": [pool]}})


@dataclass
class Endpoint:
    network: Network
    aliases: list[str] = field(default_factory=list)
    # Further keys of the Compose file, such as `priority`.
    options: Json = field(default_factory=dict)


@dataclass
class Service:
    project: str
    name: str
    client: Client
    # The host of each replica when the projects are split.
    hosts: list[str]
    origin: Origin = "compose"
    endpoints: list[Endpoint] = field(default_factory=list)
    # The service whose network namespace it uses.
    owner: Service | None = None
    # By alias.
    links: dict[str, Service] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    # Further keys of the Compose file, such as `hostname`.
    options: Json = field(default_factory=dict)

    @property
    def key(self) -> str:
        return f"{self.project}/{self.name}"

    @property
    def replicas(self) -> list[str]:
        return [f"{self.key}#{number + 1}" for number in range(len(self.hosts))]

    @property
    def networked(self) -> Service:
        return self.owner or self

    @property
    def networks(self) -> list[str]:
        return [endpoint.network.name for endpoint in self.networked.endpoints]

    @property
    def is_in_file(self) -> bool:
        return self.origin in ("compose", "clone")

    @property
    def is_proxied(self) -> bool:
        return self.origin not in ("direct", "late direct")

    @property
    def is_internal(self) -> bool:
        return not self.origin.startswith("late") and all(
            endpoint.network.is_internal for endpoint in self.networked.endpoints)

    @property
    def command(self) -> list[str]:
        if self.owner:
            return ["musl", "wait"]
        server = ["127.0.0.1", OWN_SERVER_ANSWER] if self.has_name_server else []
        return ["musl", "serve", *server]

    @property
    def has_name_server(self) -> bool:
        return bool(self.options.get("dns") == ["127.0.0.1"])

    def names_in(self, network: str) -> set[str]:
        """The names that labels match."""
        own = [self.name, self.options.get("hostname", self.name)]
        return {name for endpoint in self.endpoints if endpoint.network.name == network
                for name in [*own, *endpoint.aliases]}

    def definition(self) -> Json:
        return self.options | without_empty({
            "networks": {one.network.key: without_empty({"aliases": one.aliases}) | one.options
                         for one in self.endpoints},
            "network_mode": self.owner and f"service:{self.owner.name}",
            "links": [f"{target.name}:{alias}" for alias, target in self.links.items()],
            "scale": len(self.hosts) > 1 and len(self.hosts),
            "labels": self.labels,
            "image": "box", "command": self.command, "stop_signal": "SIGKILL"})


@dataclass
class Site:
    """Two projects, and the containers and networks beside them."""

    seed: int
    projects: list[str]
    networks: list[Network]
    services: list[Service]
    asks_in_upper_case: bool = False

    def service_of(self, container: str) -> Service:
        return next(one for one in self.services if one.key == container.partition("#")[0])

    def compose_file(self, project: str, driver: str) -> str:
        services = [one for one in self.services if one.project == project and one.is_in_file]
        used = {name for one in services for name in one.networks}
        return "".join([
            "services:\n", *(f"  {one.name}: {json.dumps(one.definition())}\n" for one in services),
            "networks:\n", *(f"  {one.key}: {json.dumps(one.definition(driver))}\n"
                             for one in self.networks if one.name in used)])

    def __str__(self) -> str:
        lines = [f"# {name}.yaml\n{self.compose_file(name, 'weft')}" for name in self.projects]
        for one in self.services:
            details = "" if one.is_in_file else f", {json.dumps(one.definition())}"
            lines.append(f"# {one.key}: {one.origin}, {one.client}, split over"
                         f" {' and '.join(one.hosts)}{details}\n")
        return "".join(lines)
