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
    let root: String = await resolver.dataRoot
    // With userns-remap, Docker uses a subdirectory called UID.GID.
    let remapped: [String] = Self.paths(in: root) { $0.allSatisfy { $0.isNumber || $0 == "." } }
    let directories: [String] = ([root] + remapped).flatMap { base in
      Self.paths(in: "\(base)/containers") { identifier == nil || $0 == identifier }
    }
    // The error for a missing directory is logged.
    await control.holdStart(
      ofContainerIn: directories.isEmpty ? ["\(root)/containers/\(identifier ?? "")"] : directories)
  }

  private static func paths(in directory: String, named isWanted: (String) -> Bool) -> [String] {
    let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    return names.filter(isWanted).map { "\(directory)/\($0)" }
  }
}
