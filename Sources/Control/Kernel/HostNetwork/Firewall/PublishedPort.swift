// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet
internal import Nftables

/// A range of host ports forwarded to a local container with destination NAT.
package struct PublishedPort: Equatable, Sendable {
  let binding: PortBinding
  /// The container's address.
  package let target: IPv4Address
  /// The host's address in the container's subnet.
  let host: IPv4Address
  /// Whether external client addresses are preserved, as the container replies via this host.
  let keepsSource: Bool

  /// `binding` must have passed `PortBinding.check`.
  package init(
    _ binding: PortBinding, to target: IPv4Address, from host: IPv4Address, keepsSource: Bool
  ) {
    self.binding = binding
    self.target = target
    self.host = host
    self.keepsSource = keepsSource
  }

  /// One frontend per UDP port and address, for finding stale conntrack entries.
  func udpFrontends(in prefix: ContainerIPv6Prefix?) -> [ServiceFrontend] {
    guard binding.transport == .udp else { return [] }
    var ipv6: [IPv4Address: IPv6Address]?
    if let bound: IPv6Address = binding.hostIPv6, bound != .unspecified {
      ipv6 = [prefix?.embedded(in: bound) ?? StaleNATFlowMatcher.placeholder(for: bound): bound]
    }
    let addresses: [IPv4Address?] =
      (binding.hostAddress ?? ipv6?.keys.first).map { [$0] } ?? [nil, IPv4Address.localhost]
    return ports.flatMap { hostPort, port in
      addresses.map { address in
        var entrance = ServiceFrontend(address, port: hostPort, isUDP: true)
        entrance.targets[SocketAddress(target, port: port)] = 1
        entrance.ipv6 = ipv6
        if keepsSource { entrance.localTargets = entrance.targets }
        return entrance
      }
    }
  }

  private var ports: [(host: UInt16, container: UInt16)] {
    (0..<binding.count).map { (binding.hostPort &+ $0, binding.port &+ $0) }
  }
}

// The kernel routes 127.0.0.1 to other interfaces only with `route_localnet`, which would expose
// all loopback listeners, including the API, to containers whenever our table is missing. Instead,
// a loopback client's source is rewritten to the host address before conntrack, and restored in
// replies after conntrack.
extension PublishedPort {
  /// The DNAT rule for incoming traffic. Nil if the port is published only on loopback.
  var arriving: NFTRule? {
    binding.isOnLoopback ? nil : translation(if: .match(.destination, not: .loopback))
  }

  /// The DNAT rule for locally generated traffic.
  var own: NFTRule { translation(if: .match(.source, not: .loopback)) }

  /// Rewrites a loopback client's source to the host address. Nil if not published on loopback.
  var fromLoopback: NFTRule? {
    guard hostAddress == nil || binding.isOnLoopback else { return nil }
    let place: NFTValue = hostAddress ?? .loopback
    return NFTRule(
      .match(.source, .localhost), .match(.destination, place), transport,
      .match(.destinationPort, range), .setSource(.address(host)))
  }

  /// Restores 127.0.0.1 as the destination of replies to loopback clients.
  static let toLoopback = NFTRule(
    .fromOverlay, .match(.source, .loopback), .match(.direction, .reply), .wasDNATed,
    .setDestination(.localhost))

  /// Matches the connections translated for this port.
  var entered: NFTRule {
    NFTRule(
      .wasDNATed, .match(.destination, .address(target)), transport, .match(.originalPort, range))
  }

  /// Nil for all addresses of the table's family.
  private var hostAddress: NFTValue? {
    binding.hostAddress.map(NFTValue.address)
      ?? binding.hostIPv6.flatMap { $0 == .unspecified ? nil : .address6($0) }
  }

  private var transport: NFTStatement {
    .match(.transport, binding.transport.value)
  }

  var range: NFTValue {
    let last = UInt16(clamping: binding.hostPorts.upperBound - 1)
    return .ports(binding.hostPort...max(binding.hostPort, last))
  }

  private var targetPort: NFTNATOperand? {
    guard binding.hostPort != binding.port else { return nil }
    guard binding.count > 1 else { return .value(.port(binding.port)) }
    // nftables cannot add an offset to a port.
    return .map(.destinationPort, ports.map { NFTElement([.port($0)], value: .port($1)) })
  }

  private func translation(if condition: NFTStatement) -> NFTRule {
    NFTRule(
      condition, hostAddress.map { .match(.destination, $0) }, transport,
      .match(.destinationPort, range), .match(.destinationType, .local),
      .dnat(.value(.address(target)), port: targetPort))
  }
}
