# SPDX-License-Identifier: Apache-2.0
"""Starts a site on one machine or two, and finds out what Docker has made."""

import os
import time
from dataclasses import dataclass
from typing import NamedTuple

from machine import COMPOSE, Failure, Machine, in_parallel
from model import LOCAL_BRIDGE, Json, Service, Site


class Place(NamedTuple):
    """An address in terms that all deployments share, or without a network, any other text."""

    owner: str
    network: str = ""

    def __str__(self) -> str:
        return f"{self.owner} in {self.network}" if self.network else self.owner


@dataclass
class Container:
    key: str
    service: Service
    machine: Machine
    details: Json

    @property
    def name(self) -> str:
        return str(self.details["Name"]).removeprefix("/")

    @property
    def endpoints(self) -> Json:
        return dict(self.details["NetworkSettings"]["Networks"])

    def namespace(self, kind: str) -> str:
        return f"{self.machine.root}/proc/{self.details['State']['Pid']}/ns/{kind}"


class Deployment:
    def __init__(self, site: Site, title: str, machines: list[Machine], switch: Machine,
                 folder: str) -> None:
        self.site, self.title, self.machines, self.folder = site, title, machines, folder
        self.switch = switch
        self.driver = "weft" if machines[0].has_weft else "bridge"
        self.started = 0.0
        self.containers: dict[str, Container] = {}
        # The owner is a container, or a service for the address of its label `weft.service`.
        self.addresses: dict[Place, str] = {}
        # By the name of a network namespace.
        self.servers: dict[str, str] = {}

    def replicas_on(self, machine: Machine, service: Service) -> list[str]:
        return [key for key, host in zip(service.replicas, service.hosts)
                if len(self.machines) == 1 or host == machine.name]

    def are_together(self, first: str, second: str) -> bool:
        return self.containers[first].machine is self.containers[second].machine

    def start(self) -> None:
        in_parallel(self.start_on, self.machines)
        self.started = time.monotonic()
        self.inspect()

    def start_on(self, machine: Machine) -> None:
        services = [one for one in self.site.services if self.replicas_on(machine, one)]
        for network in self.site.networks:
            if network.project is None:
                machine.docker("POST", "/networks/create",
                               {"Name": network.name, "Driver": self.driver}, is_proxied=True)
        for project in self.site.projects:
            if chosen := [one for one in services if one.project == project and one.is_in_file]:
                self.start_project(machine, project, chosen)
        for service in services:
            if service.origin == "clone":
                self.replace_with_clone(machine, self.find(machine, service)[0])
            elif not service.is_in_file:
                self.start_container(machine, service)

    def start_project(self, machine: Machine, project: str, services: list[Service]) -> None:
        path = f"{self.folder}/{machine.name}-{project}.yaml"
        with open(path, "w") as file:
            file.write(self.site.compose_file(project, self.driver))
        scales = [f"--scale={one.name}={len(self.replicas_on(machine, one))}"
                  for one in services if len(one.hosts) > 1]
        machine.run(COMPOSE, "-p", project, "-f", path, "up", "-d", "--no-deps", *scales,
                    *(one.name for one in services))

    def start_container(self, machine: Machine, service: Service) -> None:
        network, settings = service.networks[0], {"Aliases": service.endpoints[0].aliases}
        is_late = service.origin != "direct"
        machine.docker("POST", f"/containers/create?name={service.name}", {
            "Image": "box", "Cmd": service.command, "StopSignal": "SIGKILL",
            "HostConfig": {"NetworkMode": LOCAL_BRIDGE if is_late else network},
            "NetworkingConfig": {"EndpointsConfig": {} if is_late else {network: settings}},
        }, service.is_proxied)
        machine.docker("POST", f"/containers/{service.name}/start", None, service.is_proxied)
        if is_late:
            machine.docker("POST", f"/networks/{network}/connect",
                           {"Container": service.name, "EndpointConfig": settings},
                           service.is_proxied)

    def replace_with_clone(self, machine: Machine, identifier: str) -> None:
        """Does what image updaters such as Watchtower do."""
        old = machine.docker("GET", f"/containers/{identifier}/json", is_proxied=True)
        name, endpoints = old["Name"][1:], old["NetworkSettings"]["Networks"]
        mode = old["HostConfig"]["NetworkMode"]
        first = next(key for key, one in endpoints.items() if mode in (key, one["NetworkID"]))
        machine.docker("DELETE", f"/containers/{identifier}?force=1", is_proxied=True)
        machine.docker("POST", f"/containers/create?name={name}", old["Config"] | {
            "HostConfig": old["HostConfig"],
            "NetworkingConfig": {"EndpointsConfig": {first: endpoints.pop(first)}},
        }, is_proxied=True)
        for network, settings in endpoints.items():
            machine.docker("POST", f"/networks/{network}/connect",
                           {"Container": name, "EndpointConfig": settings}, is_proxied=True)
        machine.docker("POST", f"/containers/{name}/start", is_proxied=True)

    def find(self, machine: Machine, service: Service) -> list[str]:
        """Returns the IDs of a service's running containers, in the order of their names."""
        if not service.is_in_file:
            return [service.name]
        labels = {"com.docker.compose.project": service.project,
                  "com.docker.compose.service": service.name}
        listed = sorted(machine.docker("GET", "/containers/json"), key=lambda one: one["Names"])
        return [one["Id"] for one in listed if labels.items() <= one["Labels"].items()]

    def inspect(self) -> None:
        self.servers = {os.readlink(f"/proc/{self.switch.pid}/ns/net"): "the Internet"}
        for machine in self.machines:
            for service in self.site.services:
                if keys := self.replicas_on(machine, service):
                    identifiers = self.find(machine, service)
                    if len(identifiers) != len(keys):
                        raise Failure(f"{machine.name} runs {len(identifiers)} containers of"
                                      f" {service.key} instead of {len(keys)}")
                    for key, identifier in zip(keys, identifiers):
                        details = machine.docker("GET", f"/containers/{identifier}/json")
                        self.add(Container(key, service, machine, details))

    def add(self, container: Container) -> None:
        self.containers[container.key] = container
        if container.service.owner is None:
            self.servers[os.readlink(container.namespace("net"))] = container.key
        for network, endpoint in container.endpoints.items():
            self.addresses[Place(container.key, network)] = endpoint["IPAddress"]

    def find_service_addresses(self) -> None:
        declared = [one for one in self.site.services if "weft.service" in one.labels]
        if not declared or self.driver != "weft":
            return
        rows = [line.split() for line in self.machines[0].run("weft", "service", "ls").splitlines()]
        listed = {row[0]: row[1] for row in rows if len(row) > 1}
        for service in declared:
            for network in service.networks:
                # All networks of the test are a /24.
                prefix = self.addresses[Place(service.replicas[0], network)].rpartition(".")[0]
                if address := listed.get(f"{service.name}@{prefix}.0/24"):
                    self.addresses[Place(service.key, network)] = address

    def place_of(self, address: str) -> Place:
        return next((place for place, one in self.addresses.items() if one == address),
                    Place(address))
