// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// A host IPsec policy (`ip xfrm policy`) that may apply to UDP.
///
/// It affects only packets that pass through the kernel stack.
package struct IPsecPolicy: Equatable, Sendable {
  package let isInbound: Bool
  /// Whether the selector restricts the source port.
  package let namesSourcePort: Bool
  private let local: UnderlayPrefix
  private let remote: UnderlayPrefix
  /// The selector's source and destination port constraints.
  private let ports: [MaskedPort]
  /// Whether the policy allows packets without transforming them.
  private let isBypass: Bool
  private let isForOneInterface: Bool
  /// The policy's precedence; the lowest value wins.
  fileprivate let priority: UInt32

  private struct MaskedPort: Equatable {
    let value: UInt16
    let mask: UInt16
  }

  fileprivate static let call: String = "XFRM_MSG_GETPOLICY"

  /// Parses `xfrm_userpolicy_info` (linux/xfrm.h). Returns nil for policies that cannot apply, such
  /// as those bound to a mark, an xfrm interface or a socket.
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

  /// Returns true if the policy encrypts or blocks any UDP between the addresses on these ports,
  /// false if it bypasses all of it, and nil if later policies decide.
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
  /// Returns the IPsec policies in priority order. Requires an `xfrm` socket.
  mutating func ipsecPolicies() throws(HostNetworkError) -> [IPsecPolicy] {
    let message = NetlinkRequestBuilder(type: 0x15, header: rtgenmsg())
    // The kernel dumps the newest first, but at equal priority the oldest wins.
    return try dump(message, call: IPsecPolicy.call) { (reply) throws(HostNetworkError) in
      try IPsecPolicy(reply)
    }.reversed().sorted { $0.priority < $1.priority }
  }
}

/// Monitors the addition, removal and expiry of IPsec policies.
package struct IPsecMonitor: ~Copyable, Sendable {
  private var socket: NetlinkSocket

  /// Subscribes in the calling thread's network namespace. Throws on a kernel without IPsec.
  package init() throws(HostNetworkError) {
    // XFRMNLGRP_EXPIRE and XFRMNLGRP_POLICY.
    socket = try NetlinkSocket(family: .xfrm, listeningTo: [2, 4], receiveBufferLength: 0)
  }

  /// The descriptor to poll; valid while the monitor lives.
  package var descriptor: Int32 { socket.descriptor }

  /// Discards pending notifications. The caller should then reread the policies.
  package mutating func drain() {
    for _ in 0..<1024 where (try? socket.receive(call: "monitor")) == nil { return }
  }
}
