// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Workloads

extension ScenarioRun {
  /// Creates a temporary directory for this run, with a path short enough for Unix sockets.
  func makeDirectory() throws -> String {
    let directory: String = Self.newDirectory().path
    atEnd { try? FileManager.default.removeItem(atPath: directory) }
    try FileManager.default.createDirectory(
      atPath: directory, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o700])
    return directory
  }

  /// Returns a unique temporary path that the next run removes if this process is killed.
  static func newDirectory() -> URL {
    URL(filePath: "\(top)/\(folderStart)\(getpid())-\(UUID().uuidString.prefix(8))")
  }

  /// The parent of temporary directories: `TMPDIR`, unless it is under `/run`, which is private to
  /// each `LabProcess`.
  private static var top: String {
    let wished: String = FileManager.default.temporaryDirectory.resolvingSymlinksInPath().path
    return (wished + "/").hasPrefix("/run/") ? "/tmp" : wished
  }

  /// The directory name prefix for this PID namespace. The owner's PID follows it.
  private static let folderStart: String = {
    let link: String? = try? FileManager.default.destinationOfSymbolicLink(
      atPath: "/proc/self/ns/pid")
    return "pktbench-\((link ?? "").filter(\.isNumber))-"
  }()

  /// Removes the temporary directories of killed runs. Their other resources died with the process.
  static func removeLeftovers() {
    let manager: FileManager = .default
    for name in (try? manager.contentsOfDirectory(atPath: top)) ?? []
    where name.hasPrefix(folderStart) {
      let path: String = "\(top)/\(name)"
      guard let owner = Int32(name.dropFirst(folderStart.count).prefix { $0 != "-" }),
        !manager.fileExists(atPath: "/proc/\(owner)"),
        (try? manager.attributesOfItem(atPath: path))?[.ownerAccountID] as? UInt == UInt(geteuid())
      else { continue }
      if manager.fileExists(atPath: "\(path)/\(DPDK.hugePageMark)") { DPDK.withdrawHugePages() }
      try? manager.removeItem(atPath: path)
    }
  }
}
