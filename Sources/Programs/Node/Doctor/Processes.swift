// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Tuning

/// The processes of this host, as `/proc` shows them.
enum Processes {
  /// Their numbers, ascending.
  static var all: [Int32] { SystemFiles().entries(of: "/proc").compactMap { Int32($0) }.sorted() }

  /// The name of one's program.
  static func name(of process: Int32) -> String {
    KernelProbes.lines(of: "/proc/\(process)/comm").joined().joined(separator: " ")
  }

  /// Who has a socket open; nil for the kernel's own.
  static func owner(ofSocket inode: String) -> Int32? {
    all.first { process in
      SystemFiles().entries(of: "/proc/\(process)/fd").contains {
        SystemFiles().destination(of: "/proc/\(process)/fd/\($0)") == "socket:[\(inode)]"
      }
    }
  }
}
