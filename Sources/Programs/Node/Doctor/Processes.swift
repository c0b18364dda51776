// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import HostNetwork

/// The processes of this host, as `/proc` shows them.
enum Processes {
  /// Their numbers, ascending.
  static var all: [Int32] { entries(of: "/proc").compactMap { Int32($0) }.sorted() }

  /// The name of one's program.
  static func name(of process: Int32) -> String {
    KernelSurvey.lines(of: "/proc/\(process)/comm").joined().joined(separator: " ")
  }

  /// Who has a socket open; nil for the kernel's own.
  static func owner(ofSocket inode: String) -> Int32? {
    all.first { process in
      entries(of: "/proc/\(process)/fd").contains {
        destination(of: "/proc/\(process)/fd/\($0)") == "socket:[\(inode)]"
      }
    }
  }

  /// What is in a folder; nothing if it is gone.
  static func entries(of folder: String) -> [String] {
    ((try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []).sorted()
  }

  /// Where a link leads.
  static func destination(of link: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: link)
  }
}
