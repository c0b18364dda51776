// SPDX-License-Identifier: Apache-2.0

/// Each module's layer and plane, and the resulting import rules.
enum LayerRules {
  enum Side {
    /// Modules used by both planes, or that assemble them.
    case shared
    case control
    case data
  }

  struct Place {
    let layer: Int
    let side: Side
  }

  static let places: [String: Place] = {
    let rows: [(Int, Side, [String])] = [
      (
        0, .shared,
        [
          "CXDP", "CSQLite", "CSodium", "CCiphers", "CLinux", "CPrograms", "CIntrinsics",
          "CLaboratory", "CCurl", "CMnl", "CYAML", "CDPDK", "CCommit", "CWatch", "CFanotify",
          "CPage",
        ]
      ),
      (
        1, .shared,
        ["Forwarding", "Wire", "Tables", "Inet", "Posix", "Telemetry", "Sealing", "Watching"]
      ),
      (2, .control, ["Mesh", "Membership", "Presence", "Gob", "IPAM", "DNS", "Nftables"]),
      (2, .data, ["XDP"]),
      (3, .control, ["Routing"]),
      (3, .data, ["Dataplane", "SimulatedPorts"]),
      (4, .control, ["Config", "TOML", "Tuning", "Waiting"]),
      (
        4, .control,
        [
          "ControlPlane", "Components", "HostComponents", "MeshComponents", "IPAMComponents",
          "DNSComponents", "PolicyComponents", "ServiceComponents", "ForwardingComponents",
          "Replication", "HealthChecks", "HTTP", "HTTPServer", "ContainerComponents",

          "MeshAPI", "IPAMAPI", "DNSAPI", "HostAPI", "ServiceAPI", "ContainerRuntimeAPI",
          "ForwardingAPI", "StatusAPI", "KubernetesAPI",
          "Transport", "HostNetwork", "NameServer", "Store", "Policy",
          "PolicyRules", "Claims", "Flows", "APICore", "Queries",
        ]
      ),
      (
        5, .control,
        [
          "APIServer", "APIClient", "DockerPlugin", "DockerClient", "DockerProxy", "Podman",
          "FastPath", "Observing", "Discovery",
        ]
      ),
      (5, .shared, ["Node", "Laboratory", "Workloads"]),
      (6, .shared, ["weftd", "weft", "weft-cni", "weft-kube", "pktbench"]),
    ]
    var places: [String: Place] = [:]
    for (layer, side, modules) in rows {
      for module in modules { places[module] = Place(layer: layer, side: side) }
    }
    return places
  }()

  /// Why `module` may not import `other`; nil if it may.
  static func rejectionReason(_ module: String, imports other: String) -> String? {
    guard let place = places[module], let otherPlace = places[other] else { return nil }
    if otherPlace.layer > place.layer {
      return "imports go downwards: \(module) is layer \(place.layer), \(other) is "
        + "\(otherPlace.layer); hand the value in from above"
    }
    if partsOfPktbench.contains(other), !partsOfPktbench.contains(module) {
      return "\(other) is a part of pktbench, which the product does without"
    }
    let sides = [place.side, otherPlace.side]
    if sides.contains(.control) && sides.contains(.data) {
      return "the two planes know each other only through Forwarding; put what both need there"
    }
    return nil
  }

  static let importsGoDownwards: Rule = { file in
    guard let module = file.module, file.isSwift else { return [] }
    guard places[module] != nil else {
      return [
        Finding(
          path: file.path, line: 1,
          advice: "\(module) has no place in the architecture; add it to LayerRules.places")
      ]
    }
    return imports(of: file).compactMap { line, other in
      rejectionReason(module, imports: other).map {
        Finding(path: file.path, line: line, advice: $0)
      }
    }
  }

  /// The modules that the subfolders of every control plane feature belong to.
  static let featureParts: [String: String] = [
    "Handlers": "ControlPlane", "Messages": "Components", "Settings": "Config",
  ]

  /// The modules in `Benchmarks/Sources` that the rules of the product apply to.
  static let partsOfPktbench: Set = [
    "CLaboratory", "Laboratory", "SimulatedPorts", "Workloads", "pktbench",
  ]

  /// Returns a module's directory under `Sources`, or nil for an unknown module.
  static func directory(of module: String) -> String? {
    guard let place = places[module], !partsOfPktbench.contains(module) else { return nil }
    switch place.side {
    case .control: return "Control"
    case .data: return "Data"
    case .shared: return ["C", "Shared"].dropFirst(place.layer).first ?? "Programs"
    }
  }

