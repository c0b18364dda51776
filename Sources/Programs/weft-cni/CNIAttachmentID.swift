// SPDX-License-Identifier: Apache-2.0

/// The CNI identity of an attachment: container ID and interface name.
struct CNIAttachmentID: Decodable, Hashable, CustomStringConvertible {
  let containerID: String
  let ifname: String

  /// Space-separated, since neither field can contain a space.
  var description: String { "\(containerID) \(ifname)" }
}

extension CNIAttachmentID {
  /// Parses the two fields of `description`.
  init?(words: [Substring]) {
    guard words.count == 2 else { return nil }
    self.init(containerID: String(words[0]), ifname: String(words[1]))
  }
}

/// The attachments that a `GC` request lists as still valid.
struct ValidAttachments: Decodable {
  private enum Key: String, CodingKey, CaseIterable {
    case valid = "cni.dev/valid-attachments"
    /// The key in early versions of the specification.
    case earlier = "cni.dev/attachments"
  }

  /// The attachments to keep. Nil if the request has no list, so that nothing is removed.
  private let attachments: Set<CNIAttachmentID>?

  init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: Key.self)
    // Go writes an empty list as null.
    attachments = try Key.allCases.first(where: container.contains).map {
      try container.decodeIfPresent(Set<CNIAttachmentID>.self, forKey: $0) ?? []
    }
  }

  /// Removes the `known` attachments that are no longer valid. Continues after errors and throws
  /// the first.
  func sweep(
    _ known: [CNIAttachmentID], _ remove: (CNIAttachmentID) throws(PluginError) -> Void
  ) throws(PluginError) {
    var failure: PluginError?
    for attachmentID in known where attachments?.contains(attachmentID) == false {
      do { try remove(attachmentID) } catch { failure = failure ?? error }
    }
    if let failure { throw failure }
  }
}
