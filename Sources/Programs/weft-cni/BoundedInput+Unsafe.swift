// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc

/// Reads another process's output with a size limit.
///
/// Sound: read(2) receives an array together with its length.
enum BoundedInput {
  /// In bytes.
  private static let lengthMax: Int = 1 << 20
  /// Stripped from the input, because delegated plugins would reject it.
  private static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

  /// Reads to EOF. `subject` names the input in error messages.
  static func read(_ descriptor: Int32, _ subject: String) throws(PluginError) -> Data {
    var all = Data()
    var piece = [UInt8](repeating: 0, count: 16384)
    while all.count <= lengthMax {
      let count = unsafe Glibc.read(descriptor, &piece, piece.count)
      if count == 0 { return all.starts(with: byteOrderMark) ? Data(all.dropFirst(3)) : all }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw PluginError(.system, "cannot read \(subject) (error \(errno))") }
      all += piece[..<count]
    }
    throw PluginError(.unreadable, "\(subject) is longer than \(lengthMax) bytes")
  }
}
