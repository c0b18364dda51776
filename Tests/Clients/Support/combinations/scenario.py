# SPDX-License-Identifier: Apache-2.0
"""Draws a cluster and its changes from a seed, and applies them to the hosts and to the model.

Each cluster uses only some ways of attaching, so that containers of one kind meet often.
"""

import collections
import itertools
import random
import subprocess
import time
from typing import NamedTuple

from host import DOCKER_WAYS, NAMESPACE_WAYS, PATIENCE, RUNTIMES, Failure, label_options, wait_for
from model import (
    ADDRESS_RANGE, DOMAIN_NAMES, IPV6_PREFIX, LAN_INTERFACE, PORTS, SUBNETS, Endpoint, Export,
    Import, Model, Policy, PrivatePort, Rule, Selector, Service)
from judge import Judge

APPS = ["web", "web", "db"]
BLOCKS = [*SUBNETS, "192.0.2.254/32", "192.0.2.0/30", "172.16.0.0/12", "0.0.0.0/0", IPV6_PREFIX,
          "2001:db8::254/128", "::/0", "192.168.2.0/23"]
# An import takes the first free name, so that labels can name it in advance.
IMPORT_NAMES = ["i1", "i2", "i3", "i4"]
CONTAINER_COUNT = 6
# The default subnet, and the subnets of containers. Consecutive seeds take these in turn.
LAYOUTS = [(ADDRESS_RANGE, SUBNETS), (SUBNETS[0], SUBNETS), (ADDRESS_RANGE, 2 * [ADDRESS_RANGE])]


class Features(NamedTuple):
    authentication: str
    trusts_subnet: bool
    has_named_network: bool
    underlay_family: int
    families: list
    keeps_source: bool
    ways: list
    starts_on_release: bool


def version(programs):
    text = subprocess.check_output([f"{programs}/weftd", "--version"], text=True)
    return [int(number) for number in text.split(".")[:2]]


