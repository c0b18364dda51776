// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Inet
import Posix

/// Records the namespace of each attachment of a network, one file per attachment.
///
/// weftd identifies containers by namespace, which `GC` never supplies and `DEL` may omit. The
/// files are next to weftd's socket, so like namespaces they disappear on reboot.
struct AttachmentCache {
  /// The values that identify an attachment in weftd.
  struct Entry: Codable {
    var netns: String
    /// The container's MAC address, to tell apart attachments at one path; nil until attached.
    var mac: MACAddress?
  }

  private let directory: URL

  init(_ invocation: CNIInvocation) {
    directory = URL(filePath: "\(invocation.socket).cni/\(invocation.network)")
  }

  /// The IDs of all cached attachments.
  var attachments: [CNIAttachmentID] {
    Files.entries(of: directory.path).compactMap {
      CNIAttachmentID(words: $0.split(separator: " "))
    }
  }

  func read(_ attachmentID: CNIAttachmentID) -> Entry? {
    try? JSONDecoder().decode(Entry.self, from: Data(contentsOf: file(attachmentID)))
  }

  func write(_ cacheEntry: Entry, for attachmentID: CNIAttachmentID) throws(PluginError) {
    do {
      try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
      try JSONCoding.printable(cacheEntry).write(to: file(attachmentID), options: .atomic)
    } catch {
      throw PluginError(.system, "cannot write to \(directory.path) (is it full?): \(error)")
    }
  }

  func remove(_ attachmentID: CNIAttachmentID) {
    try? FileManager.default.removeItem(at: file(attachmentID))
  }

  private func file(_ attachmentID: CNIAttachmentID) -> URL {
    directory.appending(path: attachmentID.description)
  }
}
