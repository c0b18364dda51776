// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// The multicast groups of one port, as its reports show them.
///
/// A group ends only after a leave that no report contradicts. Silence ends nothing, because a
/// container's firewall may drop the queries.
struct PortGroups: Equatable {
  /// A port with more groups gets all.
  static let countMax: Int = 256
  /// Each new group causes a message to every neighbour. A port with more between two calls of
  /// `renewBudget` gets all groups.
  private static let joinCountMax: Int = 2 * countMax
  /// A check sends a query in each of its first two seconds, and then waits for the answers.
  private static let checkSeconds: Int = 4
  private static let lastQuerySecond: Int = 3

  private(set) var joined: Set<UnderlayAddress> = []
  /// The groups that the port may have left, with the seconds until they end.
  private var leaving: [UnderlayAddress: Int] = [:]
  /// The seconds until `joined` is complete.
  private var surveySeconds: Int = 0
  private var joinCount: Int = 0
  /// Whether the port has exceeded its limit of groups or of reports.
  private(set) var hasOverflowed: Bool = false

  var isComplete: Bool { surveySeconds == 0 && !hasOverflowed }
  /// Whether `tick` has work to do.
  var isChecking: Bool { surveySeconds > 0 || !leaving.isEmpty }

  /// Returns whether the port's listeners have changed.
  @discardableResult
  mutating func join(_ group: UnderlayAddress) -> Bool {
    leaving[group] = nil
    guard !joined.contains(group), !hasOverflowed else { return false }
    guard joined.count < Self.countMax, joinCount < Self.joinCountMax else { return overflow() }
    joinCount += 1
    return joined.insert(group).inserted
  }

  mutating func leave(_ group: UnderlayAddress) {
    if joined.contains(group), leaving[group] == nil { leaving[group] = Self.checkSeconds }
  }

  /// Returns whether that is news.
  mutating func overflow() -> Bool {
    defer { (hasOverflowed, joined, leaving) = (true, [], [:]) }
    return !hasOverflowed
  }

  mutating func renewBudget() { joinCount = 0 }

  /// Asks the port for all its groups. Until the queries are answered, the port gets every group.
  mutating func beginSurvey(isQueried: Bool = true) {
    if hasOverflowed { self = PortGroups() }
    if isQueried { surveySeconds = Self.checkSeconds }
  }

  /// Call every second. Returns the groups to query; nil stands for all.
  mutating func tick() -> [UnderlayAddress?] {
    var queries: [UnderlayAddress?] = surveySeconds >= Self.lastQuerySecond ? [nil] : []
    surveySeconds = max(0, surveySeconds - 1)
    for (group, seconds) in leaving {
      if seconds >= Self.lastQuerySecond { queries.append(group) }
      leaving[group] = seconds > 1 ? seconds - 1 : nil
      if seconds == 1 { joined.remove(group) }
    }
    return queries
  }
}
