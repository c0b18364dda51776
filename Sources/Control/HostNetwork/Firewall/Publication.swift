// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Reports

/// Ports of the host that lead to one of its containers (destination NAT).
package struct Publication: Equatable, Sendable {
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
  var udpEntrances: [Entrance] {
    guard binding.transport == .udp else { return [] }
    let addresses: [IPv4Address?] = binding.hostAddress.map { [$0] } ?? [nil, Self.localhost]
    return ports.flatMap { hostPort, port in
      addresses.map { address in
        var entrance = Entrance(address, port: hostPort, isUDP: true)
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

// In the words of nft(8).
//
// The kernel routes nothing from 127.0.0.1 to another interface unless `route_localnet` is set,
// which would open all that listens on the loopback, the API too, to containers whenever our table
// is missing. So such a client gets the host's address before conntrack sees it, and its own back
// once conntrack is done with the answer.
extension Publication {
  private static let localhost: IPv4Address = IPv4Address(bits: 0x7f00_0001)
  private static let loopback: String = "127.0.0.0/8"

  /// Translates what arrives from elsewhere; nil if that must not reach it.
  var arriving: String? {
    binding.isOnLoopback ? nil : "ip daddr != \(Self.loopback) \(translation)"
  }

  /// Translates what the host itself sends.
  var own: String { "ip saddr != \(Self.loopback) \(translation)" }

  /// Gives a client on the loopback the host's address; nil if it is not published there.
  var fromLoopback: String? {
    guard binding.hostAddress == nil || binding.isOnLoopback else { return nil }
    let place: String = binding.hostAddress?.description ?? Self.loopback
    return "ip saddr \(Self.localhost) ip daddr \(place) \(asking) ip saddr set \(host)"
  }

  /// Has the answers find such a client.
  static let toLoopback: String =
    "iifname \"\(FirewallRules.interface)\" ip saddr \(loopback) ct direction reply ct status dnat"
    + " ip daddr set \(localhost)"

  /// What matches the connections that were translated.
  var entered: String {
    "ct status dnat ip daddr \(target) meta l4proto \(transport) ct original proto-dst \(range)"
  }

  private var transport: String { binding.transport.rawValue }
  private var asking: String { "\(transport) dport \(range)" }

  private var range: String {
    "\(binding.hostPort)" + (binding.count > 1 ? "-\(binding.hostPorts.upperBound - 1)" : "")
  }

  private var translation: String {
    let place: String = binding.hostAddress.map { "ip daddr \($0) " } ?? ""
    let rule = "\(place)\(asking) fib daddr type local dnat to \(target)"
    guard binding.hostPort != binding.port else { return rule }
    guard binding.count > 1 else { return "\(rule):\(binding.port)" }
    // nftables cannot add an offset to a port.
    let pairs: String = ports.map { "\($0.host) : \($0.container)" }.joined(separator: ", ")
    return "\(rule) : \(transport) dport map { \(pairs) }"
  }
}
