// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
import Reports

/// Which attachments were made for which containers of one network, a file for each.
///
/// weftd knows a container by its namespace, which `GC` never names and `DEL` not always. The files
/// are beside its socket, so they last as long as namespaces do.
struct Receipts {
  /// What an attachment is known by.
  struct Receipt: Codable {
    var netns: String
    /// Tells it from a later one at the same path; nil until it is attached.
    var mac: MACAddress?
  }

  private let folder: URL

  init(_ invocation: Invocation) {
    folder = URL(filePath: "\(invocation.socket).cni/\(invocation.network)")
  }

  /// Everybody who has one.
  var guests: [Guest] {
    ((try? FileManager.default.contentsOfDirectory(atPath: folder.path)) ?? []).compactMap {
      Guest(words: $0.split(separator: " "))
    }
  }

  /// Nil if there is none.
  func read(_ guest: Guest) -> Receipt? {
    try? JSONDecoder().decode(Receipt.self, from: Data(contentsOf: file(guest)))
  }

  /// Keeps one, in place of the one before.
  func write(_ receipt: Receipt, for guest: Guest) throws(PluginError) {
    do {
      try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
      try JSONForm.compact(receipt).write(to: file(guest), options: .atomic)
    } catch {
      throw PluginError(.system, "cannot write to \(folder.path) (is it full?): \(error)")
    }
  }

  /// Removes one, if it is there.
  func remove(_ guest: Guest) { try? FileManager.default.removeItem(at: file(guest)) }

  private func file(_ guest: Guest) -> URL { folder.appending(path: guest.description) }
}
