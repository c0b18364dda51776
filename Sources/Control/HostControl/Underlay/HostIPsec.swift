// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet

/// What the host's own IPsec asks of outer packets.
///
/// What is sent or taken directly passes the kernel's stack by, and so its policies. Hosts that one
/// is for are left to the kernel's sockets.
struct HostIPsec: Equatable {
  /// Why a host is reached through sockets, for people.
  private static let reason: String = "this host has an IPsec policy for it (ip xfrm policy)"

  /// Bytes that ESP adds at most: a tunnel's IPv4 and UDP, header, IV, padding, trailer and ICV.
  private static let overheadMax: Int = 20 + 8 + 8 + 16 + 15 + 2 + 32

  /// In the order in which they decide.
  private var policies: [IPsecPolicy] = []
  /// Why they are not known; nil if they are.
  private(set) var failure: String?
  /// The addresses of the underlay's interface.
  var addresses: [UnderlayAddress] = []
  /// UDP ports of outer packets, at either end.
  var ports: Set<UInt16> = []

  /// Asks the kernel anew.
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

  /// A route to a host, less the room that ESP may take on it.
  func narrowing(_ route: SocketRoute, to host: UnderlayAddress) -> SocketRoute {
    guard protects(host, isInbound: false) else { return route }
    return SocketRoute(
      interface: route.interface, sourceAddress: route.sourceAddress,
      mtu: route.mtu - Self.overheadMax - host.extraHeaderLength)
  }

  /// Whether the sockets have to receive what comes from a host: the kernel has to judge it, or a
  /// policy goes by our source port, which they have only while no tunnel socket has it.
  func needsSockets(for host: UnderlayAddress) -> Bool {
    failure != nil || protects(host, isInbound: true)
      || protects(host, isInbound: false) && policies.contains(where: \.namesSourcePort)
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
