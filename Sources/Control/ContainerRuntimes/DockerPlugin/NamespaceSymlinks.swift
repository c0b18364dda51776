// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// Maintains a symlink from each container that weftd attaches to its current network namespace.
///
/// Allocations are keyed by namespace path, which Docker changes at each start. The symlink's path
/// is stable.
struct NamespaceSymlinks: Sendable {
  /// The directory of the symlinks, which are named by short container ID.
  let directory: String

  /// The interface name in these containers. Interfaces of Docker networks have a numeric suffix.
  static let interface: String = "ethwe"

  func path(_ container: String) -> String { "\(directory)/\(container)" }

  /// Whether the container's symlink resolves to `namespace`.
  func leads(_ container: String, to namespace: String) -> Bool {
    Self.areSame(path(container), namespace)
  }

  /// Creates the container's symlink, which must not exist yet.
  func make(_ container: String, to namespace: String) throws(ServiceError) {
    do {
      try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
      try FileManager.default.createSymbolicLink(
        atPath: path(container), withDestinationPath: namespace)
    } catch {
      throw ServiceError(
        .failed,
        "cannot create a symlink in \(directory); give weftd write access to its socket directory")
    }
  }

  func remove(_ container: String) { try? FileManager.default.removeItem(atPath: path(container)) }

  /// Whether the process is still running.
  static func lives(_ process: Int32) -> Bool { destination(of: namespace(of: process)) != nil }

  static func namespace(of process: Int32) -> String { "/proc/\(process)/ns/net" }

  /// Whether the path resolves to an existing namespace.
  static func exists(_ path: String) -> Bool { number(of: path) != nil }

  /// Whether two paths refer to the same namespace, even one that Docker has not created yet.
  static func areSame(_ one: String, _ other: String) -> Bool {
    if one == other || destination(of: one) == other { return true }
    return number(of: one).map { $0 == number(of: other) } ?? false
  }

  /// Returns the namespace's inode number, following our symlink and then a /proc link.
  private static func number(of path: String) -> String? {
    let target: String = destination(of: path) ?? path
    // A /proc link reads net:[INODE].
    if let name = [target, destination(of: target) ?? ""].first(where: { $0.hasPrefix("net:[") }) {
      return name.filter(\.isNumber)
    }
    return (try? FileManager.default.attributesOfItem(atPath: target)[.systemFileNumber]).map {
      "\($0)"
    }
  }

  private static func destination(of path: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: path)
  }
}
