// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet

/// Applies the host's IPsec (xfrm) policies to underlay path selection.
///
/// The direct path bypasses the kernel stack and its policies, so hosts covered by a policy are
/// reached through kernel sockets.
struct IPsecPathSelector: Equatable {
  private static let reason: String = "this host has an IPsec policy for it (ip xfrm policy)"

  /// The maximum ESP overhead in bytes: tunnel IPv4 and UDP, header, IV, padding, trailer and ICV.
  private static let overheadMax: Int = 20 + 8 + 8 + 16 + 15 + 2 + 32

  /// The kernel's IPsec policies, in priority order.
  private var policies: [IPsecPolicy] = []
  /// The error from reading the policies, if any.
  private(set) var failure: String?
  /// The addresses of the underlay's interface.
  var addresses: [UnderlayAddress] = []
  /// UDP ports of outer packets, at either end.
  var ports: Set<UInt16> = []

  mutating func read(from host: any HostNetworking) {
    do {
      (policies, failure) = (try host.ipsecPolicies(), nil)
    } catch {
      failure = "cannot read the host's IPsec policies, so kernel sockets are used: \(error)"
    }
  }

  /// Why packets to a host are not sent directly; nil if they may be.
  func blocker(to host: UnderlayAddress) -> String? {
    failure
      ?? (protects(host, isInbound: false) || protects(host, isInbound: true) ? Self.reason : nil)
  }

  /// Reduces a route's MTU by the ESP overhead if a policy applies.
  func narrowing(_ route: SocketRoute, to host: UnderlayAddress) -> SocketRoute {
    guard protects(host, isInbound: false) else { return route }
    return SocketRoute(
      interface: route.interface, sourceAddress: route.sourceAddress,
      mtu: route.mtu - Self.overheadMax - host.extraHeaderLength)
  }

  /// Whether a host's packets must be received through the UDP sockets: either the kernel must
  /// check them, or a policy matches our source port, which a tunnel socket would take over.
  func needsSockets(for host: UnderlayAddress) -> Bool {
    failure != nil || protects(host, isInbound: true)
      || protects(host, isInbound: false) && policies.contains(where: \.namesSourcePort)
  }

  /// Whether a policy may stop applying to datagrams that leave from another port.
  var dependsOnSourcePort: Bool { failure != nil || policies.contains(where: \.namesSourcePort) }

  /// Whether the kernel must check a host's packets to a local address of any interface.
  func checks(_ host: UnderlayAddress, at own: UnderlayAddress) -> Bool {
    var selector: IPsecPathSelector = self
    selector.addresses = [own]
    return selector.needsSockets(for: host)
  }

  private func protects(_ host: UnderlayAddress, isInbound: Bool) -> Bool {
    addresses.contains { own in
      for policy in policies where policy.isInbound == isInbound {
        if let answer = policy.protects(own, host, at: ports) { return answer }
      }
      return false
    }
  }
}
