// SPDX-License-Identifier: Apache-2.0

/// One interface of one container, as runtimes name it.
struct CNIAttachmentID: Decodable, Hashable, CustomStringConvertible {
  let containerID: String
  let ifname: String

  /// Two words, as neither has a blank.
  var description: String { "\(containerID) \(ifname)" }
}

extension CNIAttachmentID {
  /// Reads a description back.
  init?(words: [Substring]) {
    guard words.count == 2 else { return nil }
    self.init(containerID: String(words[0]), ifname: String(words[1]))
  }
}

/// Who is still on a network, as `GC` says it.
struct ValidAttachments: Decodable {
  private enum Key: String, CodingKey, CaseIterable {
    case valid = "cni.dev/valid-attachments"
    /// What the specification called it at first.
    case earlier = "cni.dev/attachments"
  }

  /// Nil if nothing is said.
  private let guests: Set<CNIAttachmentID>?

  init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: Key.self)
    // Go writes an empty list as null.
    guests = try Key.allCases.first(where: container.contains).map {
      try container.decodeIfPresent(Set<CNIAttachmentID>.self, forKey: $0) ?? []
    }
  }

  /// Removes all that are not named, as far as it can; throws the first failure at the end.
  func sweep(
    _ known: [CNIAttachmentID], _ remove: (CNIAttachmentID) throws(PluginError) -> Void
  ) throws(PluginError) {
    var failure: PluginError?
    for attachmentID in known where guests?.contains(attachmentID) == false {
      do { try remove(attachmentID) } catch { failure = failure ?? error }
    }
    if let failure { throw failure }
  }
}
