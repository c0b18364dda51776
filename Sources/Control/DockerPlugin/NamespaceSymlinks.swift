// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import FoundationEssentials

/// A symbolic link for each container that weftd attaches itself, to its network namespace of now.
///
/// Addresses are kept by the path of a namespace, and Docker has another one at each start.
struct NamespaceSymlinks: Sendable {
  /// Where they are, each called by a short identifier.
  let directory: String

  /// What the interface is called in such a container; those of networks have a number.
  static let interface: String = "ethwe"

  /// The path of a container's link.
  func path(_ container: String) -> String { "\(directory)/\(container)" }

  /// Whether a container's link leads to a namespace.
  func leads(_ container: String, to namespace: String) -> Bool {
    Self.areSame(path(container), namespace)
  }

  /// Makes a link where there is none.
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

  /// Removes a link, if it is there.
  func remove(_ container: String) { try? FileManager.default.removeItem(atPath: path(container)) }

  /// Whether a process has not ended.
  static func lives(_ process: Int32) -> Bool { destination(of: namespace(of: process)) != nil }

  /// The path of a process's namespace.
  static func namespace(of process: Int32) -> String { "/proc/\(process)/ns/net" }

  /// Whether a path leads to a namespace.
  static func exists(_ path: String) -> Bool { number(of: path) != nil }

  /// Whether two paths lead to the same namespace, or will when Docker has made it.
  static func areSame(_ one: String, _ other: String) -> Bool {
    if one == other || destination(of: one) == other { return true }
    return number(of: one).map { $0 == number(of: other) } ?? false
  }

  /// The number of the namespace that a path leads to, by our link and that of a process.
  private static func number(of path: String) -> String? {
    let target: String = destination(of: path) ?? path
    // Of a process it reads net:[NUMBER].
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