class Scenario:
    def __init__(self, seed, hosts, outside, traffic):
        self.hosts, self.outside, self.traffic = hosts, outside, traffic
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.features = Features(
            authentication=self.pick(["none", "password", "keys", "keys"]),
            trusts_subnet=self.chance(0.4),
            has_named_network=self.chance(0.4),
            underlay_family=self.pick([4, 4, 6]),
            families=self.pick([[4], [4, 6]]),
            keeps_source=self.chance(0.7),
            ways=self.random.sample(NAMESPACE_WAYS + DOCKER_WAYS, self.pick([1, 2, 3]))
            + self.pick([[], ["podman"]]),
            starts_on_release=self.chance(0.4))
        self.default_subnet, subnets = LAYOUTS[seed % len(LAYOUTS)]
        self.exposed_subnets = [self.default_subnet, subnets[1]]
        # Most containers share a subnet, so that policies decide most connections.
        self.subnets = subnets + 3 * [self.pick(subnets)]
        self.model = Model(hosts, self.features.families, self.features.keeps_source,
                           self.features.underlay_family)
        self.judge = Judge(self.model, hosts, traffic, seed)
        self.numbers = itertools.count(1)
        self.drawn = collections.Counter()
        self.is_before_0_5 = False
        self.start_time = time.monotonic()

    def log(self, text):
        print(f"{time.monotonic() - self.start_time:5.0f} s: {text}")

    def chance(self, probability):
        return self.random.random() < probability

    def any_host(self):
        return self.hosts[self.pick(self.model.running_hosts())]

    def any_container(self):
        return self.pick(list(self.model.containers.values()))

    def run(self, programs, released_programs):
        """`released_programs` is the directory of an earlier release, or None."""
        self.log(f"{self.features}, default subnet {self.default_subnet}")
        upgrades = released_programs and self.features.starts_on_release
        for host in self.hosts.values():
            host.programs = released_programs if upgrades else programs
            host.has_ipv6 = 6 in self.features.families
            self.connect_device(host)
        self.launch()
        self.is_before_0_5 = upgrades and version(released_programs) < [0, 5]
        if self.features.has_named_network and not self.is_before_0_5:
            self.use_named_network()
        self.expose()
        self.reroute()
        for _ in range(CONTAINER_COUNT):
            self.add_container()
        self.change_service()
        if not self.is_before_0_5:
            self.add_import()
            self.add_import()
            self.change_export()
        if self.chance(0.5):
            self.change_policy()
        if upgrades:
            self.upgrade_from_release(programs)
        if self.features.authentication != "none":
            self.judge.check_forged_frames(self.outside)
        self.judge.check()
        steps = 4 * [self.change_policy] + 2 * [self.change_service, self.restart] + [
            self.replace_container, self.reuse_address, self.change_container, self.toggle_server,
            self.expose, self.reroute, self.reroute, self.outage]
        steps += 2 * [self.add_import, self.remove_import, self.change_export]
        self.random.shuffle(steps)
        if self.features.authentication == "keys":
            steps += [self.remove_host, self.restart]
        for step in steps:
            self.take(step)
        if self.judge.wrong_verdicts:
            raise Failure(f"wrong verdicts, shown above: {sorted(self.judge.wrong_verdicts)}")

    def take(self, step):
        step()
        self.judge.check(after_restart=step == self.restart)
        self.judge.counts["changes"] += 1

    # --- Hosts -----------------------------------------------------------------------------------

    def connect_device(self, host):
        """The external machine gets routes to the host's addresses on that LAN."""
        lan, device = self.model.lan[host.name], self.model.devices[host.name]
        self.traffic.add(device.name, host.connect_device(lan, device))
        for family, router in self.model.underlay[host.name].items():
            self.outside.run(f"ip route add {lan[family]} via {router}")

    def launch(self):
        features = self.features
        first, *others = self.hosts.values()
        addresses = [one[features.underlay_family] for one in self.model.underlay.values()]
        local = "--keep-source" if features.keeps_source else "--no-keep-source"
        shared = f"--ipalloc-range {ADDRESS_RANGE} --ipalloc-default-subnet {self.default_subnet}"
        if 6 in features.families:
            shared += f" --ipv6-prefix {IPV6_PREFIX}"
        if features.trusts_subnet and features.authentication != "none":
            # Hosts b and c.
            shared += " --trusted-subnets 192.0.2.2/31,2001:db8::2/127"
        if features.authentication == "keys":
            first.launch(f"weft init {local} {shared}")
            for host in others:
                token = first.run(f"weft invite --address {addresses[0]}")
                host.launch(f"weft join --timeout {PATIENCE} {local}", token)
        else:
            if features.authentication == "password":
                shared += " --password 7f3a9c1e5b8d2f604a7c9e1b3d5f8a20"
            for host in self.hosts.values():
                host.launch(f"weft launch {local} {shared} {addresses[0]}")
        for host in self.hosts.values():
            wait_for(f"host {host.name} is connected to all others",
                     lambda: host.connection_count() == len(others))

    def upgrade_from_release(self, programs):
        """The release may differ from the model, but its allowed connections must survive."""
        self.model.hosts_with_requests |= self.hosts.keys()
        self.judge.keep_connections(self.judge.expectations())
        if self.is_before_0_5:
            # The upgrade cannot tell who asked for the hosts' addresses.
            self.model.exposures |= self.model.gateways.keys()
        for host in self.hosts.values():
            self.log(f"upgrade {host.name} from the release")
            host.upgrade(programs, lambda: None)
        self.is_before_0_5 = False

    def expose(self):
        self.expose_in(self.any_host(), self.pick(self.exposed_subnets))

    def expose_in(self, host, subnet):
        self.log(f"expose {host.name} in {subnet}")
        host.run(f"weft expose net:{subnet}")
        self.model.exposures.add((host.name, subnet))

    def reroute(self):
        self.judge.forget("outside")
        entrance = self.model.entrance = self.any_host().name
        self.log(f"the external machine routes to the overlay through {entrance}")
        for subnet, family in (ADDRESS_RANGE, 4), (IPV6_PREFIX, 6):
            router = self.model.underlay[entrance][family]
            self.outside.run(f"ip route replace {subnet} via {router}")

    def use_named_network(self):
        """The network takes the place of the subnet that most containers are in."""
        subnet, = {host.create_named_network() for host in self.hosts.values()}
        self.log(f"the named network has {subnet}")
        self.subnets[2:] = 3 * [subnet]
        self.exposed_subnets.append(subnet)

    def remove_host(self):
        name = self.pick(list(self.hosts)[1:])
        self.log(f"remove host {name} from the cluster")
        self.hosts["a"].run(f"weft remove --yes host-{name}")
        self.model.removed_host = self.model.failed_host = name
        self.model.failed_host_is_connected = False
        self.forget_containers_of(name)

    def forget_containers_of(self, host):
        self.judge.forget(self.model.devices[host].name)
        for container in self.model.containers.values():
            if container.host == host:
                self.judge.forget(container.name)

    def restart(self):
        host, how = self.any_host(), self.pick(["handover", "handover", "KILL", "TERM"])
        self.log(f"restart weftd on {host.name} by {how}")
        if how == "handover":
            host.upgrade(host.programs, self.judge.check_denied_connections)
        else:
            host.kill(how)
            # A stopping weftd gives back the addresses that only imports need.
            loses_addresses = how == "TERM" and any(
                one.host == host.name and one.subnet and one.subnet not in host.addresses()
                for one in self.model.imports.values())
            if loses_addresses:
                self.judge.forget(host.name)
                self.judge.forget(self.model.devices[host.name].name)
            self.judge.check_denied_connections(host.name if loses_addresses else None)
            host.launch()

    def outage(self):
        host, is_connected = self.hosts[self.any_container().host], self.chance(0.4)
        self.log(f"host {host.name} loses its daemon{'' if is_connected else ' and its link'}")
        if not is_connected:
            self.outside.run(f"ip link set to-{host.name} nomaster")
        host.kill("KILL")
        self.model.failed_host, self.model.failed_host_is_connected = host.name, is_connected
        self.forget_containers_of(host.name)
        self.judge.check()
        self.take(self.restart)
        self.take(self.change_policy)
        self.log(f"host {host.name} returns")
        self.outside.run(f"ip link set to-{host.name} master eth0")
        host.launch()
        self.model.failed_host = None

    # --- Containers ------------------------------------------------------------------------------

    def add_container(self, predecessor=None):
        way = "namespace" if predecessor else self.pick(self.features.ways)
        container = Endpoint(
            f"c{next(self.numbers)}", self.any_host().name,
            predecessor.subnet if predecessor else self.pick(self.subnets),
            app=self.pick(APPS), way=way, is_isolated=way in RUNTIMES or self.chance(0.8))
        if way in ("podman", "cni"):
            self.model.hosts_with_requests.add(container.host)
        kind = way
        if way == "podman" and self.chance(0.6):
            kind, container.podman_port = "podman -p", 5000 + int(container.name[1:])
        self.drawn[kind] += 1
        if way in RUNTIMES:
            container.label_rules = {
                direction: [self.any_label_rule(container, direction)
                            for _ in range(self.pick([0, 2, 3, 4]))]
                for direction in ("ingress", "egress") if self.chance(0.35)}
        address = predecessor and predecessor.addresses[4]
        self.traffic.add(container.name, self.hosts[container.host].attach(container, address))
        self.model.containers[container.name] = container
        self.log(f"attach {container.name} on {container.host} by {kind}:"
                 f" {container.addresses[4]}, app={container.app}"
                 f"{'' if container.is_isolated else ', not isolated'}{label_options(container)}")

    def remove_container(self):
        container = self.any_container()
        self.remove_exports_to(container)
        self.model.withdraw(container.name)
        del self.model.containers[container.name]
        self.log(f"remove {container.name}")
        self.judge.forget(container.name)
        self.traffic.remove(container.name)
        self.hosts[container.host].remove(container)
        return container

    def replace_container(self):
        self.remove_container()
        self.add_container()

    def reuse_address(self):
        self.add_container(self.remove_container())

    def change_container(self):
        """Relabels a container, or restarts one of Docker or podman, whose labels are fixed."""
        container = self.any_container()
        name, host = container.name, self.hosts[container.host]
        if container.way in RUNTIMES:
            self.remove_exports_to(container)
            self.judge.forget(name)
            self.traffic.remove(name)
            host.run(f"{RUNTIMES[container.way]} restart -t 0 {name}")
            self.traffic.add(name, host.inspect(container))
            container.is_listening = True
            self.log(f"restart {name}: {container.addresses[4]}")
        else:
            container.app = self.pick([app for app in APPS if app != container.app])
            self.log(f"label {name} app={container.app}")
            host.run(f"weft label /run/netns/{name} app={container.app}")

    def toggle_server(self):
        container = self.any_container()
        container.is_listening = not container.is_listening
        self.log(f"{'start' if container.is_listening else 'stop'} the server in {container.name}")
        self.judge.forget(container.name)
        self.traffic.set_listening(container.name, container.is_listening)

    # --- Policies and services -------------------------------------------------------------------

    def any_selector(self):
        return self.pick([
            Selector("all"), Selector("app", self.pick(APPS)),
            Selector("other apps", self.pick(APPS)), Selector("name", self.any_container().name)])

    def any_peer(self):
        container = self.any_container()
        return self.pick(2 * [self.any_selector(), Selector("block", self.pick(BLOCKS))]
                         + [Selector("block", container.subnet, container.addresses[4])])

    def any_label_rule(self, container, direction):
        """A name may be that of a container which starts later, or of none."""
        name = f"c{self.random.randint(1, CONTAINER_COUNT + 3)}"
        peers = 3 * [[Selector("name", name, subnet=container.subnet)]]
        if direction == "egress":
            peers += [[Selector("domain", domain)] for domain in DOMAIN_NAMES]
            peers += [[Selector("name", one, subnet=container.subnet)] for one in IMPORT_NAMES[:2]]
        return Rule(self.pick(peers + [[Selector("block", self.pick(BLOCKS))], []]),
                    self.random.sample(PORTS, self.pick([0, 1])))

    def change_policy(self):
        host, name = self.any_host(), self.pick(["p1", "p2", "p3"])
        if name in self.model.policies:
            wait_for(f"host {host.name} lists {name}", lambda: name in host.run("weft policy ls"))
            if self.chance(0.6):
                self.log(f"remove policy {name} on {host.name}")
                del self.model.policies[name]
                host.run(f"weft policy rm {name}")
                return
        rules = [Rule([self.any_peer() for _ in range(self.pick([0, 1, 1, 2]))],
                      self.random.sample(PORTS, self.pick([0, 1, 2])))
                 for _ in range(self.pick([0, 1, 1, 2, 2]))]
        policy = Policy(self.pick(["ingress", "ingress", "egress"]), self.any_selector(), rules)
        self.log(f"apply {name} on {host.name}: {policy}")
        self.model.policies[name] = policy
        host.apply_policy(name, policy)

    def change_service(self):
        host = self.any_host()
        if len(self.model.services) == 2:
            name = self.pick(list(self.model.services))
            self.model.withdraw(name)
            del self.model.services[name]
            self.log(f"remove service {name} on {host.name}")
            host.run(f"weft service rm {name}")
            return
        number, replica = next(self.numbers), self.any_container()
        service = Service(
            f"s{number}", replica.subnet, replica.app,
            balance=self.pick(["round-robin", "round-robin", "random", "maglev", "affinity"]),
            is_checked=self.chance(0.5), published_port=8000 + number if self.chance(0.7) else None,
            mode=self.pick(["ingress", "ingress", "host"]))
        if self.chance(0.6) and not self.is_before_0_5:
            service.private_port = self.any_private_port("private port", number, self.any_host())
        self.drawn["service"] += 1
        host.create_service(service)
        self.model.services[service.name] = service
        self.log(f"create on {host.name}: {service}")

    # --- Private ports, exports and imports ------------------------------------------------------

    def any_private_port(self, kind, number, host):
        address = self.model.lan[host.name][self.pick(self.features.families)]
        scope = self.pick([LAN_INTERFACE, address])
        self.drawn[f"{kind} at an {'address' if scope == address else 'interface'}"] += 1
        return PrivatePort(7000 + number, scope)

    def change_export(self):
        if self.model.exports and self.chance(0.6):
            self.remove_export(self.pick(list(self.model.exports.values())))
            return
        host, number, target = self.any_host(), next(self.numbers), self.any_container()
        # An export needs an exposed host. Prefer one, so that others remain no gateways.
        host = next((one for one in self.hosts.values()
                     if (one.name, target.subnet) in self.model.exposures), host)
        self.expose_in(host, target.subnet)
        port = self.any_private_port("private export", number, host)
        export = Export(f"e{number}", host.name, port, self.pick(PORTS)[1], target.name)
        self.log(f"create {export}")
        host.create_export(export, target.addresses[4])
        self.model.exports[export.name] = export

    def remove_export(self, export):
        self.log(f"remove export {export.name}")
        self.model.withdraw(export.name)
        del self.model.exports[export.name]
        self.hosts[export.host].run(f"weft service rm {export.name}")
        self.drawn["removal of an export"] += 1

    def remove_exports_to(self, container):
        """Their target is an address, which the container is about to lose."""
        for export in list(self.model.exports.values()):
            if export.target == container.name:
                self.remove_export(export)

    def add_import(self):
        host, subnet = self.any_host(), self.any_container().subnet
        name = next(one for one in IMPORT_NAMES if one not in self.model.imports)
        port = (6000 + next(self.numbers), self.pick(PORTS)[1])
        choices = [Import(name, host.name, subnet, None), Import(name, host.name, None, port),
                   Import(name, host.name, subnet, self.pick([port, *PORTS]))]
        one = self.pick([one for one in choices if not self.drawn[one.kind]] or choices)
        names = {self.default_subnet: "default", host.named_subnet: "shop"}
        network = one.subnet and self.pick([subnet, names.get(subnet, subnet)])
        host.create_import(one, self.model.devices[host.name].addresses[4], network)
        self.model.imports[name] = one
        self.drawn[one.kind] += 1
        self.log(f"create {one}{f' with --network {network}' if network else ''}")

    def remove_import(self):
        if not self.model.imports:
            self.take(self.add_import)
        one = self.pick(list(self.model.imports.values()))
        self.log(f"remove import {one.name}")
        self.model.withdraw(one.name)
        del self.model.imports[one.name]
        self.hosts[one.host].run(f"weft service rm {one.name}")
        self.drawn["removal of an import"] += 1
