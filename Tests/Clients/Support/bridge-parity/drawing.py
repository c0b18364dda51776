# SPDX-License-Identifier: Apache-2.0
"""Draws projects from the networking part of the Compose specification."""

import itertools
import random

from model import (EXTERNAL_ADDRESS, EXTERNAL_NAME, HOSTS_ENTRY, SEARCH_DOMAIN, SECOND_NAME_SERVER,
                   Client, Endpoint, Network, Origin, Service, Site)

# Each feature with the probability that a network, endpoint, service or site has it.
FEATURES = {
    "shared": 0.85, "second-network": 0.6, "internal": 0.4, "subnet": 0.3, "outside-range": 0.4,
    "ip_range": 0.5, "ipv4_address": 0.6, "aliases": 0.35, "priority": 0.25, "gw_priority": 0.25,
    "interface_name": 0.1, "scale": 0.2, "hostname": 0.3, "domainname": 0.3, "container_name": 0.15,
    "links": 0.3, "extra_hosts": 0.25, "dns": 0.15, "loopback-dns": 0.1, "dns_search": 0.1,
    "network_mode": 0.3, "direct": 0.3, "late": 0.3, "clone": 0.3, "upper-case": 0.5,
    "weft.allow": 0.5, "weft.egress": 0.4, "weft.service": 0.3,
}
# Few, so that they collide between projects and with each other.
SERVICE_NAMES = ["web", "db", "api", "cache"]
ALIASES = ["db", "cache", "store", "api.internal", "Mail_1"]
HOST_NAMES = ["node", "db", "mail.example.org"]
CLIENTS: list[Client] = ["glibc", "musl", "busybox"]


