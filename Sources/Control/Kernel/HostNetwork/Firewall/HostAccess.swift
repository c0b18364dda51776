// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Nftables

/// Who on the overlay may connect to the host itself, or route through it.
package struct HostAccess: Equatable, Sendable {
  /// The addresses that the host took only for services, exports and imports. Through these, other
  /// hosts and their containers reach only what Weft forwards.
  package var closed: [IPv4Prefix] = []
  /// All other addresses of weft0.
  package var open: [IPv4Prefix] = []
  package var localContainers: Set<IPv4Address> = []

  static let setName: String = "local_containers"

  package init() {}

  package func refuses(_ client: IPv4Address) -> Bool {
    !localContainers.contains(client)
      && closed.contains { subnet in
        open.isEmpty
          || subnet.contains(client) && !exceptions(in: subnet).contains { $0.contains(client) }
      }
  }

  private func exceptions(in subnet: IPv4Prefix) -> [IPv4Prefix] {
    open.filter { subnet.covers($0) }
  }

  /// Matches the clients of `refuses` at any destination: a route through one address of the host
  /// leads to all of its others.
  private var refusedClients: [NFTRule] {
    guard !closed.isEmpty else { return [] }
    let remote = NFTRule(.fromOverlay, .lookup([.source], in: Self.setName, negated: true))
    guard !open.isEmpty else { return [remote] }
    return closed.map { (subnet: IPv4Prefix) -> NFTRule in
      let inside: NFTRule = remote.then(.match(.source, .prefix(subnet)))
      return exceptions(in: subnet).reduce(inside) { $0.then(.match(.source, not: .prefix($1))) }
    }
  }

  /// An identity DNAT after Weft's own, which keeps later chains, such as those of `docker run -p`,
  /// from translating the connection.
  var translations: [NFTRule] { refusedClients.map { $0.then(.dnat(.field(.destination))) } }

  /// For forwarded packets that are neither translated nor part of a connection.
  var forwardRefusals: [NFTRule] { refusedClients.map { $0.then(.drop) } }

  /// The host answers as if nothing listened. ICMP passes, for ping and neighbour discovery.
  var inputRefusals: [NFTRule] {
    refusedClients.flatMap { (client: NFTRule) -> [NFTRule] in
      let opening: NFTRule = NFTRule(.state([.new]), .wasNotDNATed).then(all: client)
      return [
        opening.then(.match(.transport, .tcp), .resetTCP),
        opening.then(.match(.transport, not: .icmp), .reject),
      ]
    }
  }
}
