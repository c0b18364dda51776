// SPDX-License-Identifier: Apache-2.0

import Glibc
import Posix

/// A wrapper for execvp(3).
///
/// Sound: the argument list is NULL-terminated, and its strings are freed only if the call returns.
enum ProcessImage {
  /// Execs the command. Returns only on failure, with the error message.
  static func replace(by words: [String]) -> String {
    let copies = unsafe words.map { unsafe strdup($0) }
    defer { for index in words.indices { unsafe free(copies[index]) } }
    unsafe execvp(words.first ?? "", copies + [nil])
    return "\(Errno())"
  }
}
