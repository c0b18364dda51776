// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Posix

/// Reads another process's output with a size limit.
enum BoundedInput {
  /// In bytes.
  private static let lengthMax: Int = 1 << 20
  /// Stripped from the input, because delegated plugins would reject it.
  private static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

  /// Reads to EOF. `subject` names the input in error messages.
  static func read(_ descriptor: Int32, _ subject: String) throws(PluginError) -> Data {
    let bytes: [UInt8]
    do { bytes = try FileDescriptor.duplicating(descriptor).read(limit: lengthMax + 1) } catch {
      throw PluginError(.system, "cannot read \(subject) (\(error))")
    }
    guard bytes.count <= lengthMax else {
      throw PluginError(.unreadable, "\(subject) is longer than \(lengthMax) bytes")
    }
    return Data(bytes.dropFirst(bytes.starts(with: byteOrderMark) ? byteOrderMark.count : 0))
  }
}
