// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet

extension FirewallRules {
  typealias BackendsByFrontend = [ServiceFrontend.Key: Set<IPv4Address>]

  /// A replica whose TCP connections through one service have to end.
  package struct LostBackend: Hashable, Sendable {
    fileprivate let address: IPv4Address
    /// The virtual IP.
    fileprivate let service: IPv4Address
    fileprivate let hostPorts: [PortRange]

    package init(_ address: IPv4Address, of service: IPv4Address, hostPorts: [PortRange]) {
      (self.address, self.service, self.hostPorts) = (address, service, hostPorts)
    }
  }

  /// Deletes the conntrack entries of backends that are not in `handled`. A client's next segment
  /// then reaches another replica or the host, and either answers with a reset. A probe makes a
  /// waiting client send that segment.
  func endLostConnections(except handled: Set<LostBackend>, isIPv6: Bool) throws(HostNetworkError) {
    let new = Dictionary(grouping: lostBackends.subtracting(handled), by: \.address)
    guard !new.isEmpty else { return }
    let ended: [ConntrackFlow] = try deleteTranslatedConnections(isIPv6: isIPv6) { flow in
      new[flow.target.address, default: []].contains {
        [flow.asked.address, flow.target.address].contains($0.service)
          || $0.hostPorts.contains { $0.contains(flow.asked.port) }
      }
    }
    // Strict conntrack takes up no running connection, and a firewall may drop invalid segments.
    if isConntrackStrict, !ended.isEmpty {
      var netlink = try NetlinkSocket(family: .netfilter)
      for flow in ended where flow.isOpen {
        try flow.recreateWithoutNAT(isIPv6: isIPv6, on: &netlink)
      }
    }
    guard !ended.isEmpty, let socket = TCPProbeSocket(isIPv6: isIPv6) else { return }
    for flow in ended where flow.isEstablished {
      let (client, server) = try flow.realEnds()
      socket.probe(client, from: server)
    }
  }

  /// Deletes the conntrack entries of unanswered SYNs to backends that have become unreachable.
  /// A retransmitted SYN would otherwise keep its DNAT, and go to the same backend.
  ///
  /// Returns all unreachable backends, which are `handled` in the next call.
  func moveUnansweredConnections(
    except handled: BackendsByFrontend, isIPv6: Bool
  ) throws(HostNetworkError) -> BackendsByFrontend {
    var unreachable: BackendsByFrontend = [:]
    var new: Set<IPv4Address> = []
    for frontend in hostFrontends where !frontend.unreachableBackends.isEmpty {
      unreachable[frontend.key] = frontend.unreachableBackends
      new.formUnion(frontend.unreachableBackends.subtracting(handled[frontend.key] ?? []))
    }
    guard !new.isEmpty else { return unreachable }
    _ = try deleteTranslatedConnections(isIPv6: isIPv6) {
      $0.isUnanswered && new.contains($0.target.address)
    }
    return unreachable
  }

  /// Deletes and returns the matching TCP entries that have DNAT.
  private func deleteTranslatedConnections(
    isIPv6: Bool, where matches: (ConntrackFlow) -> Bool
  ) throws(HostNetworkError) -> [ConntrackFlow] {
    let shorten: ConntrackFlow.IPv6Mapping = { prefix?.embedded(in: $0) ?? .defaultRouteProbe }
    return try ConntrackFlow.delete(transport: 6, shortening: isIPv6 ? shorten : nil) {
      $0.asked != $0.target && matches($0)
    }
  }
}
