// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import HostAPI
import Posix

/// The body of `POST /podman/labels`. podman passes no labels to its network plugins.
package struct PodmanLabelsRequest: StrictRequest {
  /// How long podman itself waits for its database.
  package static let lockSecondsMax: Int = 100

  /// The full container ID.
  package let container: String
  package let netns: String
  /// The path of podman's `db.sql`; nil to find the database through `storage.conf`.
  package let database: String?

  package static let fields: [(name: String, accepted: String)] = [
    ("container", "a container ID of 64 hexadecimal digits"),
    ("netns", AttachRequest.accepted("netns")),
    ("database", "the absolute path of podman's db.sql"),
  ]

  /// For a network plugin, whose parent or grandparent is podman.
  package init(container: String, netns: String) {
    (self.container, self.netns) = (container, netns)
    let status: String? = Files.text("/proc/\(getppid())/status", limit: .max)
    let grandparent: Substring? = status?.split(separator: "\n")
      .first { $0.hasPrefix("PPid:") }?.split(separator: "\t").last
    database = Self.database(of: "\(getppid())") ?? grandparent.flatMap(Self.database)
  }

  package init(container: String, netns: String, database: String?) {
    (self.container, self.netns, self.database) = (container, netns, database)
  }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    container = try values.decode(String.self, forKey: .container)
    netns = try values.decode(String.self, forKey: .netns)
    database = try values.decodeIfPresent(String.self, forKey: .database)
  }

  /// podman keeps the file open, wherever its options have put it.
  private static func database(of process: Substring) -> String? {
    let folder: String = "/proc/\(process)/fd"
    return Files.entries(of: folder).lazy.compactMap { Files.linkTarget(of: "\(folder)/\($0)") }
      .first { $0.hasSuffix("/db.sql") }
  }

  func check() throws(RequestValidationError) {
    let checks: [(field: String, holds: Bool)] = [
      ("container", DockerName.isIdentifier(container)),
      ("netns", netns.hasPrefix("/") && netns.utf8.count <= 4096),
      ("database", database.map { $0.hasPrefix("/") && $0.hasSuffix("/db.sql") } ?? true),
    ]
    for (field, holds) in checks where !holds {
      throw Self.invalid(field, "invalid \(field)")
    }
  }
}
