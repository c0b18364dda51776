// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Posix

/// Installs the weft-cni binary and its conflist on the host.
struct CNIInstaller {
  private static let listName: String = "10-weft.conflist"

  private let programSourcePath: String
  /// The path of the conflist to install.
  private let list: String
  private let programDirectory: String
  private let conflistDirectory: String
  private var isConflistInstalled: Bool = false
  /// When to retry after failing to write the conflist.
  private var next: ContinuousClock.Instant?

  init(_ settings: Settings) {
    programSourcePath = settings["WEFT_CNI_PROGRAM"] ?? "/usr/bin/weft-cni"
    list = settings["WEFT_CNI_LIST"] ?? "/usr/share/weft/\(Self.listName)"
    programDirectory = settings["WEFT_CNI_BIN_DIR"] ?? "/host/cni/bin"
    conflistDirectory = settings["WEFT_CNI_CONF_DIR"] ?? "/host/cni/net.d"
  }

  /// Installs the binary. The runtime does not call it until the conflist exists.
  func installProgram() throws(KubeError) {
    try copy(programSourcePath, to: "\(programDirectory)/weft-cni", mode: 0o755)
    for problem in problems { Log.warning(problem) }
  }

  /// Installs the conflist once weftd has the policies, so that no pod starts unprotected.
  mutating func runIfDue(to sender: ClusterStateSender, at now: ContinuousClock.Instant) {
    guard !isConflistInstalled, sender.hasDelivered, now >= next ?? now else { return }
    do {
      try copy(list, to: "\(conflistDirectory)/\(Self.listName)", mode: 0o644)
      isConflistInstalled = true
    } catch {
      Log.warning("\(error); a new node gets no pods until then")
      next = now + .seconds(30)
    }
  }

  /// Removes the conflist and then the binary.
  func remove() throws(KubeError) {
    for path in ["\(conflistDirectory)/\(Self.listName)", "\(programDirectory)/weft-cni"] {
      try SystemCalls.remove(path)
    }
  }

  /// Warnings about missing chained plugins and CNI configurations that take precedence.
  var problems: [String] {
    struct ConfigList: Decodable {
      struct Plugin: Decodable { let type: String }
      let plugins: [Plugin]
    }
    let plugins =
      (try? JSONDecoder().decode(ConfigList.self, from: SystemCalls.read(list)))?.plugins ?? []
    let missing = plugins.map(\.type).filter { !Files.exists("\(programDirectory)/\($0)") }
    let earlier = Files.entries(of: conflistDirectory).filter { name in
      name < Self.listName && [".conf", ".conflist", ".json"].contains { name.hasSuffix($0) }
    }
    return missing.map { "the host has no plugin \($0): install the CNI reference plugins" }
      + earlier.map {
        "container runtimes will use \($0) instead of \(Self.listName): remove it from the host"
      }
  }

  private func copy(_ source: String, to target: String, mode: UInt32) throws(KubeError) {
    try SystemCalls.replace(target, with: SystemCalls.read(source), mode: mode)
    Log.info("installed \(target)")
  }
}
