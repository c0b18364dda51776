// SPDX-License-Identifier: Apache-2.0

/// The features of the control plane import each other in one direction.
enum FeatureRules {
  /// The folders of `Sources/Control`. Each may import from those before it.
  static let order: [String] = [
    "API", "Runtime", "Kernel", "Routing", "Model", "Mesh", "Forwarding", "Host", "IPAM", "DNS",
    "Replication", "Policy", "Services", "Declarations", "Queries", "ContainerRuntimes", "Observe",
  ]

  /// The modules that assemble all features (docs/internals/decisions/051-features.md).
  private static let spanning: Set = ["APIServer", "Components", "Config", "ControlPlane"]

  static func findings(in files: [RepositoryFile]) -> [Finding] {
    let files = files.filter {
      $0.path.hasPrefix("Sources/Control/") && !spanning.contains($0.module ?? "")
    }
    let features = Dictionary(files.map { ($0.module ?? "", String($0.folders[2])) }) { $1 }
    return files.flatMap { file -> [Finding] in
      let own = String(file.folders[2])
      guard let rank = order.firstIndex(of: own) else {
        return [Finding(path: file.path, line: 1, advice: "add \(own) to FeatureRules.order")]
      }
      return LayerRules.imports(of: file).compactMap { line, module in
        guard let other = features[module], order[(rank + 1)...].contains(other) else { return nil }
        return Finding(
          path: file.path, line: line,
          advice: "\(other) builds on \(own); send a message, or move what both need downwards")
      }
    }
  }
}
