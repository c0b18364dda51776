// SPDX-License-Identifier: Apache-2.0

internal import DNSAPI
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Routing

/// The parts of container firewalls that egress by name adds: address sets and DNS redirects.
struct SecondaryEgressState {
  struct Allowed: Equatable {
    let ports: [FilterRule.Ports]?
    let addresses: ResolvedAddressSet
  }

  /// How long responses to redirected queries are expected after a redirect has ended.
  private static let drainSeconds: Int = 3

  /// The addresses that each container may reach by DNS name, grouped by allowed transport ports.
  private(set) var sets: [PortIndex: [Allowed]] = [:]
  var resolverPort: UInt16 = 53
  /// The ports of containers that were created with Weft's resolver as `--dns`.
  var resolverClients: Set<PortIndex> = []
  /// The names whose queries bypass Docker's DNS server in each container.
  private(set) var interceptedNames: [PortIndex: [String]] = [:]
  private var portsWithDNSRedirect: Set<PortIndex> = []
  /// The seconds for which each port still expects responses after its DNS redirect has ended.
  private var draining: [PortIndex: Int] = [:]

  var hasRedirects: Bool { !portsWithDNSRedirect.isEmpty }

  /// Returns the ports whose sets or redirect may differ.
  func changedPorts(since old: SecondaryEgressState) -> [PortIndex] {
    var ports: [PortIndex] = sets.keys(differingFrom: old.sets)
    ports += interceptedNames.keys(differingFrom: old.interceptedNames)
    ports += draining.keys(differingFrom: old.draining)
    ports += portsWithDNSRedirect.symmetricDifference(old.portsWithDNSRedirect)
    // A redirect also depends on the other ports of its container.
    if hasRedirects { ports += resolverClients.symmetricDifference(old.resolverClients) }
    return ports
  }

  mutating func setResolved(_ new: ResolvedAddresses, at port: PortIndex) {
    let list: [Allowed] = new.enumerated().map {
      let set = ResolvedAddressSet(name: "resolved_\(port.number)_\($0)", $1.value)
      return Allowed(ports: $1.key, addresses: set)
    }
    sets[port] = list.isEmpty ? nil : list
  }

  mutating func track(_ filters: [PortIndex: PortFilter]) {
    let wanted = Set(filters.lazy.filter { $1.externalNames != .all }.map(\.key))
    for port in portsWithDNSRedirect.subtracting(wanted) { draining[port] = Self.drainSeconds }
    portsWithDNSRedirect = wanted
  }

  mutating func setInterceptedNames(_ names: [PortIndex: [String]]) {
    for port in interceptedNames.keys where names[port] == nil {
      draining[port] = Self.drainSeconds
    }
    interceptedNames = names
  }

  mutating func forget(_ port: PortIndex) {
    interceptedNames[port] = nil
    resolverClients.remove(port)
    portsWithDNSRedirect.remove(port)
    draining[port] = nil
  }

  /// Call once per second. Returns whether a redirect has changed.
  mutating func age() -> Bool {
    defer { draining = draining.filter { $1 > 1 }.mapValues { $0 - 1 } }
    return draining.values.contains(1)
  }

  func redirect(for ports: [PortIndex], from source: IPv4Address?) -> DNSRedirect? {
    let resolver = SocketAddress(OverlayDNS.resolverAddress, port: resolverPort)
    var redirect = DNSRedirect(.responses, to: resolver, from: source)
    redirect.names = ports.compactMap { interceptedNames[$0] }.first ?? []
    guard !portsWithDNSRedirect.isDisjoint(with: ports) else {
      let isDraining: Bool = ports.contains { draining[$0] != nil }
      return isDraining || !redirect.names.isEmpty ? redirect : nil
    }
    redirect.scope = resolverClients.isDisjoint(with: ports) ? .allServers : .externalServers
    return redirect
  }
}
