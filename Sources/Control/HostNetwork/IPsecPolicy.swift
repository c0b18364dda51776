// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// A policy of the host's own IPsec (`ip xfrm policy`) that may concern UDP.
///
/// Only packets that pass the kernel's stack obey it.
package struct IPsecPolicy: Equatable, Sendable {
  /// Whether it is for what arrives, and not for what is sent.
  package let isInbound: Bool
  /// Whether it is only for datagrams from certain ports.
  package let namesSourcePort: Bool
  private let local: UnderlayPrefix
  private let remote: UnderlayPrefix
  /// What it asks of source and destination port, if anything.
  private let ports: [MaskedPort]
  /// Whether it lets packets pass as they are.
  private let isBypass: Bool
  private let isForOneInterface: Bool
  /// The lowest decides.
  fileprivate let priority: UInt32

  private struct MaskedPort: Equatable {
    let value: UInt16
    let mask: UInt16
  }

  fileprivate static let call: String = "XFRM_MSG_GETPOLICY"

  /// Reads `xfrm_userpolicy_info` of linux/xfrm.h and its attributes; nil for a policy that cannot
  /// concern us, as those for a mark, an interface of xfrm or one socket.
  fileprivate init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    let bytes = reply.payload
    let attributes = try NetlinkAttribute.parse(bytes.dropFirst(168), call: Self.call)
    let direction = bytes.number(at: 160, size: 1)
    let family = Int32(bytes.number(at: 40, size: 2))
    guard family == AF_INET || family == AF_INET6, direction <= 1,
      [0, IPPROTO_UDP].contains(Int(bytes.number(at: 44, size: 1))),
      attributes[type: 21]?.payload.number(at: 0, size: 4) ?? 0 == 0,
      attributes[type: 31]?.uint32 ?? 0 == 0
    else { return nil }
    func prefix(at offset: Int, lengthAt: Int) -> UnderlayPrefix {
      UnderlayPrefix(
        UnderlayAddress(bytes: bytes.dropFirst(offset).prefix(family == AF_INET ? 4 : 16)) ?? .any,
        clamping: UInt8(bytes.number(at: lengthAt, size: 1)))
    }
    func port(at offset: Int) -> UInt16 { UInt16(bytes.number(at: offset, size: 2)).bigEndian }
    let (destination, source) = (prefix(at: 0, lengthAt: 42), prefix(at: 16, lengthAt: 43))
    isInbound = direction == 0
    (local, remote) = direction == 0 ? (destination, source) : (source, destination)
    ports = [32, 36].map { MaskedPort(value: port(at: $0), mask: port(at: $0 + 2)) }
      .filter { $0.mask != 0 }
    namesSourcePort = port(at: 38) != 0
    isBypass = bytes.number(at: 161, size: 1) == 0 && attributes[type: 5] == nil
    isForOneInterface = bytes.number(at: 48, size: 4) != 0
    priority = bytes.number(at: 152, size: 4)
  }

  /// Whether it wants IPsec for some datagrams between two addresses at these ports, or refuses
  /// them; false if it lets all of them pass, and nil if it leaves that to later policies.
  package func protects(
    _ own: UnderlayAddress, _ other: UnderlayAddress, at used: Set<UInt16>
  ) -> Bool? {
    guard local.contains(own), remote.contains(other),
      ports.allSatisfy({ port in used.contains { ($0 ^ port.value) & port.mask == 0 } })
    else { return nil }
    return !isBypass ? true : ports.isEmpty && !isForOneInterface ? false : nil
  }
}

extension NetlinkSocket {
  /// The policies, in the order in which they decide; for a socket of the family `xfrm`.
  mutating func ipsecPolicies() throws(HostNetworkError) -> [IPsecPolicy] {
    let message = NetlinkMessage(type: 0x15, header: rtgenmsg())
    // The kernel lists the newest first, and of equals the oldest decides.
    return try dump(message, call: IPsecPolicy.call) { (reply) throws(HostNetworkError) in
      try IPsecPolicy(reply)
    }.reversed().sorted { $0.priority < $1.priority }
  }
}

/// Hears that policies of IPsec come, go or expire in a namespace.
package struct IPsecMonitor: ~Copyable, Sendable {
  private var socket: NetlinkSocket

  /// Begins to listen in the calling thread's network namespace; throws on a kernel without IPsec.
  package init() throws(HostNetworkError) {
    // XFRMNLGRP_EXPIRE and XFRMNLGRP_POLICY.
    socket = try NetlinkSocket(family: .xfrm, listeningTo: [2, 4], receiveBufferLength: 0)
  }

  /// The descriptor to poll; valid while the monitor lives.
  package var descriptor: Int32 { socket.descriptor }

  /// Takes what was heard, which says no more than that policies are to be read again.
  package mutating func drain() {
    for _ in 0..<1024 where (try? socket.receive(call: "monitor")) == nil { return }
  }
}
