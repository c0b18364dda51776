// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerComponents
import FoundationEssentials
import Posix

/// Maintains a symlink from each container that weftd attaches to its current network namespace.
///
/// Allocations are keyed by namespace path, which Docker changes at each start. The symlink's path
/// is stable.
struct NamespaceSymlinks: NamespaceLinks {
  /// The directory of the symlinks, which are named by short container ID.
  let directory: String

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

  func remove(_ container: String) { Files.remove(path(container)) }

  func exists(_ path: String) -> Bool { Self.exists(path) }

  /// Whether the process is still running.
  static func lives(_ process: Int32) -> Bool {
    Files.linkTarget(of: "/proc/\(process)/ns/net") != nil
  }

  /// Whether the path resolves to an existing namespace.
  static func exists(_ path: String) -> Bool { number(of: path) != nil }

  /// Whether two paths refer to the same namespace, even one that Docker has not created yet.
  static func areSame(_ one: String, _ other: String) -> Bool {
    if one == other || Files.linkTarget(of: one) == other { return true }
    return number(of: one).map { $0 == number(of: other) } ?? false
  }

  /// Returns the namespace's inode number, following our symlink and then a /proc link.
  private static func number(of path: String) -> String? {
    let target: String = Files.linkTarget(of: path) ?? path
    // A /proc link reads net:[INODE].
    if let name = [target, Files.linkTarget(of: target) ?? ""].first(where: {
      $0.hasPrefix("net:[")
    }) {
      return name.filter(\.isNumber)
    }
    // A namespace that is gone has no number.
    return (try? FileManager.default.attributesOfItem(atPath: target)[.systemFileNumber]).map {
      "\($0)"
    }
  }
}
