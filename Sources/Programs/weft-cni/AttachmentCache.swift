// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
import Reports

/// Which attachments were made for which containers of one network, a file for each.
///
/// weftd knows a container by its namespace, which `GC` never names and `DEL` not always. The files
/// are beside its socket, so they last as long as namespaces do.
struct AttachmentCache {
  /// What an attachment is known by.
  struct Entry: Codable {
    var netns: String
    /// Tells it from a later one at the same path; nil until it is attached.
    var mac: MACAddress?
  }

  private let directory: URL

  init(_ invocation: CNIInvocation) {
    directory = URL(filePath: "\(invocation.socket).cni/\(invocation.network)")
  }

  /// Everybody who has one.
  var guests: [CNIAttachmentID] {
    ((try? FileManager.default.contentsOfDirectory(atPath: directory.path)) ?? []).compactMap {
      CNIAttachmentID(words: $0.split(separator: " "))
    }
  }

  /// Nil if there is none.
  func read(_ attachmentID: CNIAttachmentID) -> Entry? {
    try? JSONDecoder().decode(Entry.self, from: Data(contentsOf: file(attachmentID)))
  }

  /// Keeps one, in place of the one before.
  func write(_ cacheEntry: Entry, for attachmentID: CNIAttachmentID) throws(PluginError) {
    do {
      try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
      try JSONCoding.compact(cacheEntry).write(to: file(attachmentID), options: .atomic)
    } catch {
      throw PluginError(.system, "cannot write to \(directory.path) (is it full?): \(error)")
    }
  }

  /// Removes one, if it is there.
  func remove(_ attachmentID: CNIAttachmentID) {
    try? FileManager.default.removeItem(at: file(attachmentID))
  }

  private func file(_ attachmentID: CNIAttachmentID) -> URL {
    directory.appending(path: attachmentID.description)
  }
}
