// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet
internal import Nftables

/// Ports of the host that lead to one of its containers (destination NAT).
package struct PublishedPort: Equatable, Sendable {
  /// Which ports.
  let binding: PortBinding
  /// The container.
  let target: IPv4Address
  /// The host's address in the container's subnet.
  let host: IPv4Address
  /// Whether the container sees the addresses of machines outside, as it answers through this host.
  let keepsSource: Bool

  /// Describes ports that `PortBinding.check` has accepted.
  package init(
    _ binding: PortBinding, to target: IPv4Address, from host: IPv4Address, keepsSource: Bool
  ) {
    self.binding = binding
    self.target = target
    self.host = host
    self.keepsSource = keepsSource
  }

  /// Each port of UDP by itself, for flows that have to follow a change.
  var udpFrontends: [ServiceFrontend] {
    guard binding.transport == .udp else { return [] }
    let addresses: [IPv4Address?] = binding.hostAddress.map { [$0] } ?? [nil, Self.localhost]
    return ports.flatMap { hostPort, port in
      addresses.map { address in
        var entrance = ServiceFrontend(address, port: hostPort, isUDP: true)
        entrance.targets[SocketAddress(target, port: port)] = 1
        if keepsSource { entrance.localTargets = entrance.targets }
        return entrance
      }
    }
  }

  private var ports: [(host: UInt16, container: UInt16)] {
    (0..<binding.count).map { (binding.hostPort &+ $0, binding.port &+ $0) }
  }
}

// The kernel routes nothing from 127.0.0.1 to another interface unless `route_localnet` is set,
// which would open all that listens on the loopback, the API too, to containers whenever our table
// is missing. So such a client gets the host's address before conntrack sees it, and its own back
// once conntrack is done with the answer.
extension PublishedPort {
  private static let localhost = IPv4Address(bits: 0x7f00_0001)

  /// Translates what arrives from elsewhere; nil if that must not reach it.
  var arriving: NFTRule? {
    binding.isOnLoopback ? nil : translation(if: .match(.destination, not: .loopback))
  }

  /// Translates what the host itself sends.
  var own: NFTRule { translation(if: .match(.source, not: .loopback)) }

  /// Gives a client on the loopback the host's address; nil if it is not published there.
  var fromLoopback: NFTRule? {
    guard binding.hostAddress == nil || binding.isOnLoopback else { return nil }
    let place: NFTValue = binding.hostAddress.map(NFTValue.address) ?? .loopback
    return NFTRule(
      .match(.source, .localhost), .match(.destination, place), transport,
      .match(.destinationPort, range), .setSource(.address(host)))
  }

  /// Has the answers find such a client.
  static let toLoopback = NFTRule(
    .fromOverlay, .match(.source, .loopback), .match(.direction, .reply), .wasDNATed,
    .setDestination(.localhost))

  /// What matches the connections that were translated.
  var entered: NFTRule {
    NFTRule(
      .wasDNATed, .match(.destination, .address(target)), transport, .match(.originalPort, range))
  }

  private var transport: NFTStatement {
    .match(.transport, binding.transport == .tcp ? .tcp : binding.transport == .udp ? .udp : .sctp)
  }

  private var range: NFTValue {
    let last = UInt16(clamping: binding.hostPorts.upperBound - 1)
    return .ports(binding.hostPort...max(binding.hostPort, last))
  }

  private var targetPort: NFTOperand? {
    guard binding.hostPort != binding.port else { return nil }
    guard binding.count > 1 else { return .value(.port(binding.port)) }
    // nftables cannot add an offset to a port.
    return .map(.destinationPort, ports.map { NFTElement([.port($0)], value: .port($1)) })
  }

  private func translation(if condition: NFTStatement) -> NFTRule {
    NFTRule(
      condition, binding.hostAddress.map { .match(.destination, .address($0)) }, transport,
      .match(.destinationPort, range), .match(.destinationType, .local),
      .dnat(.value(.address(target)), port: targetPort))
  }
}
