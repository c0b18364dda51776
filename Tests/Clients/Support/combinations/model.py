# SPDX-License-Identifier: Apache-2.0
"""Who may reach whom, according to the manual. Performs no I/O and never asks Weft."""

from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from itertools import permutations, product
from typing import NamedTuple

ADDRESS_RANGE = "10.32.0.0/16"
SUBNETS = ["10.32.20.0/24", "10.32.200.0/24"]
IPV6_PREFIX = "fd00:77::/64"
PORTS = [(80, "tcp"), (81, "tcp"), (80, "udp")]
SERVICE_PORT, REPLICA_PORT = 8080, 80
# The interface of each host that leads to its device, which no other host reaches.
LAN_INTERFACE = "lan"
# The DNS server of the external machine takes the address from the name. Only the first is its own.
DOMAIN_NAMES = ["192-0-2-254.example.com", "192-0-2-253.example.com"]


def dual_stack(address):
    """Returns an overlay address and its IPv6 counterpart, by family."""
    return {4: address, 6: str(ip_network(IPV6_PREFIX)[int(ip_address(address))])}


@dataclass
class Endpoint:
    """A container, a host in one subnet, or an external machine. Only containers have an `app`."""

    name: str
    host: str = None
    subnet: str = None
    addresses: dict = field(default_factory=dict)
    app: str = None
    way: str = None
    namespace: str = None
    is_isolated: bool = True
    is_listening: bool = True
    # The host's bridge that the secondary interface is on, and the addresses of that interface.
    bridge: str = None
    bridge_addresses: dict = field(default_factory=dict)
    # The families with a default route.
    routed_families: tuple = ()
    # The host's port that `docker run -p` forwards to the first of `PORTS`.
    docker_port: int = None
    # The host's port that `podman run -p` forwards to `REPLICA_PORT`, for TCP and UDP.
    podman_port: int = None
    # The rules of `weft.allow` and `weft.egress`, by direction; each has at most one peer and port.
    label_rules: dict = field(default_factory=dict)

    def lists_domain_names(self):
        rules = self.label_rules.get("egress", [])
        return any(peer.kind == "domain" for rule in rules for peer in rule.peers)


class Selector(NamedTuple):
    kind: str
    value: str = None
    excluded: str = None
    # A name in a label means only the containers of this subnet.
    subnet: str = None

    def matches(self, endpoint, family):
        if self.kind == "block":
            address = endpoint.addresses[family]
            return ip_address(address) in ip_network(self.value) and address != self.excluded
        if self.kind == "domain":
            return (self.value, endpoint.name, family) == (DOMAIN_NAMES[0], "outside", 4)
        if self.subnet not in (None, endpoint.subnet):
            return False
        if isinstance(endpoint, Import):
            # Only a label can name an import.
            return self.subnet is not None and endpoint.name == self.value
        return endpoint.app is not None and {
            "all": True,
            "app": endpoint.app == self.value,
            "other apps": endpoint.app != self.value,
            "name": endpoint.name == self.value,
        }[self.kind]

    def __repr__(self):
        return " ".join(filter(None, [*self[:2], self.excluded and f"except {self.excluded}"]))


class Rule(NamedTuple):
    """An empty list matches everything."""

    peers: list
    ports: list

    def admits(self, peer, family, port):
        return (not self.ports or port in self.ports) and (
            not self.peers or any(selector.matches(peer, family) for selector in self.peers))


class Policy(NamedTuple):
    direction: str
    subject: Selector
    rules: list


class PrivatePort(NamedTuple):
    number: int
    # `LAN_INTERFACE`, or one host's address on it.
    scope: str

    def __str__(self):
        scope = f"[{self.scope}]" if ":" in self.scope else self.scope
        return f"{scope}:{self.number}"


@dataclass
class Service:
    name: str
    subnet: str
    app: str
    balance: str
    is_checked: bool
    published_port: int
    mode: str
    private_port: PrivatePort = None
    addresses: dict = field(default_factory=dict)


