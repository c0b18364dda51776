// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The prefix under which a NAT64 makes IPv4 addresses reachable (RFC 6052).
public struct NAT64Prefix: Equatable, Sendable {
  /// A DNS64 answers this name with its prefix around 192.0.0.170 or .171 (RFC 7050).
  public static let discoveryName: String = "ipv4only.arpa"

  private let template: [UInt8]
  /// The indices of the IPv4 address's bytes in `template`.
  private let places: [Int]

  /// Each prefix multiplies the dials and the probes.
  private static let countMax: Int = 4

  /// Returns the prefixes in the answers for `discoveryName`, whatever the answers' order.
  public static func all(in answers: [UnderlayAddress]) -> [NAT64Prefix] {
    var found: [NAT64Prefix] = []
    for prefix in answers.sorted().compactMap(Self.init) where !found.contains(prefix) {
      found.append(prefix)
    }
    return Array(found.prefix(countMax))
  }

  /// Returns nil unless the answer embeds a well-known address exactly once.
  private init?(answer: UnderlayAddress) {
    guard answer.isIPv6 else { return nil }
    // Prefixes have these numbers of bytes, and byte 8 is reserved (RFC 6052, section 2.2).
    let layouts: [[Int]] = [4, 5, 6, 7, 8, 12].map { (start: Int) in
      Array((start..<16).filter { $0 != 8 }.prefix(4))
    }
    let bytes: [UInt8] = (0..<16).map { (index: Int) in
      UInt8(truncatingIfNeeded: answer.mapped.number >> (120 - 8 * index))
    }
    for last: UInt8 in [170, 171] {
      let found: [[Int]] = layouts.filter { $0.map { bytes[$0] } == [192, 0, 0, last] }
      guard found.count == 1 else { continue }
      (template, places) = (
        Array(bytes[..<found[0][0]]) + repeatElement(0, count: 16 - found[0][0]), found[0]
      )
      return
    }
    return nil
  }

  /// Returns nil for an IPv6 address, and for an IPv4 address that is not public.
  public func translating(_ remote: UnderlaySocketAddress) -> UnderlaySocketAddress? {
    guard let bits: UInt32 = remote.address.ipv4?.bits, remote.isCandidate,
      !remote.address.isPrivate
    else { return nil }
    var bytes: [UInt8] = template
    for (index, place) in places.enumerated() {
      bytes[place] = UInt8(truncatingIfNeeded: bits >> (24 - 8 * index))
    }
    let number: UInt128 = bytes.reduce(0) { $0 << 8 | UInt128($1) }
    return UnderlaySocketAddress(UnderlayAddress(IPv6Address(number: number)), port: remote.port)
  }
}

extension [NAT64Prefix] {
  func translations(of remote: UnderlaySocketAddress) -> [UnderlaySocketAddress] {
    compactMap { $0.translating(remote) }
  }
}
