// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Tuning

/// Process lookups in `/proc`.
enum ProcessLookup {
  /// All PIDs in ascending order.
  static var all: [Int32] { SystemFiles().entries(of: "/proc").compactMap { Int32($0) }.sorted() }

  /// Returns a process's command name.
  static func name(of process: Int32) -> String {
    KernelFeatureProbes.lines(of: "/proc/\(process)/comm").joined().joined(separator: " ")
  }

  /// Returns a process that has the socket open; nil for a kernel socket.
  static func owner(ofSocket inode: String) -> Int32? {
    all.first { process in
      SystemFiles().entries(of: "/proc/\(process)/fd").contains {
        SystemFiles().destination(of: "/proc/\(process)/fd/\($0)") == "socket:[\(inode)]"
      }
    }
  }
}
