// SPDX-License-Identifier: Apache-2.0

public import Inet
internal import NIOCore
internal import Synchronization

/// A DNS client that exceeded its quota of a shared resource.
public struct QuotaViolation: Hashable, Sendable {
  /// The resources with per-client quotas. Raw values complete the warning message.
  public enum Resource: String, Sendable {
    /// Pending upstream queries.
    case questions = "pending upstream queries; further ones fail"
    /// Upstream queries over TCP.
    case exchanges = "upstream TCP queries; further ones fail"
    case queue = "queued queries; further ones are dropped"
    case connections = "connections; the longest idle ones are closed"
  }

  public let client: IPv4Address
  public let resource: Resource

  /// Returns the warning for users, including the client's name if known.
  public func message(name: String?) -> String {
    "\(client)\(name.map { " (\($0))" } ?? "") has reached its quota of the DNS server's "
      + "\(resource.rawValue); check what is sending so many queries"
  }
}

/// A thread-safe record of recent quota violations.
final class QuotaViolationLog: Sendable {
  /// The retention of a violation.
  private static let memory: Duration = .seconds(60)
  /// The capacity, which keeps spoofed sources from flooding the status and the log.
  private static let countMax: Int = 16

  private let lastSeen: Mutex<[QuotaViolation: Duration]> = Mutex([:])
  private let logEvent: @Sendable (NameServerEvent) -> Void

  init(_ note: @escaping @Sendable (NameServerEvent) -> Void) { logEvent = note }

  /// Records a violation and emits an event if it is new.
  func add(_ client: IPv4Address, _ resource: QuotaViolation.Resource) {
    let (share, now) = (QuotaViolation(client: client, resource: resource), NIODeadline.time)
    let isNew: Bool = lastSeen.withLock { lastSeen in
      if lastSeen[share].map({ now - $0 >= Self.memory }) ?? true {
        lastSeen = lastSeen.filter { now - $0.value < Self.memory }
        guard lastSeen.count < Self.countMax else { return false }
      }
      return lastSeen.updateValue(now, forKey: share) == nil
    }
    if isNew { logEvent(.usedUp(share)) }
  }

  /// The violations of the last minute, sorted by address.
  var current: [QuotaViolation] {
    let now: Duration = NIODeadline.time
    return lastSeen.withLock { $0.filter { now - $0.value < Self.memory }.map(\.key) }
      .sorted { ($0.client.bits, $0.resource.rawValue) < ($1.client.bits, $1.resource.rawValue) }
  }
}