  static let modulesLieWithTheirPlane: Rule = { file in
    guard file.folders.first == "Sources", !file.folders.contains("LivePage") else { return [] }
    guard let module = file.module, let directory = directory(of: module) else {
      let advice =
        "put it into Sources/PLANE/MODULE or Sources/Control/FEATURE/MODULE, and the module into "
        + "LayerRules.places"
      return [Finding(path: file.path, line: 1, advice: advice)]
    }
    guard file.folders[1] != directory else { return [] }
    return [
      Finding(path: file.path, line: 1, advice: "\(module) belongs into Sources/\(directory)")
    ]
  }

  /// Restricts libraries such as Foundation to the upper layers.
  static let librariesStayAbove: Rule = { file in
    guard let layer = file.module.flatMap({ places[$0]?.layer }), file.isSwift else { return [] }
    return imports(of: file).compactMap { line, name in
      let lowest = ["Foundation": 4, "FoundationEssentials": 4, "Logging": 3, "XCTest": 7][name]
      guard let lowest, layer < lowest else { return nil }
      let advice = "\(name) is for layers \(lowest) and up; this is layer \(layer)"
      return Finding(path: file.path, line: line, advice: advice)
    }
  }

  /// The modules of the short-lived client programs, which must stay small.
  static let partsOfClient: Set = [
    "APICore", "APIClient", "DockerClient", "DockerProxy", "Flows", "HTTP", "Inet", "Policy",
    "Posix",
    "MeshAPI", "IPAMAPI", "DNSAPI", "HostAPI", "ServiceAPI", "ContainerRuntimeAPI", "ForwardingAPI",
    "StatusAPI", "KubernetesAPI",

    "Queries", "TOML", "weft", "weft-cni",
  ]
  private static let librariesOfClient: Set = [
    "ArgumentParser", "CLinux", "CYAML", "FoundationEssentials", "Glibc",
  ]

  static let clientStaysSmall: Rule = { file in
    guard let module = file.module, partsOfClient.contains(module), file.isSwift else { return [] }
    return imports(of: file).compactMap { line, other in
      guard !partsOfClient.contains(other), !librariesOfClient.contains(other) else { return nil }
      let advice = "\(module) is a part of weft, which has to be small: do without \(other)"
      return Finding(path: file.path, line: line, advice: advice)
    }
  }

  static let lowLayersNeverWait: Rule = { file in
    guard let layer = file.module.flatMap({ places[$0]?.layer }), file.isSwift, layer < 4
    else { return [] }
    return codeFindings(file) { line in
      let word = SwiftCode.words(of: line).first { ["async", "await", "actor"].contains($0.text) }
      return word.map { "\($0.text) is for layers 4 and up; take inputs and return effects" }
    }
  }

  /// Returns a file's imports with their line numbers.
  static func imports(of file: RepositoryFile) -> [(Int, String)] {
    SwiftCode(file.text ?? "").lines.compactMap { line in
      let words = line.text.split(separator: " ")
      guard let index = words.firstIndex(of: "import"),
        words[..<index].allSatisfy({ $0.hasPrefix("@") || importLevels.contains($0) }),
        let name = words.dropFirst(index + 1).first(where: { !kinds.contains($0) })
      else { return nil }
      return (line.number, String(name.split(separator: ".")[0]))
    }
  }

  private static let importLevels: Set<Substring> = ["public", "package", "internal", "private"]
  private static let kinds: Set<Substring> = [
    "struct", "class", "enum", "protocol", "func", "var", "let", "typealias",
  ]

  /// Parses the target dependencies in `Package.swift`.
  static func declaredDependencies(
    _ package: RepositoryFile
  ) -> [(line: Int, module: String, dependencies: [String])] {
    let text = package.text ?? ""
    var found: [(line: Int, module: String, dependencies: [String])] = []
    // After splitting at quotes, the names are at odd indices.
    for introducer in ["module(", "program("] {
      var rest = text[...]
      while let range = rest.firstRange(of: introducer) {
        rest = rest[range.upperBound...]
        let declaration = rest.prefix(untilClosing: ")")
        let pieces = declaration.split(separator: "\"", omittingEmptySubsequences: false)
        let names = pieces.enumerated().filter { $0.offset % 2 == 1 }.map { String($0.element) }
        guard let module = names.first else { continue }
        let line = text[..<range.lowerBound].count { $0 == "\n" } + 1
        found.append((line, module, Array(names.dropFirst())))
      }
    }
    return found
  }
}

extension Substring {
  /// Returns the text before the first unmatched closing parenthesis.
  fileprivate func prefix(untilClosing closing: Character) -> Substring {
    var depth = 0
    for index in indices {
      if self[index] == "(" { depth += 1 }
      if self[index] == closing {
        if depth == 0 { return self[..<index] }
        depth -= 1
      }
    }
    return self
  }
}
