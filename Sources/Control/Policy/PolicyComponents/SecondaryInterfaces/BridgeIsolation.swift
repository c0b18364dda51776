// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
package import Inet

/// Two local containers on one bridge that isolation keeps from exchanging packets there.
package struct BridgeIsolation: Hashable, Sendable {
  /// The containers' overlay addresses.
  package let client: IPv4Address
  package let server: IPv4Address
  /// The runtime's name of the network, or else the bridge interface.
  package let network: String

  /// Returns nil unless the ends are on one shared bridge, and either container blocks the other.
  init?(
    from client: (container: HostEndFirewall.Container, end: HostEnd),
    to server: (container: HostEndFirewall.Container, end: HostEnd), names: [String: String]
  ) {
    guard let bridge = server.end.sharedBridge, bridge == client.end.bridge,
      server.end.addresses.contains(where: client.container.firewall.blockedSources.contains)
        || client.end.addresses.contains(where: server.container.firewall.blockedSources.contains),
      let from = client.container.overlayAddresses.first?.ipv4,
      let to = server.container.overlayAddresses.first?.ipv4
    else { return nil }
    (self.client, self.server, network) = (from, to, names[bridge] ?? bridge)
  }

  /// Returns the pairs among `attempts` that are still isolated.
  static func all(
    of attempts: Set<IsolatedPorts>, among containers: [HostEndFirewall.Container],
    names: [String: String]
  ) -> Set<BridgeIsolation> {
    guard !attempts.isEmpty else { return [] }
    let ends = Dictionary(containers.flatMap { one in one.hostEnds.map { ($0.name, (one, $0)) } }) {
      $1
    }
    return Set(
      attempts.compactMap { attempt -> BridgeIsolation? in
        guard let client = ends[attempt.client], let server = ends[attempt.server] else {
          return nil
        }
        return BridgeIsolation(from: client, to: server, names: names)
      })
  }
}
