// SPDX-License-Identifier: Apache-2.0

public import Inet
internal import NIOCore
internal import Synchronization

/// A client that wanted more than its share of something.
public struct QuotaViolation: Hashable, Sendable {
  /// What clients share.
  public enum Resource: String, Sendable {
    case questions = "pending upstream queries; further ones fail"
    case exchanges = "upstream TCP queries; further ones fail"
    case queue = "queued queries; further ones are dropped"
    case connections = "connections; the longest idle ones are closed"
  }

  /// The address that it asks from.
  public let client: IPv4Address
  /// What it wanted more of.
  public let resource: Resource

  /// A sentence for people, with the client's name if it has one.
  public func message(name: String?) -> String {
    "\(client)\(name.map { " (\($0))" } ?? "") has reached its quota of the DNS server's "
      + "\(resource.rawValue); check what is sending so many queries"
  }
}

/// Who has used up a share lately; any thread may tell and ask.
final class QuotaViolationLog: Sendable {
  /// How long one is remembered.
  private static let memory: Duration = .seconds(60)
  /// How many are, so that forged senders fill neither the status nor the log.
  private static let countMax: Int = 16

  private let times: Mutex<[QuotaViolation: Duration]> = Mutex([:])
  private let note: @Sendable (NameServerEvent) -> Void

  init(_ note: @escaping @Sendable (NameServerEvent) -> Void) { self.note = note }

  /// Remembers it, and tells it if it is news.
  func add(_ client: IPv4Address, _ resource: QuotaViolation.Resource) {
    let (share, now) = (QuotaViolation(client: client, resource: resource), NIODeadline.time)
    let isNew: Bool = times.withLock { times in
      if times[share].map({ now - $0 >= Self.memory }) ?? true {
        times = times.filter { now - $0.value < Self.memory }
        guard times.count < Self.countMax else { return false }
      }
      return times.updateValue(now, forKey: share) == nil
    }
    if isNew { note(.usedUp(share)) }
  }

  /// Those of the last minute, by address.
  var current: [QuotaViolation] {
    let now: Duration = NIODeadline.time
    return times.withLock { $0.filter { now - $0.value < Self.memory }.map(\.key) }
      .sorted { ($0.client.bits, $0.resource.rawValue) < ($1.client.bits, $1.resource.rawValue) }
  }
}
