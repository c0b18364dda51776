// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import HostNetwork

/// Read-only access to sysfs, procfs and other host files. Unreadable files are treated as missing.
package struct SystemFiles {
  /// A prefix for all paths: empty for the real host, or a fixture directory in tests.
  let root: String

  package init(root: String = "") { self.root = root }

  package func exists(_ path: String) -> Bool {
    FileManager.default.fileExists(atPath: root + path)
  }

  package func isSocket(_ path: String) -> Bool {
    let attributes = try? FileManager.default.attributesOfItem(atPath: root + path)
    return attributes?[.type] as? FileAttributeType == .typeSocket
  }

  /// Returns a directory's sorted entries.
  package func entries(of directory: String) -> [String] {
    ((try? FileManager.default.contentsOfDirectory(atPath: root + directory)) ?? []).sorted()
  }

  package func destination(of link: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: root + link)
  }

  /// Returns a file's lines, split into whitespace-separated fields.
  package func lines(of path: String) -> [[String]] { KernelFeatureProbes.lines(of: root + path) }

  /// Returns a file's first field.
  package func word(_ path: String) -> String? { lines(of: path).first?.first }

  /// Parses a file's first field as a decimal or `0x` hexadecimal number.
  package func number(_ path: String) -> Int? {
    word(path).flatMap { $0.hasPrefix("0x") ? Int($0.dropFirst(2), radix: 16) : Int($0) }
  }

  /// Returns the field after `words` in the first line that starts with them.
  package func value(in path: String, after words: String...) -> String? {
    lines(of: path).first { $0.starts(with: words) }?.dropFirst(words.count).first
  }

  /// Returns the basename of a symlink's target, such as a driver name in sysfs.
  package func name(behind link: String) -> String? {
    destination(of: link)?.split(separator: "/").last.map(String.init)
  }

  /// Parses a CPU list file, like `0-3,8`.
  package func cores(_ path: String) -> [Int] {
    (word(path) ?? "").split(separator: ",").flatMap { range -> [Int] in
      let ends: [UInt16] = range.split(separator: "-").compactMap { UInt16($0) }
      guard let first = ends.first, let last = ends.last, first <= last else { return [] }
      return Array(Int(first)...Int(last))
    }
  }

  /// The `isolcpus=` cores. They are absent from the default affinity mask, but threads can be
  /// pinned to them.
  package var isolatedCores: [Int] { cores("/sys/devices/system/cpu/isolated") }
}
