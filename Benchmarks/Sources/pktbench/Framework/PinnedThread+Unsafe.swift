// SPDX-License-Identifier: Apache-2.0

// Proof of safety: the array is passed with its length, and the call keeps no pointer.

import CLinux

extension PinnedThread {
  /// Confines this thread, and what it starts later, to `cores`. An empty list changes nothing.
  static func restrict(to cores: [Int]) {
    guard !cores.isEmpty else { return }
    _ = unsafe clinux_restrict_thread(0, cores.map { UInt32($0) }, cores.count)
  }
}
