// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import Nftables

// A range of ports has one chain and one rule that jumps there, whatever its length.
extension ServiceFrontend {
  /// Returns the frontend of a single port, or nil if this frontend does not serve the port.
  func narrowed(to port: UInt16, evenIfExcluded: Bool = false) -> ServiceFrontend? {
    guard key.ports.contains(port), evenIfExcluded || !excludedPorts.contains(port)
    else { return nil }
    guard key.isRange else { return self }
    var single: ServiceFrontend = self
    single.key = Key(key.address, port: port, key.transport)
    single.targets = Dictionary(targets.map { (SocketAddress($0.address, port: port), $1) }) { $1 }
    single.drainingBackends = Set(drainingBackends.map { SocketAddress($0.address, port: port) })
    return single
  }

  fileprivate var portMatch: NFTRule {
    NFTRule(
      .match(.transport, key.transport.value), .match(.destinationPort, .ports(key.ports.numbers)))
  }
}

extension [ServiceFrontend] {
  var rangeJumps: [NFTRule] {
    let ranges: Self = filter(\.key.isRange)
    return (ranges.filter { $0.key.address != nil } + ranges.filter { $0.key.address == nil }).map {
      one in
      one.portMatch.then(all: one.key.address.map { NFTRule(.to([$0])) } ?? .toHost).then(
        .jump(one.key.name))
    }
  }

  /// Matches the connections that a range has translated.
  var enteredRanges: [NFTRule] {
    filter { $0.key.isRange && !$0.targets.isEmpty }.map {
      $0.portMatch.then(.wasDNATed, .to($0.targets.keys.map(\.address).sorted()))
    }
  }
}

extension FirewallRules {
  /// Sets `excludedPorts` from the sockets of the calling thread's namespace. Returns the ports
  /// that are worth reporting, because they certainly belong to servers.
  mutating func excludeListenersFromRanges() throws(HostNetworkError) -> [UInt16] {
    let published: [(index: Int, transport: UInt8)] = hostFrontends.enumerated()
      .filter { $1.key.isRange && $1.yieldsToListeners }
      .map { ($0, $1.key.transport == .udp ? 17 : 6) }
    let forwarded: [Int] = redirections.indices.filter {
      redirections[$0].count > 1 && redirections[$0].isUDP
    }
    let transports = Set<UInt8>(published.map(\.transport) + (forwarded.isEmpty ? [] : [17]))
    guard !transports.isEmpty else { return [] }
    let sockets: ContainerSockets = try .readListeners(transports: transports)
    // A server's port has kept the forward from being made.
    for index in forwarded {
      let range = PortRange(redirections[index].port, count: redirections[index].count)
      redirections[index].excludedPorts =
        sockets.listeningPorts(among: range.numbers, transport: 17)
        .filter { sockets.mayBeClient(port: $0, transport: 17) }
    }
    var servers: Set<UInt16> = []
    for (index, transport) in published {
      let ports: [UInt16] = sockets.listeningPorts(
        among: hostFrontends[index].key.ports.numbers, transport: transport)
      hostFrontends[index].excludedPorts = ports
      servers.formUnion(ports.filter { !sockets.mayBeClient(port: $0, transport: transport) })
    }
    return servers.sorted()
  }
}
