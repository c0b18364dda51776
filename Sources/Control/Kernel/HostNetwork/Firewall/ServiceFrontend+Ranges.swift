// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import Nftables

// A range of ports has one chain and one rule that jumps there, whatever its length.
extension ServiceFrontend {
  /// Returns the frontend of a single port, or nil if this frontend does not serve the port.
  func narrowed(to port: UInt16) -> ServiceFrontend? {
    guard key.ports.contains(port), !excludedPorts.contains(port) else { return nil }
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

  /// Sets `excludedPorts` from the sockets of the calling thread's namespace. Returns those ports.
  mutating func excludeListenersFromRanges() throws(HostNetworkError) -> [UInt16] {
    let ranges: [Int] = indices.filter { self[$0].key.isRange && self[$0].yieldsToListeners }
    guard !ranges.isEmpty else { return [] }
    func transport(_ index: Int) -> UInt8 { self[index].key.transport == .udp ? 17 : 6 }
    let sockets: ContainerSockets = try .readListeners(transports: Set(ranges.map(transport)))
    for index in ranges {
      self[index].excludedPorts = sockets.listeningPorts(
        among: self[index].key.ports.numbers, transport: transport(index))
    }
    return Set(ranges.flatMap { self[$0].excludedPorts }).sorted()
  }
}