class Drawing:
    """The services and networks of a seed are the same whichever features are left out."""

    def __init__(self, seed: int, suffix: str, omitted: set[str]) -> None:
        self.seed, self.suffix, self.omitted = seed, suffix, omitted
        self.site = Site(seed, [f"blog{suffix}", f"shop{suffix}"], [], [])
        self.clients = itertools.cycle(self.dice("clients").sample(CLIENTS, len(CLIENTS)))

    def dice(self, *subject: str) -> random.Random:
        return random.Random(" ".join([str(self.seed), *subject]).replace(self.suffix, ""))

    def has(self, feature: str, *subject: str) -> random.Random | None:
        """Returns a generator for the details, if the subject has the feature."""
        dice = self.dice(feature, *subject)
        return dice if dice.random() < FEATURES[feature] and feature not in self.omitted else None

    def draw(self) -> Site:
        shared = []
        if dice := self.has("shared"):
            # Docker orders networks by name: before, between or after those of the projects.
            name = dice.choice(["apps", "edge", "traefik"]) + self.suffix
            shared.append(Network(name, "shared", None))
        self.site.networks += shared
        for project in self.site.projects:
            self.draw_project(project, shared)
        used = {name for service in self.site.services for name in service.networks}
        self.site.networks = [one for one in self.site.networks if one.name in used]
        self.draw_other_containers()
        self.site.asks_in_upper_case = bool(self.has("upper-case"))
        return self.site

    def draw_project(self, project: str, shared: list[Network]) -> None:
        keys = ["default"]
        if dice := self.has("second-network", project):
            keys.append(dice.choice(["back", "private"]))
        networks = [self.draw_network(project, key) for key in keys]
        dice = self.dice(project)
        services: list[Service] = []
        for name in dice.sample(SERVICE_NAMES, dice.choice([2, 2, 3])):
            service = Service(project, name, next(self.clients), [dice.choice("ab")])
            if dice_for_scale := self.has("scale", service.key):
                service.hosts.append(dice_for_scale.choice("ab"))
            chosen = [one for one in networks + shared
                      if self.dice(service.key, one.key).random() < 0.65] or networks[:1]
            service.endpoints = [self.draw_endpoint(service, one) for one in chosen]
            self.draw_names(service, services)
            self.draw_resolver(service)
            services.append(service)
            self.site.services.append(service)

    def draw_network(self, project: str, key: str) -> Network:
        network = Network(f"{project}_{key}", key, project)
        network.is_internal = key != "default" and bool(self.has("internal", network.name))
        if self.has("subnet", network.name):
            # Neighbouring seeds differ, because a cluster releases a subnet only after a while.
            third = (5 * self.seed + len(self.site.networks)) % 250
            # The cluster chooses no subnet in the lower half of its range.
            second = 98 if self.has("outside-range", network.name) else 36
            prefix = f"10.{second + self.suffix.startswith('l')}.{third}"
            network.subnet = f"{prefix}.0/24"
            if self.has("ip_range", network.name):
                network.ip_range = f"{prefix}.64/26"
        self.site.networks.append(network)
        return network

    def draw_endpoint(self, service: Service, network: Network) -> Endpoint:
        endpoint, subject = Endpoint(network), (service.key, network.key)
        if dice := self.has("aliases", *subject):
            endpoint.aliases = dice.sample(ALIASES, dice.choice([1, 2]))
        for key in ("priority", "gw_priority"):
            if dice := self.has(key, *subject):
                endpoint.options[key] = dice.choice([1, 10, 100])
        if self.has("interface_name", *subject):
            endpoint.options["interface_name"] = f"lan-{network.key}"
        if network.subnet and len(service.hosts) == 1 and self.has("ipv4_address", *subject):
            last = 201 + len(self.site.services)
            endpoint.options["ipv4_address"] = network.subnet.replace(".0/24", f".{last}")
        return endpoint

    def draw_names(self, service: Service, earlier: list[Service]) -> None:
        if dice := self.has("hostname", service.key):
            service.options["hostname"] = dice.choice(HOST_NAMES)
            if self.has("domainname", service.key):
                service.options["domainname"] = "lan.example"
        if len(service.hosts) == 1 and self.has("container_name", service.key):
            service.options["container_name"] = f"{service.name}_of_{service.project}"
        # Compose links to one replica of several by chance, also on a bridge.
        neighbours = [one for one in earlier
                      if len(one.hosts) == 1 and set(one.networks) & set(service.networks)]
        if neighbours and (dice := self.has("links", service.key)):
            service.links[dice.choice(["backend", "store"])] = dice.choice(neighbours)

    def draw_resolver(self, service: Service) -> None:
        if dice := self.has("extra_hosts", service.key):
            service.options["extra_hosts"] = [dice.choice([
                f"legacy:{HOSTS_ENTRY}", f"cache:{HOSTS_ENTRY}", "gateway:host-gateway"])]
        if self.has("dns", service.key):
            service.options["dns"] = [SECOND_NAME_SERVER]
        elif self.has("loopback-dns", service.key):
            service.options["dns"] = ["127.0.0.1"]
        if self.has("dns_search", service.key):
            service.options["dns_search"] = [SEARCH_DOMAIN]

    def draw_other_containers(self) -> None:
        services = list(self.site.services)
        single = [one for one in services if len(one.hosts) == 1]
        if single and (dice := self.has("network_mode")):
            owner = single.pop(dice.randrange(len(single)))
            self.site.services.append(
                Service(owner.project, "sidecar", next(self.clients), owner.hosts, owner=owner))
        if single and (dice := self.has("clone")):
            dice.choice(single).origin = "clone"
        for feature in ("direct", "late"):
            if dice := self.has(feature):
                # Beside a service, whose networks its host has.
                beside = dice.choice(services)
                origins: list[Origin] = ["late", "late direct"] if feature == "late" else ["direct"]
                service = Service(beside.project, f"{feature}{self.suffix}", next(self.clients),
                                  beside.hosts[:1], dice.choice(origins))
                network = dice.choice(beside.endpoints).network
                service.endpoints = [Endpoint(network, dice.sample(ALIASES, dice.choice([0, 1])))]
                self.site.services.append(service)

    def draw_labels(self) -> None:
        """Every name in a label matches a container, so that Weft has nothing to report."""
        services = [one for one in self.site.services if one.endpoints]
        for service in (one for one in services if one.is_in_file):
            names = sorted({name for other in services for network in service.networks
                            for name in other.names_in(network) if name.isalpha()})
            external = [EXTERNAL_ADDRESS, EXTERNAL_NAME]
            for key, peers in ("weft.allow", names), ("weft.egress", names + external):
                if dice := self.has(key, service.key):
                    entries = [peer + dice.choice(["", ":80", ":80", ":79-80", ":81", ":80/udp"])
                               for peer in dice.sample(peers + ["*"], dice.choice([0, 1, 2, 2]))]
                    service.labels[key] = ", ".join(entries) or "none"
            namesakes = [other for other in services for network in service.networks
                         if network in other.networks
                         and (service.name == other.options.get("hostname")
                              or other is not service and service.name in other.names_in(network))]
            if not namesakes and self.has("weft.service", service.key):
                service.labels["weft.service"] = "80"


def draw(seed: int, has_labels: bool, omitted: set[str]) -> Site:
    drawing = Drawing(seed, f"{'l' if has_labels else 'p'}{seed}", omitted)
    site = drawing.draw()
    if has_labels:
        drawing.draw_labels()
    return site
