// SPDX-License-Identifier: Apache-2.0

internal import Routing

/// Encodes this host's record, reusing the JSON of the containers that have not changed.
struct HostRecordEncoder {
  private var members: [ContainerRecord] = []
  /// The JSON of each element of `members`.
  private var encoded: [String] = []

  mutating func body(of record: HostRecord) -> String {
    let (removed, added) = record.members.changedSlices(since: members)
    encoded.replaceSubrange(removed.indices, with: added.map { ReplicatedRecord.body($0) })
    members = record.members
    var rest: HostRecord = record
    rest.members = []
    // Quotes are escaped within JSON strings, so only the key itself can match.
    let parts: [Substring] = ReplicatedRecord.body(rest).split(separator: #""members":[]"#)
    guard parts.count == 2 else { return ReplicatedRecord.body(record) }
    return #"\#(parts[0])"members":[\#(encoded.joined(separator: ","))]\#(parts[1])"#
  }
}
