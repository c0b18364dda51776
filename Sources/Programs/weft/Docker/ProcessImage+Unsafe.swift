// SPDX-License-Identifier: Apache-2.0

import Glibc

/// The program that this process runs.
///
/// Sound: the list ends with NULL, and its copies are freed only if the call comes back.
enum ProcessImage {
  /// Becomes the program that the first word names (execvp(3)); returns only why it did not.
  static func replace(by words: [String]) -> String {
    let copies = unsafe words.map { unsafe strdup($0) }
    defer { for index in words.indices { unsafe free(copies[index]) } }
    unsafe execvp(words.first ?? "", copies + [nil])
    return unsafe String(cString: strerror(errno))
  }
}
