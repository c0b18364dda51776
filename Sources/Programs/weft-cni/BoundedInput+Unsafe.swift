// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc

/// What another program writes for this one.
///
/// Sound: the kernel fills an array, and is told its length.
enum BoundedInput {
  /// Bytes that are read at most.
  private static let lengthMax: Int = 1 << 20
  /// What some editors begin a file with, and other plugins would stumble over.
  private static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

  /// All of it; `subject` is what errors call it.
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