class Export(NamedTuple):
    name: str
    host: str
    private_port: PrivatePort
    protocol: str
    # The name of a container.
    target: str


@dataclass
class Import:
    """The device of a host, for a subnet or, without one, at the host's own addresses."""

    name: str
    host: str
    subnet: str
    # The clients' port and protocol, which lead to `REPLICA_PORT`; None for the whole device.
    port: tuple
    addresses: dict = field(default_factory=dict)

    @property
    def kind(self):
        if not self.subnet:
            return "import at a host"
        return "import of a port" if self.port else "import of a device"


class Probe(NamedTuple):
    """A connection to try."""

    path: str
    client: str
    target: str
    address: str
    port: int
    protocol: str

    def __str__(self):
        return (f"{self.path}: {self.client} to {self.target}"
                f" at {self.address} {self.port}/{self.protocol}")


class Expectation(NamedTuple):
    # The only servers at which the connection may arrive.
    servers: frozenset
    must_succeed: bool
    # The verdicts of `weft policy test` and `weft why`; None where the command does not apply.
    policy_test: bool = None
    why: bool = None
    # The client's address for these commands, and the hosts on which to run them.
    source: str = None
    hosts: tuple = ()


REFUSED = Expectation(frozenset(), False)


class Model:
    def __init__(self, hosts, families, keeps_source, underlay_family):
        self.families, self.underlay_family = families, underlay_family
        self.keeps_source = keeps_source
        self.underlay = {host: {4: f"192.0.2.{number}", 6: f"2001:db8::{number}"}
                         for number, host in enumerate(hosts, 1)}
        self.outside = Endpoint("outside", addresses={4: "192.0.2.254", 6: "2001:db8::254"})
        self.containers, self.policies, self.services = {}, {}, {}
        self.exports, self.imports = {}, {}
        # By host: its addresses on `LAN_INTERFACE`, and the machine at the other end.
        self.lan, self.devices = {}, {}
        for number, host in enumerate(hosts, 1):
            self.lan[host] = {4: f"192.168.{number}.1", 6: f"fd08:{number}::1"}
            self.devices[host] = Endpoint(
                f"device-{host}", addresses={4: f"192.168.{number}.10", 6: f"fd08:{number}::10"})
        # Probes that succeeded until their import or port was removed.
        self.withdrawn = set()
        # The hosts' overlay addresses, by host and subnet.
        self.gateways = {}
        # The pairs of a host and a subnet that `weft expose` has named.
        self.exposures = set()
        # The hosts whose addresses may stem from podman, CNI or a release, and not from a service.
        self.hosts_with_requests = set()
        # The host through which the external machine routes to the overlay.
        self.entrance = None
        # The host that was removed from the cluster, and keeps running.
        self.removed_host = None
        # The host whose daemon is down, and whether its kernel is still on the network.
        self.failed_host, self.failed_host_is_connected = None, False

    def running_hosts(self):
        return [host for host in self.underlay if host != self.failed_host]

    def running_containers(self):
        return [one for one in self.containers.values() if one.host != self.failed_host]

    def end_admits(self, direction, endpoint, peer, family, port):
        rules = endpoint.label_rules.get(direction)
        if rules is not None and not any(rule.admits(peer, family, port) for rule in rules):
            return False
        policies = [policy for policy in self.policies.values()
                    if policy.direction == direction and policy.subject.matches(endpoint, family)]
        return not policies or any(
            rule.admits(peer, family, port) for policy in policies for rule in policy.rules)

    def admits(self, client, server, family, port):
        if client is server or client.name == server.host:
            return True
        return (self.end_admits("egress", client, server, family, port)
                and self.end_admits("ingress", server, client, family, port))

    def expectations(self):
        """Returns the expectation for every connection between the ends on running hosts."""
        ends = [end for end in [*self.containers.values(), *self.gateways.values()]
                if end.host != self.failed_host]
        result = {}
        for family, port in product(self.families, PORTS):
            for client, server in permutations(ends, 2):
                result.update(self.overlay(client, server, family, port))
                result.update(self.secondary(client, server, family, port))
            for end in ends:
                result.update(self.external(end, family, port))
                result.update(self.routed(end, family, port))
                result.update(self.removed(end, family, port))
                result.update(self.podman_port(end, family, port))
            if port == PORTS[0]:
                for client, server in permutations([self.outside, *ends], 2):
                    result.update(self.docker_port(client, server, family, port))
                result.update(self.routed_from_devices(family, port))
            if port[0] == REPLICA_PORT:
                for service in self.services.values():
                    result.update(self.virtual_ip(ends, service, family, port))
                    result.update(self.published(service, family, port))
                    result.update(self.private_service(service, family, port))
                for export in self.exports.values():
                    result.update(self.private_export(export, family, port))
        for one in self.imports.values():
            result.update(self.network_import(one) if one.subnet else self.host_import(one))
        result.update(self.withdrawals())
        return result

    def direct(self, client, server, family, port, has_path):
        admits = self.admits(client, server, family, port)
        works = has_path and admits and server.is_listening
        return Expectation(
            frozenset([server.name] if works else []), works, admits,
            works if server.is_listening else None, client.addresses[family],
            (client.host, server.host or client.host))

    def overlay(self, client, server, family, port):
        same_subnet = client.subnet == server.subnet
        probe = Probe("overlay", client.name, server.name, server.addresses[family], *port)
        is_on_link = ip_address(server.addresses[4]) in ip_network(client.subnet)
        if client.app and server.app and not (same_subnet or server.is_isolated) and is_on_link:
            # An exempt container receives from all subnets, but may have no route for its reply.
            yield probe, Expectation(self.direct(client, server, family, port, True).servers, False)
        elif (same_subnet and client.app and not server.app and client.host != server.host
              and (server.host, server.subnet) not in self.exposures):
            # An address that a host took for a service does not open the host's own ports.
            servers = self.direct(client, server, family, port, True).servers
            may_be_open = server.host in self.hosts_with_requests or any(
                host == server.host and ip_address(client.addresses[4]) in ip_network(subnet)
                for host, subnet in self.exposures)
            yield probe, Expectation(servers, False) if may_be_open else REFUSED
        elif (client.app and server.app) or (same_subnet and (client.app or server.app)):
            yield probe, self.direct(client, server, family, port, same_subnet)

    def secondary(self, client, server, family, port):
        if client.host != server.host or family not in server.bridge_addresses:
            return
        if client.app and family not in client.bridge_addresses:
            return
        is_foreign = client.app and client.subnet != server.subnet
        direct = self.direct(client, server, family, port, not (is_foreign and server.is_isolated))
        # Docker decides what passes between its bridges, and on its gateway bridge.
        has_path = not client.app or client.bridge == server.bridge != "docker_gwbridge"
        gets_reply = not (is_foreign and client.is_isolated)
        yield (Probe("secondary", client.name, server.name, server.bridge_addresses[family], *port),
               Expectation(direct.servers, direct.must_succeed and has_path and gets_reply))

    def docker_port(self, client, server, family, port):
        is_neighbour = client.host == server.host and client.docker_port and family == 4
        if server.docker_port and (client is self.outside or is_neighbour):
            admits = self.end_admits("ingress", server, client, family, port)
            works = admits and server.is_listening
            # Docker's version and settings decide whether its own containers and IPv6 get through.
            is_certain = client is self.outside and family == 4
            yield (Probe("docker -p", client.name, server.name, self.underlay[server.host][family],
                         server.docker_port, port[1]),
                   Expectation(frozenset([server.name] if works else []), works and is_certain,
                               admits, works, client.addresses[family],
                               (server.host,) if is_certain else ()))

    def podman_port(self, server, family, port):
        """Policies see the client's address, whatever `keep_source` says."""
        if not server.podman_port or port[0] != REPLICA_PORT:
            return
        probe = Probe("podman -p", "outside", server.name, None, server.podman_port, port[1])
        direct = self.direct(self.outside, server, family, port, True)
        for host in self.running_hosts():
            yield (probe._replace(address=self.underlay[host][family]),
                   direct._replace(hosts=(host,)) if host == server.host else REFUSED)
        if family == 4:
            yield (probe._replace(client=server.host, address="127.0.0.1"),
                   Expectation(frozenset([server.name]), True) if server.is_listening else REFUSED)

    def external(self, client, family, port):
        if client.app:
            has_route = family in client.routed_families
            yield (Probe("external", client.name, "outside", self.outside.addresses[family], *port),
                   self.direct(client, self.outside, family, port, has_route))

    def routed(self, server, family, port):
        if not server.app or self.entrance == self.failed_host:
            return
        probe = Probe("routed", "outside", server.name, server.addresses[family], *port)
        subnets = [subnet for host, subnet in self.exposures if host == self.entrance
                   and ip_address(server.addresses[4]) in ip_network(subnet)]
        if not subnets:
            # A host without an address in the subnet cannot know that it is asked as a gateway.
            hosts = (self.entrance,) if (self.entrance, server.subnet) in self.gateways else ()
            source = self.outside.addresses[family]
            yield probe, Expectation(frozenset(), False, None, False, source, hosts)
        elif server.subnet in subnets:
            gateway = self.gateways[self.entrance, server.subnet]
            seen = self.outside if self.keeps_source else gateway
            direct = self.direct(seen, server, family, port, True)
            yield probe, direct._replace(policy_test=None, source=self.outside.addresses[family],
                                         hosts=(self.entrance,))
        elif self.keeps_source and not self.admits(self.outside, server, family, port):
            # The host is a gateway to a subnet that contains the server's.
            yield probe, Expectation(frozenset(), False)

    def removed(self, end, family, port):
        for other in self.containers.values():
            for client, server in (end, other), (other, end):
                if other.host == self.removed_host and server.app:
                    yield (Probe("removed", client.name, server.name, server.addresses[family],
                                 *port), Expectation(frozenset(), False))

    def replicas(self, service):
        return [one for one in self.containers.values()
                if (one.app, one.subnet) == (service.app, service.subnet)]

    def nested_replicas(self, service):
        """Containers of a subnet inside the service's own are selected if no others match."""
        if any(one.host != self.failed_host for one in self.replicas(service)):
            return []
        return [one for one in self.containers.values()
                if one.app == service.app and one.subnet != service.subnet
                and ip_network(one.subnet).subnet_of(ip_network(service.subnet))]

    def balanced(self, client, service, replicas, family, port):
        """A connection must succeed if every replica that may be chosen admits and answers it."""
        lost = [one for one in replicas if one.host == self.failed_host]
        if nested := self.nested_replicas(service):
            # Isolation keeps other containers out, and a replica may have no route for its reply.
            reached = [one for one in nested if not client.app or not one.is_isolated]
            reached += lost if self.failed_host_is_connected else []
            return Expectation(frozenset(one.name for one in reached if one in lost
                                         or self.admits(client, one, family, port)), False)
        usable = [one for one in replicas
                  if one not in lost and (one.is_listening or not service.is_checked)]
        working = [one for one in usable
                   if one.is_listening and self.admits(client, one, family, port)]
        must_succeed = bool(usable) and working == usable
        if lost and self.failed_host_is_connected:
            # Their kernel keeps forwarding with the last policies.
            return Expectation(frozenset(one.name for one in working + lost), must_succeed)
        admits = all(self.admits(client, one, family, port) for one in usable) if usable else None
        return Expectation(
            frozenset(one.name for one in working), must_succeed, admits,
            must_succeed if all(one.is_listening for one in usable) else None,
            client.addresses[family], (client.host,))

    def virtual_ip(self, clients, service, family, port):
        target = (service.name, service.addresses[family], SERVICE_PORT, port[1])
        for client in clients:
            if client.subnet == service.subnet:
                yield (Probe("service", client.name, *target),
                       self.balanced(client, service, self.replicas(service), family, port))

    def published_subnets(self, host):
        """A host needs no address for a service in mode `host` while it has no replica."""
        return {service.subnet for service in self.services.values()
                if (service.published_port or self.open_families(service.private_port, host))
                and (service.mode == "ingress"
                     or any(one.host == host for one in self.replicas(service)))}

    def required_subnets(self, host):
        """Returns the subnets in which a host must have an address."""
        return (self.published_subnets(host)
                | {one.subnet for one in self.imports.values() if one.host == host and one.subnet}
                | {subnet for name, subnet in self.exposures if name == host})

    def published(self, service, family, port):
        for host in self.running_hosts() if service.published_port else []:
            replicas = [one for one in self.replicas(service)
                        if service.mode == "ingress" or one.host == host]
            entrance = Endpoint("entrance", addresses=self.underlay[host])
            # Docker's containers reach the hosts through their bridge.
            bridged = [one for one in self.containers.values()
                       if one.docker_port and family == 4 and one.host != self.failed_host]
            for client in [self.outside, *bridged]:
                is_masqueraded = replicas and not self.keeps_source
                seen = (self.gateways[host, service.subnet] if is_masqueraded
                        else self.seen_by(host, client))
                expected = self.balanced(seen, service, replicas, family, port)
                published_port = (service.published_port, port[1])
                if not self.end_admits("egress", client, entrance, family, published_port):
                    expected = Expectation(frozenset(), False, False, False)
                # A host knows only the address from which a peer has connected.
                is_known = client.host in (None, host) or self.underlay_family == family
                yield (Probe("published" if client is self.outside else "published to Docker",
                             client.name, service.name, entrance.addresses[family],
                             *published_port),
                       expected._replace(source=client.addresses[family],
                                         hosts=(host,) if is_known else ()))

    def seen_by(self, host, client):
        """Returns a client as it arrives at an underlay address of a host: without its labels."""
        if client is self.outside:
            return client
        addresses = client.bridge_addresses if client.host == host else self.underlay[client.host]
        return Endpoint("bridged", addresses=addresses)

    # --- Private ports ---------------------------------------------------------------------------

    def open_families(self, private_port, host):
        return [family for family in self.families
                if private_port and private_port.scope in (LAN_INTERFACE, self.lan[host][family])]

    def private(self, path, owner, host, subnet, family, protocol, reach):
        """`reach` gives the expectation for a client as policies see it, or is None if closed."""
        device, lan, public = self.devices[host], self.lan[host], self.underlay[host]

        def probe(client, addresses):
            return Probe(path, client, owner.name, addresses[family], owner.private_port.number,
                         protocol)

        if reach and family in self.open_families(owner.private_port, host):
            # A host may lack the address only while it has no replica to forward to.
            gateway = self.gateways.get((host, subnet), device)
            yield probe(device.name, lan), reach(device if self.keeps_source else gateway)._replace(
                source=device.addresses[family], hosts=(host,))
            yield probe(host, lan), reach(gateway)._replace(hosts=())
        else:
            yield probe(device.name, lan), REFUSED
        yield probe(device.name, public), REFUSED
        for addresses in lan, public:
            yield probe("outside", addresses), REFUSED._replace(
                why=False, source=self.outside.addresses[family], hosts=(host,))
        for client in self.containers.values():
            if client.host == host and family in client.routed_families:
                yield probe(client.name, lan), REFUSED

    def private_service(self, service, family, port):
        for host in self.running_hosts() if service.private_port else []:
            replicas = [one for one in self.replicas(service)
                        if service.mode == "ingress" or one.host == host]
            yield from self.private(
                "private port", service, host, service.subnet, family, port[1],
                lambda client: self.balanced(client, service, replicas, family, port))

    def private_export(self, export, family, port):
        server = self.containers[export.target]

        def reach(client):
            if server.host == self.failed_host:
                return self.through_failed_host(server)
            return self.direct(client, server, family, port, True)

        for host in self.running_hosts():
            is_exported = (host, port[1]) == (export.host, export.protocol)
            yield from self.private("private export", export, host, server.subnet, family, port[1],
                                    reach if is_exported else None)

    # --- Imports ---------------------------------------------------------------------------------

    def through_failed_host(self, server):
        """A kernel that is still on the network may keep forwarding."""
        return Expectation(frozenset([server.name] if self.failed_host_is_connected else []), False)

    def imported(self, client, one, peer, port):
        """The client's policies see `peer`, which has the address that it connects to."""
        admits, device = self.end_admits("egress", client, peer, 4, port), self.devices[one.host]
        is_imported = one.port in (None, port)
        works = admits and is_imported
        if one.host == self.failed_host:
            return self.through_failed_host(device) if works else REFUSED
        return Expectation(frozenset([device.name] if works else []), works,
                           admits if is_imported else None, works, client.addresses[4],
                           (client.host, one.host))

    def network_import(self, one):
        ports = PORTS + [(one.port[0], protocol) for protocol in ("tcp", "udp") if one.port]
        for client, port in product(self.running_containers(), ports):
            probe = Probe(one.kind, client.name, one.name, one.addresses[4], *port)
            if client.subnet == one.subnet:
                yield probe, self.imported(client, one, one, port)
            elif ip_address(client.addresses[4]) not in ip_network(one.subnet):
                # Nested subnets are not separate.
                yield probe, REFUSED._replace(
                    why=False, source=client.addresses[4], hosts=(client.host,))

    def host_import(self, one):
        gateways = [gateway for gateway in self.gateways.values() if gateway.host == one.host]
        for client, gateway in product(self.running_containers(), gateways):
            probe = Probe(one.kind, client.name, one.name, gateway.addresses[4], *one.port)
            if client.subnet == gateway.subnet:
                # Only its own host lists the import.
                expected = self.imported(client, one, gateway, one.port)
                yield probe, expected._replace(hosts=expected.hosts[1:])
            elif not any(ip_address(client.addresses[4]) in ip_network(other.subnet)
                         for other in gateways):
                yield probe, REFUSED
        yield Probe(one.kind, "outside", one.name, self.underlay[one.host][4], *one.port), REFUSED

    def routed_from_devices(self, family, port):
        """Neither an import nor a private port makes a host a gateway for its LAN."""
        for host, server in product(self.running_hosts(), self.running_containers()):
            if (host, server.subnet) in self.gateways and not any(
                    name == host and ip_address(server.addresses[4]) in ip_network(subnet)
                    for name, subnet in self.exposures):
                yield Probe("routed from a device", self.devices[host].name, server.name,
                            server.addresses[family], *port), REFUSED

    # --- Removals --------------------------------------------------------------------------------

    def withdraw(self, name):
        """Call this before removing an import, or something with a private or podman's port."""
        self.withdrawn |= {
            probe._replace(path=f"removed {probe.path}")
            for probe, expected in self.expectations().items()
            if probe.target == name and expected.must_succeed
            and probe.path.startswith(("import", "private", "podman"))}

    def withdrawals(self):
        clients = {"outside", *(one.name for one in self.running_containers())}
        for host in self.running_hosts():
            clients |= {host, self.devices[host].name}
        # An import's address may have a new owner. Ports other than `PORTS` are never drawn again.
        owners = [*self.containers.values(), *self.gateways.values(), *self.imports.values()]
        reused = set(product([one.addresses.get(4) for one in owners], dict(PORTS)))
        for probe in sorted(self.withdrawn):
            if probe.client in clients and (probe.address, probe.port) not in reused:
                yield probe, REFUSED
