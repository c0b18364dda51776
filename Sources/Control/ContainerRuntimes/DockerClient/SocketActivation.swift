// SPDX-License-Identifier: Apache-2.0

import Posix

/// Tells, without connecting, whether a connection would make systemd start a service.
///
/// That is the case while only systemd has the listening socket open. A PID file or the unit's
/// state would not do: dockerd closes its listener at the beginning of a long shutdown, and a
/// connection that is queued after that starts it again.
package struct SocketActivation: Sendable {
  /// A service inherits its listener, but a search can miss a descriptor that is being renumbered.
  private static let searchCountMax: Int = 4

  private var file: FileStatus?
  /// Like `socket:[4711]`; nil unless systemd listens.
  private var listener: String?
  /// The path of the service's descriptor.
  private var descriptor: String?
  /// The number of fruitless searches in each of systemd's children.
  private var searchCounts: [String: Int] = [:]

  package init() {}

  /// False if systemd's descriptors cannot be read, as in a container or without privileges.
  /// Only the first call for a socket searches all of systemd's children.
  package mutating func wouldStartService(at path: String) -> Bool {
    guard let current: FileStatus = try? Files.status(of: path) else { return false }
    if current != file {
      (file, descriptor, searchCounts) = (current, nil, [:])
      listener = Self.name(of: "1") == "systemd" ? Self.listenerOfSystemd(at: current) : nil
    }
    return lacksService()
  }

  private mutating func lacksService() -> Bool {
    guard let listener else { return false }
    if let descriptor, Files.linkTarget(of: descriptor) == listener { return false }
    let before: [String: Int] = searchCounts
    (descriptor, searchCounts) = (nil, [:])
    for process in Self.childrenOfSystemd() {
      let count: Int = before[process] ?? 0
      searchCounts[process] = count
      guard count < Self.searchCountMax else { continue }
      // Between fork and exec, any child has all of systemd's descriptors.
      let name: String = Self.name(of: process)
      guard name != "systemd", !name.hasPrefix("(") else { continue }
      searchCounts[process] = count + 1
      descriptor = Self.descriptors(of: process).first { Files.linkTarget(of: $0) == listener }
      guard descriptor != nil else { continue }
      searchCounts = [:]
      return false
    }
    return true
  }

  /// Returns nil if another process has bound the path too, such as a dockerd started by hand. That
  /// process has replaced the file, although the kernel still lists systemd's socket by its name.
  private static func listenerOfSystemd(at file: FileStatus) -> String? {
    var bound: [String] = []
    for line in (Files.text("/proc/1/net/unix", limit: .max) ?? "").split(separator: "\n") {
      // The last columns are the state (01 is unconnected), the inode and the path.
      let columns: [Substring] = line.split(separator: " ", maxSplits: 7)
      guard columns.count == 8, columns[5] == "01",
        (try? Files.status(of: String(columns[7])))?.identity == file.identity
      else { continue }
      bound.append("socket:[\(columns[6])]")
    }
    let held = Set<String>(descriptors(of: "1").compactMap { Files.linkTarget(of: $0) })
    return bound.allSatisfy(held.contains) ? bound.first : nil
  }

  /// Returns all processes on a kernel without `CONFIG_PROC_CHILDREN`.
  private static func childrenOfSystemd() -> [String] {
    guard let list: String = Files.text("/proc/1/task/1/children", limit: .max) else {
      return Files.entries(of: "/proc").filter { Int32($0) != nil }
    }
    return list.split(separator: " ").map { String($0) }
  }

  private static func name(of process: String) -> String {
    String((Files.text("/proc/\(process)/comm", limit: 64) ?? "").dropLast())
  }

  private static func descriptors(of process: String) -> [String] {
    Files.entries(of: "/proc/\(process)/fd").map { "/proc/\(process)/fd/\($0)" }
  }
}
