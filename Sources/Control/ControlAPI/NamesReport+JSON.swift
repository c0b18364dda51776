// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

extension NamesReport {
  /// Where clients ask, as Weave writes it: the first address, or all of the host's.
  var weavesAddress: String { (addresses.first ?? resolver)?.description ?? "0.0.0.0" }

  /// The part `DNS` of Weave's report.
  var weaveReport: OrderedJSON {
    .object([
      ("Domain", .text(domain)),
      ("Upstream", .unstartedList(allServers.map { .text($0) })),
      ("Address", .text("\(weavesAddress):\(port)")), ("TTL", .integer(Int(timeToLive))),
      (
        "Entries",
        .unstartedList(
          (entries ?? []).map { entry in
            .object([
              ("Hostname", .text(entry.hostname)), ("Origin", .text("\(entry.origin.name)")),
              ("ContainerID", .text(entry.container)), ("Address", .text("\(entry.address)")),
              ("Version", .integer(Int(entry.version))),
              ("Tombstone", .integer(Int(entry.removedAt))),
            ])
          })
      ),
    ])
  }
}

/// A name as Weave's programs read it from `GET /name`.
struct WeaveName: Encodable {
  let entry: NameReport

  private enum CodingKeys: String, CodingKey {
    case containerID = "ContainerID"
    case origin = "Origin"
    case address = "Addr"
    case hostname = "Hostname"
    case version = "Version"
    case tombstone = "Tombstone"
  }

  func encode(to encoder: any Encoder) throws {
    var container = encoder.container(keyedBy: CodingKeys.self)
    try container.encode(entry.container, forKey: .containerID)
    try container.encode(entry.origin.name.bits, forKey: .origin)
    try container.encode(entry.address, forKey: .address)
    try container.encode(entry.hostname, forKey: .hostname)
    try container.encode(entry.version, forKey: .version)
    try container.encode(entry.removedAt, forKey: .tombstone)
  }
}
