// SPDX-License-Identifier: Apache-2.0

package import HostNetwork
package import Inet

/// A connection or DNS query that the data plane's flow table does not see.
package struct LoggedConnection: Hashable, Sendable {
  /// A local container appears with its overlay address, whichever interface it has used.
  package let client: UnderlaySocketAddress
  package let server: UnderlaySocketAddress
  /// The IP protocol number; 0 for a query.
  package let transport: UInt8
  /// The external name that the resolver was asked for; nil for a packet.
  package let query: String?
  package let outcome: LoggedPacket.Outcome
  package internal(set) var age: Duration = .zero

  init(query: String, from client: IPv4Address, isRefused: Bool, age: Duration) {
    outcome = isRefused ? .refused : .opened
    self.client = UnderlaySocketAddress(UnderlayAddress(client), port: 0)
    server = UnderlaySocketAddress(.any, port: 0)
    (transport, self.query, self.age) = (0, query, age)
  }

  /// Returns nil for a broadcast or multicast, and if no container is involved any longer.
  ///
  /// The host's tables log the client of a published port before the port is translated.
  init?(_ packet: LoggedPacket, isOfHost: Bool, among containers: [HostEndFirewall.Container]) {
    func owner(of address: UnderlayAddress) -> UnderlayAddress? {
      containers.first {
        $0.secondaryAddresses.contains(address) || $0.overlayAddresses.contains(address)
      }?.overlayAddresses.first
    }
    let sender: UnderlayAddress? = owner(of: packet.source)
    var receiver: UnderlayAddress? = owner(of: packet.destination)
    var port: UInt16 = packet.ports.destination
    for container in containers where isOfHost && receiver == nil {
      let targets: [UInt16] = container.bindings.compactMap {
        $0.target(ofPort: port, at: packet.destination, transport: packet.transport)
      }
      if let target = targets.first {
        (receiver, port) = (container.overlayAddresses.first, target)
      }
    }
    guard packet.destination.isUnicast, receiver != nil || sender != nil && !isOfHost else {
      return nil
    }
    client = UnderlaySocketAddress(sender ?? packet.source, port: packet.ports.source)
    server = UnderlaySocketAddress(receiver ?? packet.destination, port: port)
    transport = packet.transport
    query = nil
    outcome = packet.outcome
  }
}
