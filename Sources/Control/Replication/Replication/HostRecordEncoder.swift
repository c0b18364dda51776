// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Routing

/// Encodes this host's record, reusing the JSON of the containers that have not changed.
struct HostRecordEncoder {
  /// The containers of the last encoded record.
  private var members: [ContainerRecord] = []
  /// The JSON of each element of `members`.
  private var encoded: [String] = []
  /// How many containers have been encoded so far.
  private(set) var encodedCount: Int = 0

  mutating func body(of record: HostRecord) -> String {
    guard record.usedRestrictions.isEmpty else { return ReplicatedRecord.body(record) }
    let (removed, added) = record.members.changedSlices(since: members)
    // The slices include the unchanged containers between the first change and the last.
    let positions: [MACAddress: Int] = Dictionary(zip(removed.map(\.mac), removed.indices)) { $1 }
    let bodies: [String] = added.map { member in
      if let index = positions[member.mac], members[index] == member { return encoded[index] }
      encodedCount += 1
      return ReplicatedRecord.body(member)
    }
    encoded.replaceSubrange(removed.indices, with: bodies)
    members = record.members
    var rest: HostRecord = record
    rest.members = []
    // Quotes are escaped within JSON strings, so only the key itself can match.
    let parts: [Substring] = ReplicatedRecord.body(rest).split(separator: #""members":[]"#)
    guard parts.count == 2 else { return ReplicatedRecord.body(record) }
    return #"\#(parts[0])"members":[\#(encoded.joined(separator: ","))]\#(parts[1])"#
  }
}
