// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet

/// Something that only one owner should have.
package enum ClaimedResource: Hashable, Sendable, CustomStringConvertible {
  /// The name by which commands refer to a service, on one host or, for nil, on all hosts.
  case name(String, on: PeerName?)
  /// A DNS name within one subnet.
  case networkName(String, in: IPv4Prefix)
  /// A virtual IP.
  case address(IPv4Address)
  /// A port of a virtual IP. With `isIPv6`, the address stands for an IPv6 address.
  case virtualPort(SocketAddress, PortBinding.Transport, isIPv6: Bool)
  case hostPorts(HostPorts)

  /// With `orMight`, a container's port at an address also overlaps a private port at any
  /// interface, because that interface may have the address.
  func overlaps(_ other: ClaimedResource, orMight: Bool = false) -> Bool {
    switch (self, other) {
    case (.name(let name, let host), .name(let otherName, let otherHost)):
      name == otherName && (host.includes(otherHost) || otherHost.includes(host))
    case (.hostPorts(let own), .hostPorts(let theirs)): own.overlaps(theirs, orMight: orMight)
    default: self == other
    }
  }

  package var description: String {
    switch self {
    case .name(let name, _): "the name \(name)"
    case .networkName(let name, let subnet): "the name \(name) in \(subnet)"
    case .address(let address): "\(address)"
    case .virtualPort(let socket, let transport, let isIPv6):
      "\(socket)/\(transport.rawValue)\(isIPv6 ? " in IPv6" : "")"
    case .hostPorts(let ports):
      "\(ports.scope.prefix)\(ports.range)/\(ports.transport.rawValue)"
        + (ports.isIPv6.map { $0 ? " in IPv6" : " in IPv4" } ?? "")
    }
  }
}

/// Consecutive ports at addresses of this host.
package struct HostPorts: Hashable, Sendable {
  package let range: ClosedRange<UInt16>
  package let transport: PortBinding.Transport
  /// Nil for all addresses.
  let scope: PortScope?
  /// Nil for both address families.
  let isIPv6: Bool?
  /// Whether these are the ports of a container's `-p`.
  private var isBinding: Bool = false

  package init(
    _ first: UInt16, count: UInt16 = 1, _ transport: PortBinding.Transport,
    at scope: PortScope? = nil, isIPv6: Bool? = nil
  ) {
    range = first...UInt16(clamping: Int(first) + Int(max(count, 1)) - 1)
    (self.transport, self.scope, self.isIPv6) = (transport, scope, isIPv6)
  }

  package init(_ binding: PortBinding) {
    let address: UnderlayAddress? =
      binding.hostAddress.map { UnderlayAddress($0) }
      ?? binding.hostIPv6.flatMap { $0 == .unspecified ? nil : UnderlayAddress($0) }
    self.init(
      binding.hostPort, count: binding.count, binding.transport,
      at: address.map(PortScope.address), isIPv6: binding.hostIPv6 != nil)
    isBinding = true
  }

  fileprivate func overlaps(_ other: HostPorts, orMight: Bool) -> Bool {
    guard transport == other.transport, range.overlaps(other.range),
      isIPv6.includes(other.isIPv6) || other.isIPv6.includes(isIPv6)
    else { return false }
    guard isBinding != other.isBinding else { return scope.overlaps(other.scope) }
    let (binding, service): (HostPorts, HostPorts) = isBinding ? (self, other) : (other, self)
    // As in `-p 80:80 -p [::]:80:80`, a binding for IPv6 may take that part of a port.
    guard binding.isIPv6 == false else { return false }
    if case .interface = service.scope, orMight { return true }
    return scope.overlaps(other.scope)
  }

  /// Whether nothing of the overlapping `other` lies outside of these ports.
  func covers(_ other: HostPorts) -> Bool {
    other.range.clamped(to: range) == other.range && scope.includes(other.scope)
      && isIPv6.includes(other.isIPv6)
  }
}

extension Optional where Wrapped: Equatable {
  /// Nil stands for all values.
  fileprivate func includes(_ other: Self) -> Bool { self == nil || self == other }
}
