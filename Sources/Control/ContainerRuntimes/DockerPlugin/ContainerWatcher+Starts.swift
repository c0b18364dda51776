// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import FoundationEssentials

extension ContainerWatcher {
  /// Keeps Docker from starting a joining container before its DNS queries are redirected.
  ///
  /// While Docker itself starts, its API does not answer and `identifier` is nil.
  func holdStart(of identifier: String?, in namespace: String?) async {
    guard let namespace, await control.awaitsDNSRedirect(inNamespace: namespace) else {
      return
    }
    await resolver.readSettings()
    let found: [String] = await directories(of: identifier)
    // The error for a missing directory is logged.
    let expected: String = "\(await resolver.dataRoot)/containers/\(identifier ?? "")"
    await control.holdStart(ofContainerIn: found.isEmpty ? [expected] : found)
  }

  /// Returns the directory with a container's files or, for nil, those of all containers.
  func directories(of identifier: String?) async -> [String] {
    let root: String = await resolver.dataRoot
    // With userns-remap, Docker uses a subdirectory called UID.GID.
    let remapped: [String] = Self.paths(in: root) { $0.allSatisfy { $0.isNumber || $0 == "." } }
    return ([root] + remapped).flatMap { base in
      guard let identifier else { return Self.paths(in: "\(base)/containers") { _ in true } }
      return ["\(base)/containers/\(identifier)"].filter {
        FileManager.default.fileExists(atPath: $0)
      }
    }
  }

  private static func paths(in directory: String, named isWanted: (String) -> Bool) -> [String] {
    let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    return names.filter(isWanted).map { "\(directory)/\($0)" }
  }
}
