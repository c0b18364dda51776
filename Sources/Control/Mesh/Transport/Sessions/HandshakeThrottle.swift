// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh
internal import Telemetry

/// Limits the rate of inbound handshakes so that a flood does not lock other hosts out.
///
/// Sources whose recent handshakes did not finish share a small budget. TCP has verified the source
/// addresses.
struct HandshakeThrottle: Sendable {
  /// The number of sources in one period, after which the next period begins early.
  static let sourceCountMax: Int = 8192
  private static let period: Duration = .seconds(30)
  private static let unfinishedCountMax: Int = 2

  /// The number of unfinished handshakes of each source, in this period.
  private var current: [UnderlayAddress: Int] = [:]
  /// The number of unfinished handshakes of each source, in the previous period.
  private var previous: [UnderlayAddress: Int] = [:]
  private var periodEnd = MeshInstant(nanoseconds: 0)
  /// The handshake rate shared by sources with several unfinished handshakes.
  private var suspectBudget = TokenBucket(countMax: 64, pause: .milliseconds(50))
  /// The handshake rate shared by all other sources.
  private var generalBudget = TokenBucket(countMax: 1024, pause: .milliseconds(2))

  var sourceCount: Int { current.count + previous.count }

  /// Counts an attempt, and returns whether the handshake may begin.
  mutating func admit(_ address: UnderlayAddress, now: MeshInstant) -> Bool {
    if periodEnd <= now || current.count >= Self.sourceCountMax {
      previous = periodEnd.advanced(by: Self.period) <= now ? [:] : current
      (current, periodEnd) = ([:], now.advanced(by: Self.period))
    }
    current[address.handshakeSource, default: 0] += 1
    return isSuspect(address) ? suspectBudget.take(now: now) : generalBudget.take(now: now)
  }

  private func isSuspect(_ address: UnderlayAddress) -> Bool {
    let source: UnderlayAddress = address.handshakeSource
    return current[source, default: 0] + previous[source, default: 0] > Self.unfinishedCountMax
  }

  mutating func recordSuccess(of address: UnderlayAddress) {
    (current[address.handshakeSource], previous[address.handshakeSource]) = (nil, nil)
  }
}

extension UnderlayAddress {
  /// An IPv4 address, or an IPv6 /48, all of which a single machine may hold.
  fileprivate var handshakeSource: UnderlayAddress {
    isIPv6 ? UnderlayAddress(IPv6Address(high: mapped.high & ~0xFFFF, low: 0)) : self
  }
}
