// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import HostNetwork

/// A host's files, sysfs and procfs among them, for reading; what cannot be read is not there.
package struct SystemFiles {
  /// What stands before each path: nothing for this host, a folder for an imitation of one.
  let root: String

  package init(root: String = "") { self.root = root }

  package func exists(_ path: String) -> Bool {
    FileManager.default.fileExists(atPath: root + path)
  }

  package func isSocket(_ path: String) -> Bool {
    let attributes = try? FileManager.default.attributesOfItem(atPath: root + path)
    return attributes?[.type] as? FileAttributeType == .typeSocket
  }

  /// The names in a folder, sorted.
  package func entries(of directory: String) -> [String] {
    ((try? FileManager.default.contentsOfDirectory(atPath: root + directory)) ?? []).sorted()
  }

  package func destination(of link: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: root + link)
  }

  /// The words of each line.
  package func lines(of path: String) -> [[String]] { KernelProbes.lines(of: root + path) }

  /// The first word.
  package func word(_ path: String) -> String? { lines(of: path).first?.first }

  /// The first word as a number: decimal, or hexadecimal after `0x`.
  package func number(_ path: String) -> Int? {
    word(path).flatMap { $0.hasPrefix("0x") ? Int($0.dropFirst(2), radix: 16) : Int($0) }
  }

  /// The word after `words`, in the first line that begins with them.
  package func value(in path: String, after words: String...) -> String? {
    lines(of: path).first { $0.starts(with: words) }?.dropFirst(words.count).first
  }

  /// The last part of where a link leads, by which sysfs names drivers, groups and masters.
  package func name(behind link: String) -> String? {
    destination(of: link)?.split(separator: "/").last.map(String.init)
  }

  /// The cores of a list like `0-3,8`.
  package func cores(_ path: String) -> [Int] {
    (word(path) ?? "").split(separator: ",").flatMap { range -> [Int] in
      let ends: [UInt16] = range.split(separator: "-").compactMap { UInt16($0) }
      guard let first = ends.first, let last = ends.last, first <= last else { return [] }
      return Array(Int(first)...Int(last))
    }
  }

  /// The cores that `isolcpus=` has taken from the scheduler.
  ///
  /// No process starts with them in its affinity, but each may pin a thread there.
  package var isolatedCores: [Int] { cores("/sys/devices/system/cpu/isolated") }
}
