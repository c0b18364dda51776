// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import FoundationEssentials

/// A symbolic link for each container that weftd attaches itself, to its network namespace of now.
///
/// Addresses are kept by the path of a namespace, and Docker has another one at each start.
struct NamespaceLinks: Sendable {
  /// Where they are, each called by a short identifier.
  let folder: String

  /// What the interface is called in such a container; those of networks have a number.
  static let interface: String = "ethwe"

  /// The path of a container's link.
  func path(_ container: String) -> String { "\(folder)/\(container)" }

  /// Whether a container's link is that of its run with this first process.
  func leads(_ container: String, to process: Int32) -> Bool {
    Self.destination(of: path(container)) == Self.namespace(of: process)
  }

  /// Makes a link where there is none.
  func make(_ container: String, to process: Int32) throws(ServiceError) {
    do {
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      try FileManager.default.createSymbolicLink(
        atPath: path(container), withDestinationPath: Self.namespace(of: process))
    } catch {
      throw ServiceError(
        .failed, "no link can be made in \(folder); let weftd write beside its socket")
    }
  }

  /// Removes a link, if it is there.
  func remove(_ container: String) { try? FileManager.default.removeItem(atPath: path(container)) }

  /// Whether a process has not ended.
  static func lives(_ process: Int32) -> Bool { destination(of: namespace(of: process)) != nil }

  private static func namespace(of process: Int32) -> String { "/proc/\(process)/ns/net" }

  private static func destination(of path: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: path)
  }
}
